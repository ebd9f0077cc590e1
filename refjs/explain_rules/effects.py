"""Follows each finding to its cause, so that one cause with many effects is one problem."""

from contextlib import suppress
from dataclasses import replace
from typing import Final, final

from refjs.explain_rules.about_removals import explain_retaining_consumers
from refjs.explain_rules.facts import Facts, StreamFacts, UnseenError
from refjs.explain_rules.phrases import backtick
from refjs.explain_rules.problems import (
    dedupe_and_add_fix_commands,
    find_stream_problems,
    list_all_streams,
    tag_findings_with_stream,
)
from refjs.explain_rules.record import Decision

_Key = tuple[str, str, str, str]

_OUTAGES: Final = ("replicas_down", "no_quorum", "no_leader", "no_meta_leader", "consumer_offline", "replica_offline")
_CONSUMER_CHAIN: Final = (
    *("paused", "delivery_too_large", "pull_rejected", "no_subscriber", "no_pull_request", "flow_control", "pinned"),
    *("overflow", "malformed_ack", "short_duration", "batch_too_large", "short_backoff", "late_ack"),
    *("nak_ignores_backoff", "nak", "held_for_closed_client", "never_acked", "acks_stopped", "redelivered"),
    *("max_ack_pending", "max_deliver", "rate_limit", "replay_delay", "consumer_stalled", "held_by_consumer"),
)
"""The problems of one consumer, in an order in which each can cause the later ones."""
_CHAIN_MAX: Final = 8


def group_problems(facts: Facts, problems: list[Decision]) -> list[Decision]:
    """Return the causes of an account's problems with their effects, worst first."""
    grouped = _group_by_cause(_Tracer(facts, merges_consumers=True), problems)
    # A missing server comes first, because it also distorts what the other rules see.
    return sorted(grouped, key=lambda each: (each.cause not in ("server_down", "server_isolated"), -each.severity))


def group_reasons(facts: Facts, reasons: list[Decision]) -> list[Decision]:
    """Return the reasons of an answer in their order, with each effect moved under its cause."""
    return _group_by_cause(_Tracer(facts, merges_consumers=False), reasons)


def _identify(finding: Decision) -> _Key:
    return finding.cause, finding.account, finding.stream, finding.text


def _group_by_cause(tracer: _Tracer, found: list[Decision]) -> list[Decision]:
    finished = {_identify(each): each for each in found}
    groups: dict[_Key, tuple[Decision, dict[_Key, Decision]]] = {}
    for finding in found:
        *effects, root = tracer.trace(finding)
        groups.setdefault(_identify(root), (root, {}))[1].update({_identify(each): each for each in effects[::-1]})
    grouped = []
    for key, (root, by_key) in groups.items():
        lead = finished.get(key) or dedupe_and_add_fix_commands(tracer.facts, [root])[0]
        relief = next((each for each in by_key.values() if each.cause == "stream_full"), None)
        if relief is not None and relief.command and not (lead.severity or lead.command):
            # The cause is normal so far, so the limit that it fills may simply be too low.
            caution = "This only makes room. The stream fills up again unless the consumer catches up."
            relief = finished.get(_identify(relief)) or dedupe_and_add_fix_commands(tracer.facts, [relief])[0]
            lead = replace(lead, command=relief.command, caution=caution)
        # A command for an effect would hide the problem only until it returns. The cause has its own.
        effects = [replace(each, command="", caution="", at=each.at or lead.at) for each in by_key.values()]
        effects.sort(key=lambda each: -each.severity)
        level = max(each.severity for each in (lead, *effects))
        grouped.append(replace(lead, effects=tuple(effects), level=level) if effects else lead)
    return grouped


@final
class _Tracer:
    """Finds causes. With ``merges_consumers``, all problems of one consumer lead to the same cause."""

    def __init__(self, facts: Facts, *, merges_consumers: bool) -> None:
        self.facts, self._merges_consumers = facts, merges_consumers
        self._outage = facts.explain_silent_servers()
        self._leads: dict[tuple[str, str], dict[str, Decision]] = {}

    def trace(self, finding: Decision) -> list[Decision]:
        """Return a finding, its cause, the cause of that, and so on."""
        chain = [finding]
        with suppress(UnseenError):
            while len(chain) < _CHAIN_MAX and (cause := self._find_cause(chain[-1], finding)) is not None:
                chain.append(cause)
        return chain

    def _find_cause(self, finding: Decision, start: Decision) -> Decision | None:
        if finding.root is not None:
            return finding.root
        if finding.cause == "slow_consumer":
            leads = [each for stream in list_all_streams(self.facts) for each in self._find_leads(stream).values()]
            return next((each for each in leads if each.cause == "delivery_too_large"), None)
        if self._outage is not None and finding.cause == "origin_stalled" and finding.servers:
            return self._outage
        if self._outage is not None and finding.cause in _OUTAGES:
            is_related = not finding.servers or set(finding.servers) & set(self._outage.servers)
            return self._outage if is_related else None
        if finding.cause != "stream_full" and finding.cause not in _CONSUMER_CHAIN:
            return None
        if (stream := self.facts.stream(finding.account, finding.stream)) is None:
            return None
        if finding.cause == "stream_full":
            holders = tag_findings_with_stream(stream, explain_retaining_consumers(self.facts, stream))
            # The limit could also be too low for a consumer that works as intended.
            return holders[0].mark_as_inferred(f"{holders[0].evidence} The stream is full.") if holders else None
        # The answer to a question keeps its ranking, unless that would lead with a limit that only got filled.
        if (
            self._merges_consumers
            or start.cause == "stream_full"
            or (start.cause == "max_ack_pending" and start.severity)
        ):
            lead = self._find_leads(stream).get(finding.consumer)
            if lead is not None and lead.cause != finding.cause:
                return lead
        return self._explain_denied_acks(finding)

    def _find_leads(self, stream: StreamFacts) -> dict[str, Decision]:
        """Return the problem of each consumer that comes first in the chain."""
        if (key := (stream.account, stream.config.name)) not in self._leads:
            found = [each for each in self.facts.record.warnings.values() if (each.account, each.stream) == key]
            found += find_stream_problems(self.facts, stream)
            found = [each for each in found if each.cause in _CONSUMER_CHAIN and each.severity]
            full = {each.consumer for each in found if each.cause == "max_ack_pending"}
            # A client that waits at the limit often has no request open, so that is not the cause.
            found = [each for each in found if each.cause != "no_pull_request" or each.consumer not in full]
            found.sort(key=lambda each: -_CONSUMER_CHAIN.index(each.cause))
            self._leads[key] = {each.consumer: each for each in found}
        return self._leads[key]

    def _explain_denied_acks(self, finding: Decision) -> Decision | None:
        """Blame the permissions if the login is a worker's, which may fetch messages, but may not acknowledge them."""
        names = f"{finding.stream}.{finding.consumer}"
        if (
            finding.cause not in ("never_acked", "acks_stopped")
            or self.facts.may_publish(f"$JS.ACK.{names}.1.1.1.1.0".encode())
            or not self.facts.may_publish(f"$JS.API.CONSUMER.MSG.NEXT.{names}".encode())
        ):
            return None
        said = f"The acks for consumer {backtick(finding.consumer)} are dropped if its clients use this login."
        change = f"Allow the user to publish to {backtick(f'$JS.ACK.{names}.>')}."
        found = replace(finding, cause="permission_denied", text=said, rule="PRO-PRM-002", change=change, command="")
        return found.mark_as_inferred("The login may fetch messages, but it may not publish to their ack subjects.")
