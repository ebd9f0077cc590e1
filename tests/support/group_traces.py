"""Random traces on one server and on a replicated group, with and without leaders that crash: what must be equal."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from refjs.conform.matching import Json
from refjs.conform.traces.compare import Observations, body_of, observe
from refjs.conform.traces.play import play
from refjs.conform.traces.run import play_here
from refjs.conform.traces.trace import Request, Step, Trace
from refjs.jetstream.streams.stream_host import StreamHost
from refjs.types.units import MILLISECOND, SECOND, Nanos, ServerId
from tests.support.cluster_link import ClusterLink
from tests.support.cluster_net import ClusterNet, cluster

CONFIGURING: Final = ("$JS.API.STREAM.CREATE.", "$JS.API.STREAM.UPDATE.")
PLACED: Final = ("cluster", "num_replicas", "alternates")
"""What tells where a stream is kept, and on how many servers."""

PLACING: Final = ("num_replicas", "placement", "persist_mode")
"""What a configuration says of that; a lone server and a cluster refuse different things there."""

CREATE: Final = re.compile(r"\$JS\.API\.STREAM\.CREATE\.([^.]+)")
STREAM_FIRST: Final = re.compile(r"\$JS\.API\.(?:STREAM\.(?:INFO|PURGE|MSG\.GET|MSG\.DELETE)|CONSUMER\.UNPIN)\.([^.]+)")
"""Matches the requests for which a cluster looks for the stream before it validates the body (STR-INF-006)."""

NOT_FOUND: Final[Json] = {"code": 404, "err_code": 10059, "description": "stream not found"}

BURST: Final = 4
REST: Final = 300
"""Ms between two bursts of a stream trace that is played at leisure."""

HEARTBEAT: Final = "NATS/1.0 100 Idle Heartbeat"
HASTE: Final = 100
"""By how much elections are sooner than they would be, so that they fit between two bursts of a trace."""

QUIET: Final = 140
"""Ms without a step in which a leader can be lost and found."""

AFTER: Final = 30
"""Ms after the last step before such a pause when the leader is lost."""


class Played(NamedTuple):
    """What clients saw, and how often a leader was lost meanwhile."""

    observations: Observations
    troubles: int


def replicated(trace: Trace) -> Trace:
    """Return the trace with three replicas for each stream."""
    return Trace(steps=[_replicated(step) for step in trace.steps], end=trace.end)


def _replicated(step: Step) -> Step:
    if isinstance(step, Request) and step.subject.startswith(CONFIGURING) and isinstance(step.json, dict):
        return msgspec.structs.replace(step, json={**step.json, "num_replicas": 3})
    return step


def unplaced(trace: Trace) -> Trace:
    """Return the trace with streams that are kept anywhere."""
    return Trace(steps=[_unplaced(step) for step in trace.steps], end=trace.end)


def _unplaced(step: Step) -> Step:
    if isinstance(step, Request) and step.subject.startswith(CONFIGURING) and isinstance(step.json, dict):
        return msgspec.structs.replace(step, json=_without(step.json, PLACING))
    return step


def at_leisure(trace: Trace) -> Trace:
    """Return the trace with pauses in which a leader can be lost; an atomic batch is gathered by one leader."""
    steps: list[Step] = []
    late = 0
    for number, step in enumerate(trace.steps):
        if number % BURST == 0 and not (isinstance(step, Request) and "Nats-Batch-Id" in step.headers):
            late += REST
        steps.append(msgspec.structs.replace(step, at=step.at + late))
    return Trace(steps=steps, end=trace.end + late + REST)


def play_there(trace: Trace, server: str, seed: int, *, crashes: bool = False) -> Played:
    """Return what a cluster does in ``trace`` to a client of ``server``; at the end all replicas are equal (R11)."""
    net = cluster(seed=seed, haste=HASTE if crashes else 1)
    count = [0]

    def trouble(there: ClusterNet, client_at: str) -> None:
        count[0] += lose_leader(there, client_at)

    link = ClusterLink(net, server, pauses(trace) if crashes else (), trouble if crashes else None)
    compared = _Agreement(net)
    link.before_close = compared.check
    (recording,) = play(link, [replicated(trace)], ["x00q000000"])
    net.check()
    assert compared.done or not count[0]
    return Played(observe(recording), count[0])


class _Agreement:
    """Compares the replicas when a trace is over, before its streams are deleted."""

    def __init__(self, net: ClusterNet) -> None:
        self.done = False
        self._net = net

    def check(self) -> None:
        self._net.run(2 * SECOND)  # in which a heartbeat tells everybody what is committed
        names = {name for node in self._net.nodes.values() for name in node.digests()}
        for name in names:
            assert len(set(self._net.digests(name))) == 1, f"replicas of {name} differ"
        self.done = True


def pauses(trace: Trace) -> list[Nanos]:
    """Return when, since the first step, nobody does anything for a while."""
    times = [step.at for step in trace.steps]
    return [
        (one + AFTER - times[0]) * MILLISECOND
        for one, two in zip(times, [*times[1:], trace.end], strict=True)
        if two - one >= QUIET + AFTER
    ]


def lose_leader(net: ClusterNet, client_at: str) -> bool:
    """Crash the stream's leader, or let it hand over where it has the clients; tell whether there was one to lose.

    Somebody who waits for messages would be told so, or wait in vain: such leaders are spared (CLU-CON-002).
    """
    leading = [(name, host) for name in net.nodes for host in _led(net, name)]
    if len(leading) != 1:
        return False
    name, host = leading[0]
    if any(consumer.service.waiting() or consumer.service.active() for consumer in host.consumers.values()):
        return False
    if name != client_at:
        net.reconnect(name)
        return True
    group = net.nodes[name].group(host.assignment.group)
    follower = next(peer for peer in group.raft.peers if peer != name)
    group.raft.transfer(ServerId(follower), net.now)
    group.touch()
    return True


def _led(net: ClusterNet, name: str) -> Sequence[StreamHost]:
    jetstream = net.nodes[name].broker.jetstream
    assert jetstream is not None
    return [host for streams in jetstream.streams.values() for host in streams.hosts.values() if host.leading]


def expected_of_cluster(trace: Trace) -> Observations:
    """Return a standalone server's responses to ``trace``, with the changes that a nats-server cluster makes to them.

    A cluster omits ``did_create`` if the stream already exists (STR-CRT-003), and reports a missing stream before an
    invalid body (STR-INF-006). It returns ``[]`` for a page of names that the offset has emptied (STR-INF-010).
    """
    lanes = play_here(trace)
    for step in trace.steps:
        if not isinstance(step, Request):
            continue
        for body in map(body_of, lanes.get(step.lane, ())):
            error = body.get("error")
            if (named := CREATE.match(step.subject)) and "did_create" in body:
                if _exists_before(trace, step, named[1]):
                    del body["did_create"]
            elif (named := STREAM_FIRST.match(step.subject)) and isinstance(error, dict) and error["code"] == 400:
                if not _exists_before(trace, step, named[1]):
                    body["error"] = NOT_FOUND
            elif step.subject == "$JS.API.STREAM.NAMES" and body["total"] and body["streams"] is None:
                body["streams"] = []
    return lanes


def _exists_before(trace: Trace, step: Request, stream: str) -> bool:
    """Return whether a standalone server has ``stream`` when ``step`` arrives, by asking for its info instead."""
    info = Request(at=step.at, lane="exists", subject=f"$JS.API.STREAM.INFO.{stream}")
    (response,) = play_here(Trace(steps=[*trace.steps[: trace.steps.index(step)], info], end=step.at + REST))["exists"]
    return body_of(response).get("error") != NOT_FOUND


def placeless(observations: Observations) -> Observations:
    """Return what was observed without what says where streams are kept.

    Idle heartbeats are left out: where one and a redelivery fall due together, the heartbeat needs no quorum and is
    first.
    """
    return {
        lane: [
            _without(each, PLACED)
            for each in heard
            if not (isinstance(each, dict) and str(each.get("headers")).startswith(HEARTBEAT))
        ]
        for lane, heard in observations.items()
    }


def _without(value: Json, keys: Sequence[str]) -> Json:
    if isinstance(value, dict):
        return {key: _without(each, keys) for key, each in value.items() if key not in keys}
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [_without(each, keys) for each in value]
    return value
