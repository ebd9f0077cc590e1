"""Lets a fault strike between two turns of a long operation (docs/decisions/0030)."""

from typing import Final

from refjs.core.broker.broker import Broker
from sim.world.cues import Cue

LONG_WORK_CUES: Final = (Cue.REMOVES_IN_STEPS, Cue.PAUSES_A_STREAM, Cue.PAUSES_IN_AN_ENTRY)


def list_long_work_cues(broker: Broker) -> list[Cue]:
    """Return a cue for each stream whose work a server has left unfinished at the end of its turn."""
    accounts = () if broker.jetstream is None else broker.jetstream.streams.values()
    cues: list[Cue] = []
    for host in [host for streams in accounts for host in streams.hosts.values()]:
        if host.pause.is_on:
            cues.append(Cue.PAUSES_IN_AN_ENTRY if host.pause.applies else Cue.PAUSES_A_STREAM)
        if host.pause.awaited or (host.pause.is_on and host.pause.applies):
            cues.append(Cue.REMOVES_IN_STEPS)
    return cues
