"""A client that plays conformance scripts against simulated servers and checks their responses.

The expected responses come from a reference server, which is a single in-memory refjs server with no replication, disk
latency or restarts. The reference server's responses are in turn compared with recorded responses that were verified
against nats-server. Recorded responses exist for the generated test cases and the first few random traces (see
``refjs.conform.families.recorded`` and ``sim.clients.recorded_responses``).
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
from refjs.conform.traces.compare import ANY_TIME, Observations, compare, observe
from refjs.conform.traces.play import play
from refjs.conform.traces.run import steady, try_here
from refjs.conform.traces.trace import Restart, Trace, has_restarts
from refjs.types.rng import Rng
from refjs.types.units import MILLISECOND
from sim.clients.application import Application
from sim.clients.link import SimulatedLink
from sim.clients.missing_streams import as_on_one_server
from sim.clients.recorded_responses import responses_to
from sim.clients.requester import RunOverError
from sim.clients.script_steps import WrongResponse, comparable, excerpt, numbers_of, only_script, wrong_response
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
from sim.plans.plan import BadPlanError
from sim.world.world import EPOCH_NS

_TOLERANCE_MS: Final = 30
_TOLERANCE_OF_CLUSTERS_MS: Final = 250
"""The timing tolerance for clusters, whose server clocks can be off by up to 100 ms."""
_RECOVERY_MS: Final = 3_000
"""The time allowed for a cluster to elect leaders after a restart, or to update mirrors and sources."""
_SURVIVING: Final = 3
"""The minimum number of replicas that a stream needs to survive the loss of one replica."""
_UNREACHABLE: Final = "servers"
_PREFIXES: Final = 1_000_000
_REFERENCE: Final = "as on a single server without faults"
_RECORDED: Final = "as recorded"


class _Pair(NamedTuple):
    """Two versions of a script: one for the reference server and one for the simulated servers."""

    baseline: Trace
    faulted: Trace
    restarts: Sequence[int] = ()
    """The indexes of the steps before which the simulated servers restart."""


@final
class ScriptPlayer:
    """A client that plays conformance scripts one at a time."""

    def __init__(self, app: Application, action: Play, number: int) -> None:
        self._app = app
        self._action = action
        self._number = number
        self._began = 0
        """The simulated time at which the current script sent its first step."""
        self._is_standalone = app.operator is not None and app.operator.is_standalone

    def start(self) -> None:
        """Play every script that applies to this deployment, and record each result."""
        action = self._action
        if (action.steps or action.restart_before) and only_script(action) is None:
            raise BadPlanError(f"`play` at {action.at_ms} ms must name one script if it has steps or restart_before")
        for pattern in action.scripts:
            for script in named(pattern):
                try:
                    if self._is_standalone or suits_a_cluster(script.trace):
                        self._play(script)
                except RunOverError:
                    return

    def _play(self, script: Script) -> None:
        world, numbers = self._app.world, numbers_of(script, self._action)
        since, (baseline, faulted, positions) = world.now, self._pair(script.trace, numbers)
        restarts = has_restarts(faulted)
        longer = replace(faulted, end=faulted.end + (0 if self._is_standalone else _TOLERANCE_OF_CLUSTERS_MS))
        actual = anywhere(self._heard(longer), restarts=restarts)
        known = recorded().get(key_of(baseline)) if restarts == has_restarts(baseline) else None
        wrong: WrongResponse | None = None
        if not self._is_standalone or known != digest_of(actual):  # skip the reference server on a match
            expected = anywhere(try_here(baseline), restarts=restarts)
            if not self._is_standalone:
                actual = as_on_one_server(baseline, expected, up_to(faulted.end, actual, expected))
            wrong = self._difference(script, baseline, expected, actual, known)
        if wrong is None and len(numbers) < len(script.trace.steps):
            wrong = _unlike_recording(script, numbers)
        said = sha256(json.dumps(actual).encode()).hexdigest()[:16]
        record = VectorPlayed(world.now, self._action.client, script.name, since, said)
        if wrong is not None:
            record = replace(
                record,
                place=wrong.place,
                expected=wrong.expected,
                came=wrong.actual,
                request=wrong.request,
                failed_at=0 if wrong.at_ms is None else self._began + wrong.at_ms * MILLISECOND,
                restarts=tuple(sorted(numbers[position] for position in positions)),
            )
        self._app.history.add(record)

    def _difference(
        self, script: Script, baseline: Trace, expected: Observations, actual: Observations, known: str | None
    ) -> WrongResponse | None:
        """Describe how the simulated responses differ from the reference server's or from the recorded responses.

        ``known`` is the hash of the recorded responses. Return None if the responses match.
        """
        mismatch = compare(expected, actual, _TOLERANCE_MS if self._is_standalone else _TOLERANCE_OF_CLUSTERS_MS)
        if mismatch is None:
            return None if known in (None, digest_of(actual)) else _against_recording(script, actual)
        if has_short_waits(baseline) and not steady(baseline):
            return None  # the script's timeouts are too short to tolerate simulated network and disk delays
        if known is None and mismatch.lane.startswith("direct") and has_a_mirror(baseline):
            return None
        for lane, responses in ((_UNREACHABLE, actual), ("refjs", expected)):
            if lane in responses:
                return WrongResponse("the connection", "a server that works", str(responses[lane][0]), "")
        return wrong_response(script.trace, mismatch, actual, _REFERENCE)

    def _pair(self, whole: Trace, numbers: Sequence[int]) -> _Pair:
        """Return two versions of a script's steps, one for the reference server and one for the simulated servers.

        Pauses that let the cluster recover are inserted only into scripts that do not depend on timing.
        """
        action, need = self._action, Need.TIME if has_short_waits(whole) else need_of(whole)
        trace = excerpt(whole, numbers)
        if not self._is_standalone and need is Need.NOTHING:
            trace = with_pauses(trace, rests(trace), _RECOVERY_MS, restarts=False)
        pair = _Pair(trace, trace)
        may_restart = need is Need.NOTHING or (need is Need.TIME and self._is_standalone)
        if may_restart and (action.restarts or action.restart_before):
            pair = self._interrupted(configured(trace, {"storage": "file"}), numbers)
        if action.replicas == 1:
            return pair
        return pair._replace(faulted=configured(pair.faulted, {"num_replicas": action.replicas}))

    def _interrupted(self, trace: Trace, numbers: Sequence[int]) -> _Pair:
        quiet, rng = safe_restart_points(trace, try_here(trace)), Rng(self._app.world.now)
        positions = [quiet.pop(rng.below(len(quiet))) for _ in range(min(self._action.restarts, len(quiet)))]
        positions += [position for position in quiet if numbers[position] in self._action.restart_before]
        takes = 0 if self._is_standalone else _RECOVERY_MS
        baseline, faulted = (with_pauses(trace, positions, takes, restarts=restarts) for restarts in (False, True))
        return _Pair(baseline, faulted, positions)

    def _unplugged(self, trace: Trace) -> Sequence[str]:
        """Return the servers that should lose power when the script restarts the servers.

        If the script uses consumers, a standalone server is restarted without a power failure. A standalone server does
        not guarantee that consumer delivery state survives a power failure.
        """
        servers = self._app.servers
        if self._action.ending is Ending.POWER:
            return () if self._is_standalone and has_consumers(trace) else servers
        if self._action.ending is Ending.LOST_DISK and self._action.replicas >= _SURVIVING:
            return [servers[Rng(self._app.world.now).below(len(servers))]]
        return ()

    def _heard(self, trace: Trace) -> Observations:
        """Play a trace against the simulated servers and return their responses."""
        link = SimulatedLink(self._app, self._action.client, {}, self._number)
        prefix = f"xsmq{link.now() // MILLISECOND % _PREFIXES:06d}"  # as long as on the reference server
        wipe = self._action.ending is Ending.LOST_DISK

        def restart(step: Restart) -> None:
            link.restart_all(step.takes * MILLISECOND, self._unplugged(trace), wipe=wipe)

        try:
            (recording,) = play(link, [trace], [prefix], EPOCH_NS, restart)
        except TargetError as error:
            return {_UNREACHABLE: [str(error)]}
        finally:
            link.close_all()
        self._began = recording.began - EPOCH_NS
        return observe(recording)


def _against_recording(script: Script, actual: Observations) -> WrongResponse:
    """Describe the first difference between a script's responses and the recorded ones, whose digests differ."""
    responses = responses_to(script)
    mismatch = None if responses is None else compare(responses, actual, ANY_TIME)
    if mismatch is None:
        return WrongResponse("the responses", "the recorded digest", f"the digest {digest_of(actual)}", "")
    return wrong_response(script.trace, mismatch, actual, _RECORDED)


def _unlike_recording(script: Script, numbers: Sequence[int]) -> WrongResponse | None:
    """Compare the reference server's responses to some steps of a script with the responses to the whole script."""
    responses = responses_to(script)
    if responses is None:
        return None
    heard = anywhere(try_here(excerpt(script.trace, numbers)), restarts=has_restarts(script.trace))
    expected, actual = comparable(script.trace, numbers, responses, heard)
    mismatch = compare(expected, actual, ANY_TIME)
    return None if mismatch is None else wrong_response(script.trace, mismatch, actual, _RECORDED)
