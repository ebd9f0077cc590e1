"""Works out which publishes should reach each stream and consumer, also through mirrors and sources, and which did."""

from collections import Counter
from typing import final

from refjs.core.subject.grammar import matches
from refjs.core.types.units import Seq
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.expectations import Interest
from sim.checkers.missing_messages import Messages
from sim.checkers.origins import mirror_and_source_origins
from sim.histories.records import Delivered
from sim.plans.actions import AddConsumer

type Key = tuple[str, Seq]
"""Identifies a message by its payload, and also by its sequence if several messages have that payload."""


@final
class Flows:
    """The paths of a history's messages, from the publishers through the streams to the consumers."""

    def __init__(self, evidence: Evidence) -> None:
        self.evidence = evidence
        self.origins = mirror_and_source_origins(evidence)
        self.messages = {stream: Messages(each) for stream, each in evidence.publishes.items()}
        self.acknowledged = {stream: each.list_originals() for stream, each in self.messages.items()}
        """For each stream, one acknowledged publish for each message."""
        counts = Counter(publish.value for each in self.acknowledged.values() for publish in each)
        self._unique = {value for value, count in counts.items() if count == 1}
        self.deliveries: dict[str, list[Delivered]] = {name: [] for name in evidence.consumers}
        """The deliveries of each consumer that has a worker."""
        for record in evidence.delivered:
            self.deliveries.setdefault(record.consumer, []).append(record)

    def identify(self, message: Publish | Delivered) -> Key:
        """Return the key of a published or delivered message."""
        return message.value, 0 if message.value in self._unique else message.seq

    def can_trace(self, stream: str) -> bool:
        """Return whether a stream's messages can be matched with their publishes. A source renumbers its messages."""
        is_renumbered = any(each.copy == stream and not each.is_mirror for each in self.origins)
        return not is_renumbered or all(each.value in self._unique for each in self.list_expected(stream))

    def list_expected(self, stream: str) -> list[Publish]:
        """Return the acknowledged messages that should reach a stream, in the order of their publishes."""
        return self._follow_origins(stream, self.acknowledged, ())

    def list_attempted(self, stream: str) -> list[Publish]:
        """Return the publishes that were meant for a stream, whatever their outcome."""
        return self._follow_origins(stream, self.evidence.publishes, ())

    def _follow_origins(self, stream: str, own: dict[str, list[Publish]], visited: tuple[str, ...]) -> list[Publish]:
        found = dict.fromkeys(own.get(stream, []))
        for origin in self.origins:
            if origin.copy == stream and origin.name not in visited:
                offered = self._follow_origins(origin.name, own, (*visited, stream))
                found |= dict.fromkeys(each for each in offered if origin.may_copy_message(each.seq, each.subject))
        return sorted(found, key=lambda each: each.invoked)

    def select_wanted(self, consumer: str, publishes: list[Publish]) -> list[Publish]:
        """Return the publishes that a consumer's filters and start position select."""
        interest, plan = Interest(self.evidence, consumer), self.evidence.plan
        added = [each for each in (plan and plan.clients) or () if isinstance(each, AddConsumer)]
        given = [each.config.get("filter_subjects") for each in added if f"{each.stream}/{each.consumer}" == consumer]
        filters = [str(each).encode() for found in given if isinstance(found, list | tuple) for each in found] or [b">"]
        return [
            each
            for each in publishes
            if interest.must_deliver(each)
            and (not each.subject or any(matches(pattern, each.subject.encode()) for pattern in filters))
        ]

    def find_stored(self, stream: str) -> dict[Key, Seq]:
        """Return the sequence of each message that a replica of the stream holds at the end."""
        nodes = self.evidence.observed.get(stream, [])
        return {(value, 0 if value in self._unique else seq): seq for node in nodes for seq, value in node.messages}

    def find_seen(self, stream: str) -> dict[Key, Seq]:
        """Return the sequence of each message that the stream holds at the end, or has delivered."""
        own = (each for name, found in self.deliveries.items() if name.partition("/")[0] == stream for each in found)
        return {self.identify(each): each.seq for each in own} | self.find_stored(stream)

    def list_downstream(self, stream: str) -> list[str]:
        """Return a stream, followed by the streams that copy it directly or indirectly."""
        found = [stream]
        for name in found:
            found += [each.copy for each in self.origins if each.name == name and each.copy not in found]
        return found
