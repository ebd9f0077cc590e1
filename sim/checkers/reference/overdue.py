"""Finds the timers of a stream that should have fired. No entry shows that a leader has failed to propose one."""

from collections.abc import Iterator, Mapping

from refjs.core.types.units import Nanos, Seq
from refjs.reference.schedules import find_due
from sim.checkers.reference.model import Compared
from sim.checkers.reference.replay import Replay


def list_overdue_timers(replay: Replay, fired: Mapping[Seq, Nanos], before: Nanos) -> Iterator[Compared]:
    """Yield each timer that was due ``before`` this time. ``fired`` has the latest firing of each schedule, or 0."""
    stream, timers = replay.stream, list[tuple[str, Nanos | None]]()
    for message in stream.messages if not stream.config.sealed else ():
        timers.append((f"expiry of message {message.seq}", stream.expires_at(message)))
        if message.seq in fired:
            timers.append((f"schedule in message {message.seq}", find_due(message, fired[message.seq] or None)))
    for name, consumer in replay.consumers.items():
        timers += [(f"ack wait of message {seq} in {name}", due) for seq, due in consumer.timers().items()]
    for what, due in timers:
        if due and due < before:
            yield f"{what} at the end", "a timer that is still waiting", "one that has fired"
