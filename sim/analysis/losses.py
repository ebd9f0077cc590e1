"""Finds the acknowledged messages that are lost, that a consumer has missed, or that are still on their way."""

from collections.abc import Callable
from typing import NamedTuple

from sim.analysis.flows import Flows
from sim.analysis.outcomes import PublishOutcome, is_content_known, publish_outcomes
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.expectations import Removals
from sim.plans.actions import AddStream


class Shortfall(NamedTuple):
    """The acknowledged messages that a stream or a consumer lacks at the end of a run."""

    gone: list[Publish]
    """The messages that it will never get."""
    pending: list[Publish]
    """The messages that it can still get."""


def find_lost(flows: Flows) -> list[Publish] | None:
    """Return the messages that their stream has lost or that a copy will never get, or None if the history cannot tell.

    A message that a limit, a request or an ack has removed from a stream is not lost there.
    """
    copies = dict.fromkeys(origin.copy for origin in flows.origins)
    if not is_content_known(flows.evidence) or not all(map(flows.can_trace, copies)):
        return None
    lost = [publish for stream in flows.acknowledged for publish in _find_lost_in_stream(flows, stream)]
    lost += [publish for stream in copies for publish in find_shortfall_of_copy(flows, stream).gone]
    return list(dict.fromkeys(lost))


def _find_lost_in_stream(flows: Flows, stream: str) -> list[Publish]:
    evidence, stored = flows.evidence, flows.find_stored(stream)
    if evidence.may_be_gone(stream):
        return []
    outcomes = dict(zip(evidence.publishes[stream], publish_outcomes(evidence, stream), strict=True))
    removals, downstream = Removals(evidence, stream), flows.list_downstream(stream)
    is_queue = removals.terms.retention != "limits"
    taken = {key for name in downstream for key in flows.find_seen(name)} if is_queue else set()
    has_readers = len(downstream) > 1 or any(name.startswith(f"{stream}/") for name in evidence.consumer_terms())
    last_seq = max((node.last_seq for node in evidence.observed.get(stream, [])), default=0)
    # A sequence that was given out again, or that the stream has not reached, proves a loss in spite of any limit.
    owners = {each.seq: each for each in flows.acknowledged[stream]}

    may_be_removed = _build_removal_test(evidence, stream, removals)

    def is_lost(publish: Publish) -> bool:
        key = flows.identify(publish)
        is_rolled_back = publish.seq > last_seq or owners[publish.seq] is not publish
        if key in stored and not (key[1] and is_rolled_back):
            return outcomes[publish] is PublishOutcome.LOST  # One replica lacks it.
        if key in taken:
            return False
        is_unwanted = removals.terms.retention == "interest" and not has_readers
        return is_rolled_back or not (is_unwanted or may_be_removed(publish))

    return [publish for publish in flows.acknowledged[stream] if is_lost(publish)]


def _build_removal_test(evidence: Evidence, stream: str, removals: Removals) -> Callable[[Publish], bool]:
    """Return a test for whether a limit or a request may have removed a message. A history has no sizes or TTLs."""
    added = (each for each in (evidence.plan and evidence.plan.clients) or () if isinstance(each, AddStream))
    if any(each.stream == stream and each.config.get("allow_msg_ttl") for each in added):
        return lambda _publish: True
    nodes = evidence.observed.get(stream, []) if removals.by_request_or_limit else []
    tests = [removals.may_be_missing_predicate(node, {}) for node in nodes]
    if any(terms.max_bytes > 0 for terms in evidence.all_terms(stream)):
        first = max((node.messages[0][0] if node.messages else node.last_seq + 1 for node in nodes), default=0)
        tests.append(lambda publish: publish.seq < first)
    return lambda publish: any(test(publish) for test in tests)


def find_shortfall_of_copy(flows: Flows, stream: str) -> Shortfall:
    """Return what a mirror or a stream with sources lacks."""
    seen = {key for name in flows.list_downstream(stream) for key in flows.find_seen(name)}
    removals = Removals(flows.evidence, stream)
    shortfall = Shortfall([], [])
    for origin in (each for each in flows.origins if each.copy == stream):
        expected = [
            each for each in flows.list_expected(origin.name) if origin.may_copy_message(each.seq, each.subject)
        ]
        copied = [number for number, each in enumerate(expected) if flows.identify(each) in seen]
        first, last = (copied[0], copied[-1]) if copied else (len(expected), -1)
        available = _list_available(flows, origin.name)
        for number, publish in enumerate(expected):
            if (key := flows.identify(publish)) in seen:
                continue
            if number > last and key in available:
                shortfall.pending.append(publish)
            elif not (removals.by_request_or_limit and (number < first or removals.per_subject)):
                shortfall.gone.append(publish)
    return shortfall


def find_shortfall_of_consumer(flows: Flows, consumer: str) -> Shortfall:
    """Return the messages that a consumer has not delivered to any worker."""
    stream = consumer.partition("/")[0]
    received, available = set(map(flows.identify, flows.deliveries[consumer])), _list_available(flows, stream)
    shortfall = Shortfall([], [])
    for publish in flows.select_wanted(consumer, flows.list_expected(stream)):
        if (key := flows.identify(publish)) not in received:
            (shortfall.pending if key in available else shortfall.gone).append(publish)
    return shortfall


def _list_available(flows: Flows, stream: str) -> set[tuple[str, int]]:
    """Return the messages that a stream holds or can still copy from one of its origins."""
    upstream = {origin.name for origin in flows.origins if stream in flows.list_downstream(origin.copy)}
    stored, expected = set(flows.find_stored(stream)), flows.list_expected(stream)
    seen = flows.find_seen(stream)
    start = max((number + 1 for number, each in enumerate(expected) if flows.identify(each) in seen), default=0)
    waiting = {key for name in upstream for key in flows.find_stored(name)}
    return stored | (waiting & set(map(flows.identify, expected[start:])))
