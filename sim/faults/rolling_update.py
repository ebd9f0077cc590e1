"""The rolling update of a StatefulSet, whose steps wait for conditions."""

from typing import Final, final

from simpy.events import ProcessGenerator

from refjs.core.types.units import MILLISECOND
from sim.faults.targets import FaultContext, Heal, Host, Operation
from sim.limits import Millis, PositiveMillis
from sim.world.server import ProcessState

LAME_DUCK: Final = "lame duck"
UNFINISHED: Final = "holds up the rolling update"
_POLL_NS: Final = 100 * MILLISECOND


@final
class RollingUpdate(Operation, tag="rolling_update", frozen=True):
    """The servers restart one at a time as on Kubernetes, starting with the last.

    Each enters lame duck mode, and is killed unless it has exited after ``grace_ms``. A simulated refjs server uses
    the whole period. The update stops where it is when the fault ends.
    """

    grace_ms: Millis = 30_000
    waits: bool = True
    """Whether the next server waits until ``/healthz`` of the restarted one succeeds."""
    probe_ms: PositiveMillis = 1_000
    """The interval of that readiness probe."""

    def needs_accounts(self) -> bool:
        return False

    def words(self) -> str:
        how = "waits" if self.waits else "does not wait"
        return f"a rolling update with a grace period of {self.grace_ms / 1000:.3f} s, which {how} for readiness"

    def inject(self, context: FaultContext) -> Heal:
        update = _Update(context, self)
        context.world.process(update.restart_servers())
        return update.stop


@final
class _Update:
    def __init__(self, context: FaultContext, fault: RollingUpdate) -> None:
        self._context = context
        self._fault = fault
        self._current: Host | None = None
        self._is_retiring = self._is_stopped = False

    def restart_servers(self) -> ProcessGenerator:
        context = self._context
        for host in reversed(context.deployment.hosts):
            if self._is_stopped:
                return
            self._current, self._is_retiring = host, True
            context.record_injected([host], LAME_DUCK)
            if host.life is ProcessState.RUNNING:
                context.deployment.retire(host.name)
            deadline = context.world.now + self._fault.grace_ms * MILLISECOND
            while host.life is not ProcessState.DOWN and context.world.now < deadline:
                yield context.world.timeout(min(_POLL_NS, deadline - context.world.now))
            self._restart_current_server()
            if self._fault.waits:
                yield from self._await_readiness(host)
        self._current = None

    def _await_readiness(self, host: Host) -> ProcessGenerator:
        answers: list[bool] = []
        while not any(answers) and not self._is_stopped:
            if host.life is ProcessState.RUNNING:
                self._context.cluster.probe_readiness(host.name, answers.append)
            yield self._context.world.timeout(self._fault.probe_ms * MILLISECOND)

    def _restart_current_server(self) -> None:
        if self._is_retiring and self._current is not None:
            self._is_retiring = False
            self._context.kill(self._current, self._fault)
            self._context.record_healed([self._current], LAME_DUCK)
            self._context.bring_back([self._current], self._fault)

    def stop(self) -> None:
        self._is_stopped = True
        self._restart_current_server()
        if self._current is not None:
            self._context.record_injected([self._current], UNFINISHED)
