"""Finds the acknowledged messages that are lost, that a consumer has missed, or that are still on their way."""

from dataclasses import replace
from typing import NamedTuple

from sim.analysis.flows import Flows
from sim.checkers.evidence import DELETIONS, Evidence, Publish, Request
from sim.checkers.expectations import Removals
from sim.checkers.missing_messages import Messages, find_clients_with_ttls, find_loss, is_content_known
from sim.checkers.retention import find_early_removals
from sim.histories.records import Action, Outcome


class Losses(NamedTuple):
    """The acknowledged messages that a run has lost. Each message is named by its original publish."""

    in_streams: dict[Publish, Publish]
    """The messages that at least one replica of their stream has lost, each with the publish that is missing."""
    in_copies: dict[Publish, None]
    """The other messages that a mirror or a stream with sources will never get, in order."""
    deleted: set[Publish]
    """The publishes that were sent before a client deleted their stream. They are not lost."""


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
    if not is_content_known(flows.evidence) or not all(flows.can_trace(origin.copy) for origin in flows.origins):
        return None
    losses = find_losses(flows)
    return [*losses.in_streams.values(), *losses.in_copies]


def find_losses(flows: Flows) -> Losses:
    """Return the losses that the history shows. In a stream with limits retention, they are the violations of P3."""
    evidence, deleted = _drop_deleted_streams(flows.evidence)
    if not is_content_known(evidence):
        return Losses({}, {}, deleted)
    early = {each for kind in ("workqueue", "interest") for _, each, _ in find_early_removals(evidence, kind)[0]}
    lost: dict[Publish, Publish] = {}
    for stream, publishes in evidence.publishes.items():
        if evidence.may_be_gone(stream):
            continue
        whole, removals = flows.messages[stream], Removals(evidence, stream)
        messages = whole if len(publishes) == len(flows.evidence.publishes[stream]) else Messages(publishes)
        if removals.terms.retention == "limits":
            broken = list(find_loss(evidence, stream, messages, removals).merge().values())
        else:
            broken = _find_lost_in_queue(flows, stream, messages, removals, early)
        lost |= {whole.original[each]: each for each in reversed(broken)}
    copies = dict.fromkeys(origin.copy for origin in flows.origins if flows.can_trace(origin.copy))
    gone = (each for stream in copies for each in find_shortfall_of_copy(flows, stream).gone)
    in_copies = dict.fromkeys(each for each in gone if each not in lost and each not in deleted)
    return Losses(dict(reversed(lost.items())), in_copies, deleted)


def _drop_deleted_streams(evidence: Evidence) -> tuple[Evidence, set[Publish]]:
    """Return the evidence as the checkers see it, and the publishes that went to a stream before its deletion."""
    deletions = evidence.asked(Action.DELETE_STREAM)
    since = {each.record.target: each.effective_by for each in deletions if each.outcome is Outcome.OK}
    deleted = {each for name, at in since.items() for each in evidence.publishes.get(name, []) if each.invoked < at}

    def is_current(request: Request) -> bool:
        stream = request.record.target.partition("/")[0]
        return request.record.action in DELETIONS or request.effective_by >= since.get(stream, 0)

    # nats-server can acknowledge a duplicate with the sequence 0, which names no message.
    publishes = {
        name: [each for each in found if each not in deleted and (each.seq or not each.duplicate)]
        for name, found in evidence.publishes.items()
    }
    return replace(evidence, publishes=publishes, requests=list(filter(is_current, evidence.requests))), deleted


def _find_lost_in_queue(
    flows: Flows, stream: str, messages: Messages, removals: Removals, early: set[Publish]
) -> list[Publish]:
    """Return the messages that violate W1 or W2, and those that were rolled back before any reader got them."""
    nodes, with_ttl = flows.evidence.observed.get(stream, []), find_clients_with_ttls(flows.evidence, stream)
    last_seq, replicas = max((node.last_seq for node in nodes), default=0), [dict(node.messages) for node in nodes]
    taken = {
        flows.identify(each)
        for name, found in flows.deliveries.items()
        if name.startswith(f"{stream}/")
        for each in found
    }
    taken.update(key for name in flows.list_downstream(stream)[1:] for key in flows.find_seen(name))

    def is_lost(publish: Publish) -> bool:
        if not messages.is_rolled_back(publish, last_seq):
            return publish in early and publish.client not in with_ttl
        is_kept = flows.identify(publish) in taken or any(messages.is_held(publish, held) for held in replicas)
        return publish in early or not (is_kept or removals.may_be_removed(publish))

    return list(filter(is_lost, messages.acks))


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
