"""The rules for a mirror or a source that copies nothing."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from refjs.core.subject.grammar import patterns_overlap
from refjs.core.types.config import StreamSource
from refjs.core.types.units import SECOND
from refjs.diagnosis.about_blockers import PATIENCE
from refjs.diagnosis.causes import Severity
from refjs.diagnosis.facts import Facts, Origin, OriginProbe, StreamFacts
from refjs.diagnosis.phrases import backtick, describe_duration, join_first_few, printable
from refjs.diagnosis.record import Decision

_DOMAIN_API: Final = re.compile(r"\$JS\.([^.]+)\.API")
_SUSPICIOUS_SILENCE: Final = 3 * SECOND
"""An origin sends a heartbeat every second."""
_LONGEST_SILENCE: Final = 25 * SECOND
"""A stream checks its origins every ten seconds, so it needs up to two checks to follow an origin to a new leader."""
_CHECK_LINK: Final = "Check the `external` prefixes, the exports and imports, and the leaf node connection."


def find_domain(api: str) -> str:
    """Return the JetStream domain that an API prefix names, or an empty string."""
    found = _DOMAIN_API.fullmatch(api)
    return found[1] if found else ""


def explain_stalled_sourcing(facts: Facts, view: StreamFacts, origin: Origin) -> list[Decision]:
    """Return why a mirror or a source copies nothing from ``origin``, or an empty list if nothing prevents it."""
    source = origin.source
    if source.external:
        return _explain_external_origin(facts, view, origin, source.external.api)
    name, shown = backtick(view.config.name), backtick(source.name)
    other = facts.stream(view.account, source.name)
    if other is not None and other.outage and not facts.is_recorded:
        root = replace(other.outage[0], account=other.account, stream=source.name)
        said = f"Stream {name} cannot copy from {shown}, which is unavailable."
        return [Decision("origin_unavailable", said, "STR-MIR-006", "Restore the origin.", root=root)]
    if other is None or origin.error:
        said = f"Stream {name} cannot copy from {shown}: {printable(origin.error or 'stream not found')}."
        return [Decision("origin_unavailable", said, "STR-MIR-006", "Create the origin stream, or correct its name.")]
    if origin.silent_for > _LONGEST_SILENCE:
        return [_explain_lost_origin(name, shown, origin, "Check the log of this stream's leader.")]
    return _explain_filtered_origin(name, source, other)


def _explain_external_origin(facts: Facts, view: StreamFacts, origin: Origin, api: str) -> list[Decision]:
    name, domain = backtick(view.config.name), find_domain(api)
    where = f"in the domain {backtick(domain)}" if domain else f"behind the API prefix {backtick(api)}"
    shown = f"{backtick(origin.source.name)} {where}"
    if not (origin.error or origin.is_silent or origin.silent_for > _SUSPICIOUS_SILENCE):
        return []
    probe = facts.probe_origin(api, origin.source.name) if domain else OriginProbe.UNKNOWN
    is_cut_off = probe is OriginProbe.DOMAIN_UNREACHABLE
    if error := "stream not found" if probe is OriginProbe.STREAM_MISSING else "" if is_cut_off else origin.error:
        said = f"Stream {name} cannot copy from {shown}: {printable(error)}."
        change = "Create the origin stream there, or correct its name." if "not found" in error else _CHECK_LINK
        return [Decision("origin_unavailable", said, "STR-MIR-006", change)]
    if origin.is_silent:
        level = None if is_cut_off or facts.now() - view.created > PATIENCE else Severity.NOTE
        said = f"Stream {name} has never heard from {shown}."
        found = Decision("origin_silent", said, "STR-MIR-006", _CHECK_LINK, level=level)
    elif is_cut_off or origin.silent_for > _LONGEST_SILENCE:
        found = _explain_lost_origin(name, shown, origin, _CHECK_LINK)
    else:
        return []
    if is_cut_off:
        said = f"The JetStream domain {backtick(domain)} cannot be reached from here."
        change = "Restore its server or its leaf node connection, or correct the name of the domain."
        seen = f"A request to {backtick(api)} gets no response."
        found.root = Decision("domain_unreachable", said, "STR-MIR-006", change, evidence=seen)
    return [found]


def _explain_lost_origin(name: str, shown: str, origin: Origin, change: str) -> Decision:
    silence = describe_duration(origin.silent_for)
    said = f"Stream {name} has lost its origin {shown}, and has not heard from it for {silence}."
    return Decision("origin_lost", said, "STR-MIR-006", change)


def _explain_filtered_origin(name: str, source: StreamSource, other: StreamFacts) -> list[Decision]:
    patterns = [each.src for each in source.subject_transforms] or [source.filter_subject]
    filters = [each.encode() for each in patterns]
    if not all(filters) or not other.contents.messages or other.find_next_matching_message(filters, 0) is not None:
        return []
    said = (
        f"Stream {name} copies nothing from {backtick(source.name)}, because its filter "
        f"({join_first_few(map(backtick, filters))}) "
        f"matches none of the subjects there ({join_first_few(map(backtick, other.message_counts_by_subject()))})."
    )
    change = "Correct the `filter_subject`, or the `src` of the subject transforms, which is also a filter."
    subjects = (
        [b">"] if other.origins or other.config.subject_transform else [each.encode() for each in other.config.subjects]
    )
    can_match = any(patterns_overlap(each, subject) for each in filters for subject in subjects)
    return [Decision("origin_filtered", said, "STR-SRC-001", change, level=Severity.NOTE if can_match else None)]
