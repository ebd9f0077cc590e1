"""A client that runs conformance test vectors, each of which tests documented rules of NATS behaviour.

``refjs conform`` runs the same test vectors against real servers. This client runs the test vectors against simulated
servers that have been subjected to faults, while other clients are active.
"""

from dataclasses import replace
from functools import cache
from hashlib import sha256
from typing import Final, final

from refjs.conform.connections.login import AUTH_REQUIRED
from refjs.conform.corpus import Entry, choose, load_vectors
from refjs.conform.language.matching import PatternError
from refjs.conform.language.vector import Need, Pub, Repeat, Request, Step, Vector
from refjs.conform.reports.vector_steps import as_trace_step
from refjs.conform.running.interpreter import VectorRun
from refjs.conform.running.run import derive_unique_name_prefix
from sim.clients.application import Application
from sim.clients.link import SimulatedLink
from sim.clients.requester import RunOverError
from sim.histories.records import VectorPlayed
from sim.plans.actions import Converse
from sim.traces.adaptation import CONFIGURING
from sim.traces.steps import describe_step

_NOT_HERE: Final = frozenset({"PRO-INF-001/1", "CLU-INF-001/1"})
"""Test vectors that are skipped because they expect server names and IDs that simulated servers do not have."""
_CORRECTED: Final = frozenset({"STR-SEQ-003/1"})
"""Test vectors that expect a wrong result of nats-server, which refjs has only while it imitates a release."""
_STANDALONE: Final = frozenset({"STR-CRT-007/1", "STR-CFG-016/1", "STR-API-016/1", "CON-PRI-005/1"})
"""Test vectors that need a standalone server, because a cluster has other errors or API counts."""


@cache
def vectors_expected_to_pass() -> list[Entry]:
    """Return the conformance test vectors that a simulated refjs server is expected to pass."""
    return [
        entry
        for entry in load_vectors()
        if entry.vector.required_server_control is not Need.CONFIGURATION
        and entry.vector.until is None
        and AUTH_REQUIRED not in entry.vector.features
        and entry.vector.id not in _NOT_HERE | _CORRECTED
    ]


def _merge_stream_config_into_vector(vector: Vector, config: dict[str, object]) -> Vector:
    """Return a copy of the vector with ``config`` merged into the configuration of every stream."""
    return (
        replace(vector, steps=[_merge_stream_config_into_step(step, config) for step in vector.steps])
        if config
        else vector
    )


def _merge_stream_config_into_step(step: Step, config: dict[str, object]) -> Step:
    match step:
        case Repeat():
            return replace(step, steps=[_merge_stream_config_into_step(each, config) for each in step.steps])
        case Request(json=dict(asked)) if step.subject.startswith(CONFIGURING):
            return replace(step, json=asked | config)
        case _:
            return step


@final
class VectorClient:
    """A client that runs conformance vectors one at a time."""

    def __init__(self, app: Application, action: Converse, number: int) -> None:
        self._app = app
        self._action = action
        self._number = number

    def start(self) -> None:
        """Run every applicable vector, and record each result."""
        for entry in choose(vectors_expected_to_pass(), list(self._action.vectors), []):
            if self._is_applicable(entry.vector) and not self._run_vector(entry):
                return

    def _is_applicable(self, vector: Vector) -> bool:
        """Return whether the vector applies to this deployment's type and number of servers."""
        operator, servers = self._app.operator, self._app.servers
        if vector.required_server_control is Need.CLUSTER:
            return operator is not None and operator.has_initial_members and len(vector.servers) == len(servers)
        is_standalone = operator is not None and operator.is_standalone
        return is_standalone or (vector.required_server_control is None and vector.id not in _STANDALONE)

    def _run_vector(self, entry: Entry) -> bool:
        """Run one vector, and return whether it finished before the end of the run."""
        world, client, vector = self._app.world, self._action.client, entry.vector
        since = world.now
        servers = self._app.servers
        link = SimulatedLink(self._app, client, dict(zip(vector.servers, servers, strict=False)), self._number)
        talk = VectorRun(link, {"u": derive_unique_name_prefix(f"{client} {since} {vector.id}")})
        position = expected = actual = request = ""
        try:
            failure = talk.run(_merge_stream_config_into_vector(vector, self._action.config))
        except RunOverError:
            return False
        except PatternError as error:
            position, expected, actual = "steps", "a valid vector pattern", str(error)
        else:
            if failure is not None:
                position, expected, actual = failure.location, failure.expected, failure.actual
                asked = failure.asked
                request = describe_step(as_trace_step(asked)) if isinstance(asked, Pub | Request) else failure.step
        finally:
            link.close_all()
        said = sha256("\n".join(talk.transcript).encode()).hexdigest()[:16]
        self._app.history.add(
            VectorPlayed(world.now, client, vector.id, since, said, position, expected, actual, request)
        )
        return True
