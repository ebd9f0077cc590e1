"""Identifies a stream's acknowledged messages, and finds those that its replicas have lost.

P3 and ``sim.analysis`` share this result, so that a verdict, the figures and the pictures count the same messages.
"""

from typing import final

from refjs.core.types.units import Seq
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.expectations import Removals
from sim.histories.records import Listed, Outcome
from sim.plans.actions import AddStream, Serving


@final
class Messages:
    """The acknowledged messages of one stream. A publish that repeats an earlier one is not another message."""

    __slots__ = ("acks", "displaced", "original")

    def __init__(self, publishes: list[Publish]) -> None:
        acked = [each for each in publishes if each.outcome is Outcome.OK]
        self.original: dict[Publish, Publish] = {}
        """For each acknowledged publish, the publish that stands for its message."""
        by_id: dict[tuple[str, str], Publish] = {}
        by_seq: dict[tuple[str, Seq], Publish] = {}
        repeats: set[Publish] = set()
        # The ack of a duplicate can overtake the ack of its original, and a duplicate can have another payload.
        for each in [each for each in acked if not each.duplicate] + [each for each in acked if each.duplicate]:
            earlier = by_seq.setdefault((each.key, each.seq), each)
            if earlier is not each and (each.duplicate or (each.message_id and earlier.value == each.value)):
                self.original[each] = self.original[earlier]
                repeats.add(each)
            else:
                self.original[each] = by_id.setdefault((each.message_id, each.value), each) if each.message_id else each
        self.acks = [each for each in acked if each not in repeats]
        """One publish for each sequence at which a message was acknowledged, in invocation order."""
        owners = {each.seq: each for each in self.acks}
        self.displaced = {each: owners[each.seq] for each in self.acks if owners[each.seq] is not each}
        """Maps each publish whose sequence was reused to the last publish with that sequence."""

    def list_originals(self) -> list[Publish]:
        """Return one publish for each message, in invocation order."""
        return [each for each in self.acks if self.original[each] is each]

    def is_held(self, publish: Publish, held: dict[Seq, str]) -> bool:
        """Return whether a replica holds a message, and not a later one with the same sequence and payload."""
        later = self.displaced.get(publish)
        return held.get(publish.seq) == publish.value and (later is None or later.value != publish.value)

    def is_rolled_back(self, publish: Publish, last_seq: Seq) -> bool:
        """Return whether the stream has reused a message's sequence, or ends before that sequence."""
        return publish.seq > last_seq or publish in self.displaced


@final
class Loss:
    """The lost messages of one stream. Each dictionary maps an original to the acknowledged publish that is missing."""

    __slots__ = ("everywhere", "on_server")

    def __init__(self, everywhere: dict[Publish, Publish], on_server: dict[str, dict[Publish, Publish]]) -> None:
        self.everywhere = everywhere
        """The messages that no server holds."""
        self.on_server = on_server
        """The other messages that each server lacks, although it has reached their sequence."""

    def merge(self) -> dict[Publish, Publish]:
        """Return the messages that are lost on at least one server."""
        merged = dict(self.everywhere)
        for lost in self.on_server.values():
            merged.update(lost)
        return merged


def is_content_known(evidence: Evidence) -> bool:
    """Return whether the history records which messages or streams the servers hold."""
    return bool(evidence.observed) or bool(evidence.of(Listed))


def find_loss(evidence: Evidence, stream: str, messages: Messages, removals: Removals) -> Loss:
    """Return the loss of a stream with limits retention.

    A request or a limit excuses a missing message. A limit does not excuse a message that was rolled back. A message
    beyond one server's last sequence is not lost there, because the server may still catch up (L2).
    """
    nodes = evidence.observed.get(stream, [])
    if not nodes:
        return Loss({each: each for each in messages.list_originals()}, {})
    subjects = {each.value: each.subject for each in messages.acks} if removals.per_subject else {}
    last_seq, with_ttl = max([node.last_seq for node in nodes]), find_clients_with_ttls(evidence, stream)
    missing: list[dict[Publish, Publish]] = []
    for node in nodes:
        held, excused = dict(node.messages), removals.may_be_missing_predicate(node, subjects)
        lacks: dict[Publish, Publish] = {}
        for each in messages.acks:
            if messages.is_held(each, held):
                continue
            if messages.is_rolled_back(each, last_seq):
                is_excused = removals.may_be_removed(each)
            else:
                is_excused = each.client in with_ttl or (removals.any and excused(each))
            if each.seq in held or not is_excused:
                lacks.setdefault(messages.original[each], each)
        missing.append(lacks)
    everywhere = {key: each for key, each in missing[0].items() if all(key in lacks for lacks in missing)}
    on_server = {
        node.server: {key: each for key, each in lacks.items() if key not in everywhere and each.seq <= node.last_seq}
        for node, lacks in zip(nodes, missing, strict=True)
    }
    return Loss(everywhere, on_server)


def find_clients_with_ttls(evidence: Evidence, stream: str) -> set[str]:
    """Return the clients whose messages may expire by a TTL, which a history omits. Built-in publishers set none."""
    actions = () if evidence.plan is None else evidence.plan.clients or ()
    added = [each for each in actions if isinstance(each, AddStream) and each.stream == stream]
    if not any(each.config.get("allow_msg_ttl") for each in added):
        return set()
    built_in = {each.client for each in actions if isinstance(each, Serving)}
    return {each.client for each in evidence.publishes.get(stream, [])} - built_in
