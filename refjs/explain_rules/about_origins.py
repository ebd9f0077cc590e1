"""The rules for a mirror or a source that copies nothing."""

import re
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from refjs.core.subject.grammar import patterns_overlap
from refjs.core.types.config import Retention, StreamSource
from refjs.core.types.units import SECOND, Seq
from refjs.core.wire import headers
from refjs.explain_rules import fixes
from refjs.explain_rules.about_blockers import PATIENCE
from refjs.explain_rules.about_publishes import explain_full_stream
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.facts import Facts, MessageFacts, Origin, OriginProbe, StreamFacts, UnseenError
from refjs.explain_rules.phrases import backtick, describe_duration, join_first_few, printable
from refjs.explain_rules.record import Decision
from refjs.support.wording import format_count

_DOMAIN_API: Final = re.compile(r"\$JS\.([^.]+)\.API")
STANDSTILL: Final = 3 * SECOND
"""An origin sends each message at once, and otherwise a heartbeat every second."""
_LONGEST_SILENCE: Final = 25 * SECOND
"""A stream checks its origins every ten seconds, so it needs up to two checks to follow an origin to a new leader."""
_DIGITS_MAX: Final = 20
_SOURCE_HEADER_MAX: Final = 256
_MIRROR_RETRY: Final = "A mirror that could not store a message may try again only when its origin gets another one."
_CHECK_LINK: Final = "Check the `external` prefixes, the exports and imports, and the leaf node connection."


class Backlog(NamedTuple):
    """The messages that wait at an origin. ``first`` is None if only the stream's own count of them is known."""

    first: MessageFacts | None


def list_origin_filters(source: StreamSource) -> list[bytes]:
    """Return the subjects that a mirror or a source copies. An empty list matches all subjects."""
    filters = [each.src.encode() for each in source.subject_transforms] or [source.filter_subject.encode()]
    return filters if all(filters) else []


def find_backlog(facts: Facts, view: StreamFacts, origin: Origin) -> Backlog | None:
    """Return what a stream has yet to copy. The origin is asked first, because a stuck mirror reports no lag."""
    source, is_mirror = origin.source, view.config.mirror is not None
    with suppress(UnseenError):
        if source.consumer is None:
            position = view.contents.last_seq if is_mirror else _find_source_position(view, origin)
            first = _find_next_in_origin(facts, view, source, max(position + 1, source.opt_start_seq))
            if first is None:
                return None
            is_too_large = 0 < view.config.max_msg_size < len(first.headers + first.payload)
            may_be_duplicate = not (is_mirror or is_too_large) and headers.has_header(first.headers, b"Nats-Msg-Id")
            if first.at >= (source.opt_start_time or 0) and not may_be_duplicate:
                return Backlog(first)
    return Backlog(None) if origin.lag > 0 else None


def _find_next_in_origin(facts: Facts, view: StreamFacts, source: StreamSource, seq: Seq) -> MessageFacts | None:
    if source.external:
        return facts.find_next_in_external_origin(source, seq)
    other = facts.stream(view.account, source.name)
    if other is None or other.contents.last_seq < seq:
        return None
    return other.find_next_matching_message(list_origin_filters(source), seq)


def _find_source_position(view: StreamFacts, origin: Origin) -> Seq:
    """Return the origin's sequence of the last message that a source has copied, or raise ``UnseenError``."""
    source = origin.source
    # An interest stream passes messages that no consumer wants, without storing them.
    if origin.position and view.config.retention is not Retention.INTEREST:
        return origin.position
    if source.external:
        raise UnseenError
    if not view.contents.last_seq:
        return 0
    last = view.get_message(view.contents.last_seq)
    name, seq, *_ = [*((last and headers.get(last.headers, b"Nats-Stream-Source")) or b"").split(), b"", b""]
    is_unique = sum(each.name == source.name for each in view.config.sources) == 1
    if name != source.name.encode() or not seq.isdigit() or len(seq) > _DIGITS_MAX or not is_unique:
        raise UnseenError
    return int(seq)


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
        if not other.outage[0].severity:
            return []
        root = replace(other.outage[0], account=other.account, stream=source.name)
        said = f"Stream {name} cannot copy from {shown}, which is unavailable."
        return [Decision("origin_unavailable", said, "STR-MIR-006", "Restore the origin.", root=root)]
    if other is None or origin.error:
        said = f"Stream {name} cannot copy from {shown}: {printable(origin.error or 'stream not found')}."
        found = Decision("origin_unavailable", said, "STR-MIR-006", "Create the origin stream, or correct its name.")
        if other is None:
            found.command, found.caution = fixes.create_origin(facts, view, source, "")
        elif "not found" in origin.error and facts.now() - other.created < PATIENCE and not facts.is_recorded:
            found.change, found.level = "The origin is new. Wait for the stream's next attempt.", Severity.NOTE
        elif "not found" not in origin.error:
            found.change = "Remove the cause that the error names."
        return [found]
    if origin.silent_for > _LONGEST_SILENCE:
        return [_explain_lost_origin(name, shown, origin, "Check the log of this stream's leader.")]
    if (
        view.config.mirror
        and other.contents.last_seq < view.contents.last_seq
        and view.contents.last_at < other.created
    ):
        said = f"Stream {name} copies nothing from {shown}, which was created again with lower sequences."
        seen = f"The mirror ends at sequence {view.contents.last_seq}, and the origin at {other.contents.last_seq}."
        change = "Create the mirror again, or give the origin a `first_seq` above the mirror's last sequence."
        if other.contents.messages:
            return [Decision("origin_stalled", said, "STR-MIR-006", change, evidence=seen)]
    return _explain_backlog(facts, view, origin, shown) or _explain_filtered_origin(view, source, other)


def _explain_backlog(facts: Facts, view: StreamFacts, origin: Origin, shown: str) -> list[Decision]:
    """Return why a stream that was watched for a while did not copy the messages that wait for it."""
    if origin.still_for < STANDSTILL or (backlog := find_backlog(facts, view, origin)) is None:
        return []
    first, limit = backlog.first, view.config.max_msg_size
    waiting = f"message {first.seq}" if first else format_count(origin.lag, "message")
    seen = f"It did not copy {waiting} while it was watched for {describe_duration(origin.still_for)}."
    said = f"Stream {backtick(view.config.name)} copies nothing from {shown}"
    change = "Check the log of this stream's leader."
    change += f" {_MIRROR_RETRY}" if view.config.mirror else ""
    change += " The origin's account must also export `$JS.FC.>` for flow control." if origin.source.external else ""
    found = Decision("origin_stalled", f"{said}.", "STR-MIR-006", change, evidence=seen)
    # A source adds a header to each message, which counts too.
    size = len(first.headers + first.payload) + (0 if view.config.mirror else _SOURCE_HEADER_MAX) if first else 0
    if full := explain_full_stream(view):
        found.root = replace(full[0], account=view.account, stream=view.config.name)
    elif first and 0 < limit < size:
        found.text = f"{said}, because message {first.seq} exceeds its `max_msg_size` ({limit:,} bytes)."
        found.change, found.is_inferred = "Raise `max_msg_size`.", True
        found.command = fixes.stream_edit_command(view, f"--max-msg-size={2 * size}")
        found.caution = _MIRROR_RETRY if view.config.mirror else ""
    else:
        other = None if origin.source.external else facts.stream(view.account, origin.source.name)
        found.servers = (*view.replicas.offline, *(other.replicas.offline if other else ()))
    if not (found.root or found.is_inferred) and (origin.is_silent or origin.silent_for > STANDSTILL):
        # The stream is still creating its consumer, or it is following the origin to a new leader.
        since = max(view.created, first.at if first else 0)
        found.level = Severity.NOTE if facts.now() - since < _LONGEST_SILENCE else None
    return [found]


def _explain_external_origin(facts: Facts, view: StreamFacts, origin: Origin, api: str) -> list[Decision]:
    name, domain = backtick(view.config.name), find_domain(api)
    where = f"in the domain {backtick(domain)}" if domain else f"behind the API prefix {backtick(api)}"
    shown = f"{backtick(origin.source.name)} {where}"
    if not (origin.error or origin.is_silent or origin.silent_for > STANDSTILL):
        return _explain_backlog(facts, view, origin, shown)
    probe = facts.probe_origin(api, origin.source.name) if domain else OriginProbe.UNKNOWN
    is_cut_off = probe is OriginProbe.DOMAIN_UNREACHABLE
    if error := "stream not found" if probe is OriginProbe.STREAM_MISSING else "" if is_cut_off else origin.error:
        said = f"Stream {name} cannot copy from {shown}: {printable(error)}."
        change = "Create the origin stream there, or correct its name." if "not found" in error else _CHECK_LINK
        found = Decision("origin_unavailable", said, "STR-MIR-006", change)
        if probe is OriginProbe.STREAM_MISSING:
            found.command, found.caution = fixes.create_origin(facts, view, origin.source, domain)
        return [found]
    if origin.is_silent:
        level = None if is_cut_off or facts.now() - view.created > PATIENCE else Severity.NOTE
        said = f"Stream {name} has never heard from {shown}."
        found = Decision("origin_silent", said, "STR-MIR-006", _CHECK_LINK, level=level)
    elif is_cut_off or origin.silent_for > _LONGEST_SILENCE:
        found = _explain_lost_origin(name, shown, origin, _CHECK_LINK)
    elif blocked := [each for each in _explain_backlog(facts, view, origin, shown) if each.root or each.command]:
        return blocked
    elif origin.source.consumer:  # The user's own consumer may send its heartbeats less often.
        return _explain_backlog(facts, view, origin, shown)
    else:
        found = _explain_missing_deliveries(name, shown, origin)
    if is_cut_off:
        said = f"The JetStream domain {backtick(domain)} cannot be reached from here."
        change = "Restore its server or its leaf node connection, or correct the name of the domain."
        seen = f"A request to {backtick(api)} gets no response."
        found.root = Decision("domain_unreachable", said, "STR-MIR-006", change, evidence=seen)
    return [found]


def _explain_missing_deliveries(name: str, shown: str, origin: Origin) -> Decision:
    """Return the finding for an origin that accepts the stream's consumer, but whose deliveries do not arrive."""
    prefix = origin.source.external.deliver if origin.source.external else ""
    subjects = backtick(f"{prefix}.>") if prefix else "`$JS.M.>` and `$JS.S.>`"
    said = f"Stream {name} copies nothing from {shown}."
    seen = f"The origin has answered, but no message or heartbeat has come for {describe_duration(origin.silent_for)}."
    change = (
        f"The origin delivers on {subjects}. Check the exports, imports and permissions for those subjects. "
        "If the origin has just changed its leader, the stream follows it within 25 s."
    )
    return Decision("origin_stalled", said, "STR-MIR-006", change, evidence=seen)


def _explain_lost_origin(name: str, shown: str, origin: Origin, change: str) -> Decision:
    silence = describe_duration(origin.silent_for)
    said = f"Stream {name} has lost its origin {shown}, and has not heard from it for {silence}."
    return Decision("origin_lost", said, "STR-MIR-006", change)


def _explain_filtered_origin(view: StreamFacts, source: StreamSource, other: StreamFacts) -> list[Decision]:
    name, filters = backtick(view.config.name), list_origin_filters(source)
    if not filters or not other.contents.messages or other.find_next_matching_message(filters, 0) is not None:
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
