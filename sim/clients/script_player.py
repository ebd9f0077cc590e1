"""A client that plays the oracle's scripts, and holds simulated servers to what one server in memory answers.

That one is the reference: no replicas, no disk that takes time, no restart.  What it answers to a generated case, or
to one of the first random traces, is itself held to what nats-server agreed with
(``refjs.conform.families.recorded``).
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from hashlib import sha256
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from refjs.conform.families.recorded import anywhere, digest_of, key_of, recorded
from refjs.conform.hunting.scripts import Need, need_of
from refjs.conform.link import TargetError
from refjs.conform.traces.compare import Observations, compare, observe
from refjs.conform.traces.play import play
from refjs.conform.traces.run import steady, try_here
from refjs.conform.traces.trace import Restart, Trace, has_restarts
from refjs.types.rng import Rng
from refjs.types.units import MILLISECOND
from sim.clients.application import Application
from sim.clients.link import SimulatedLink
from sim.clients.requester import RunOverError
from sim.clients.scripts import (
    Script,
    configured,
    has_a_mirror,
    has_consumers,
    has_short_waits,
    named,
    rests,
    safe_restart_points,
    suits_a_cluster,
    up_to,
    with_pauses,
)
from sim.histories.records import VectorPlayed
from sim.plans.actions import Ending, Play
from sim.world.world import EPOCH_NS

_TOLERANCE_MS: Final = 30
_TOLERANCE_OF_CLUSTERS_MS: Final = 250
"""Their clocks are up to 100 ms wrong."""
_RECOVERY_MS: Final = 3_000
"""How long a cluster has to find its leaders after a restart, or to copy."""
_SURVIVING: Final = 3
"""So many replicas outlive the loss of one."""
_PREFIXES: Final = 1_000_000
_REPORTED_MAX: Final = 400


class _Pair(NamedTuple):
    """A script as the reference plays it, and as the simulated servers do."""

    baseline: Trace
    faulted: Trace


@final
class ScriptPlayer:
    """Plays one script after the other."""

    def __init__(self, app: Application, action: Play, number: int) -> None:
        self._app = app
        self._action = action
        self._number = number
        self._is_standalone = app.operator is not None and app.operator.is_standalone

    def start(self) -> None:
        """Play all scripts that suit the servers, and note how each went."""
        for pattern in self._action.scripts:
            for script in named(pattern):
                try:
                    if self._is_standalone or suits_a_cluster(script.trace):
                        self._play(script)
                except RunOverError:
                    return

    def _play(self, script: Script) -> None:
        world = self._app.world
        since, (baseline, faulted) = world.now, self._pair(script.trace)
        restarts = has_restarts(faulted)
        longer = replace(faulted, end=faulted.end + (0 if self._is_standalone else _TOLERANCE_OF_CLUSTERS_MS))
        actual = anywhere(self._heard(longer), restarts=restarts)
        known = recorded().get(key_of(baseline)) if restarts == has_restarts(baseline) else None
        reported: tuple[str, ...] = ()
        if not self._is_standalone or known != digest_of(actual):  # else the reference has nothing to add
            expected = anywhere(try_here(baseline), restarts=restarts)
            actual = actual if self._is_standalone else up_to(faulted.end, actual, expected)
            reported = self._difference(baseline, expected, actual, known)
        said = sha256(json.dumps(actual).encode()).hexdigest()[:16]
        self._app.history.add(VectorPlayed(world.now, self._action.client, script.name, since, said, *reported))

    def _difference(
        self, baseline: Trace, expected: Observations, actual: Observations, known: str | None
    ) -> tuple[str, ...]:
        """Return where something else came than the reference says, or than is ``known``; nothing where not."""
        mismatch = compare(expected, actual, _TOLERANCE_MS if self._is_standalone else _TOLERANCE_OF_CLUSTERS_MS)
        if mismatch is None:
            is_new = known is not None and known != digest_of(actual)
            return ("some step", "what nats-server answers", "what the reference says now, which has changed") * is_new
        if has_short_waits(baseline) and not steady(baseline):
            return ()  # each step waits for the network, a disk or a commit, and some time overtakes it
        if known is None and mismatch.lane.startswith("direct") and has_a_mirror(baseline):
            return ()
        return mismatch.lane + mismatch.place, *(json.dumps(each)[:_REPORTED_MAX] for each in mismatch[2:])

    def _pair(self, trace: Trace) -> _Pair:
        """Return what is played of a script; only one that depends on no time can wait for a cluster."""
        action, need = self._action, Need.TIME if has_short_waits(trace) else need_of(trace)
        if not self._is_standalone and need is Need.NOTHING:
            trace = with_pauses(trace, rests(trace), _RECOVERY_MS, restarts=False)
        pair = _Pair(trace, trace)
        if action.restarts and (need is Need.NOTHING or (need is Need.TIME and self._is_standalone)):
            pair = self._interrupted(configured(trace, {"storage": "file"}))
        if action.replicas == 1:
            return pair
        return _Pair(pair.baseline, configured(pair.faulted, {"num_replicas": action.replicas}))

    def _interrupted(self, trace: Trace) -> _Pair:
        quiet, rng = safe_restart_points(trace, try_here(trace)), Rng(self._app.world.now)
        positions = [quiet.pop(rng.below(len(quiet))) for _ in range(min(self._action.restarts, len(quiet)))]
        takes = 0 if self._is_standalone else _RECOVERY_MS
        return _Pair(*(with_pauses(trace, positions, takes, restarts=restarts) for restarts in (False, True)))

    def _unplugged(self, trace: Trace) -> Sequence[str]:
        """Return the servers that lose their power now; a lone one does not promise what it has delivered."""
        servers = self._app.servers
        if self._action.ending is Ending.POWER:
            return () if self._is_standalone and has_consumers(trace) else servers
        if self._action.ending is Ending.LOST_DISK and self._action.replicas >= _SURVIVING:
            return [servers[Rng(self._app.world.now).below(len(servers))]]
        return ()

    def _heard(self, trace: Trace) -> Observations:
        """Return what the simulated servers answer."""
        link = SimulatedLink(self._app, self._action.client, {}, self._number)
        prefix = f"xsmq{link.now() // MILLISECOND % _PREFIXES:06d}"  # as long as the reference's: it counts in bytes
        wipe = self._action.ending is Ending.LOST_DISK

        def restart(step: Restart) -> None:
            link.restart_all(step.takes * MILLISECOND, self._unplugged(trace), wipe=wipe)

        try:
            (recording,) = play(link, [trace], [prefix], EPOCH_NS, restart)
        except TargetError as error:
            return {"servers": [str(error)]}
        finally:
            link.close_all()
        return observe(recording)
