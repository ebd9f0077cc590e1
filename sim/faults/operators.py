"""What operators do to a cluster that works: another leader, other members, a stream on other servers."""

from __future__ import annotations

from functools import partial
from typing import Final, final

from refjs.account.config import GLOBAL
from sim.faults.targets import LEADER, FaultBase, FaultContext, Heal, Operation, Reply, Targets, ignore, nothing
from sim.histories.records import Action, Mark, Requested
from sim.limits import Millis, Token
from sim.wording import listed

_OPERATOR: Final = "operator"
"""Who asks, as histories name it."""


@final
class StepDown(FaultBase, tag="step_down", frozen=True):
    """The leader is asked to hand over, again and again for as long as it lasts, ``every_ms``."""

    every_ms: Millis = 5000

    def words(self) -> str:
        return f"the leader is asked to step down every {self.every_ms / 1000:.3f} s"

    def inject(self, context: FaultContext) -> Heal:
        for at in range(0, max(1, self.lasting_ms), max(1, self.every_ms)):
            context.after_ms(at, partial(self._ask, context))
        return nothing

    def _ask(self, context: FaultContext) -> None:
        context.history.mark(Mark.STRUCK, detail="asked to step down")
        context.deployment.step_down()


@final
class Reshape(FaultBase, tag="reshape", frozen=True):
    """The group is to be kept by ``members`` only, and afterwards by all servers again."""

    members: Targets

    def servers(self) -> tuple[str, ...]:
        return self.members

    def words(self) -> str:
        return f"the group's membership is changed to {listed(self.members)}"

    def inject(self, context: FaultContext) -> Heal:
        everybody = tuple(host.name for host in context.deployment.hosts)
        context.history.mark(Mark.STRUCK, detail=f"members {listed(self.members)}")
        context.deployment.reshape(self.members)

        def heal() -> None:
            context.history.mark(Mark.MENDED, detail=f"members {listed(everybody)}")
            context.deployment.reshape(everybody)

        return heal


@final
class HandOver(Operation, tag="hand_over", frozen=True):
    """The leader of a stream is asked once to step down, or of its ``consumer``; without a stream, of the metadata."""

    stream: Token = ""
    consumer: Token = ""
    to: str = ""
    """The server that is to lead, where it matters."""

    def servers(self) -> tuple[str, ...]:
        return (self.to,) if self.to else ()

    def words(self) -> str:
        return f"the leader of {self._request_in_words()}"

    def _request_in_words(self) -> str:
        """Return text that is also recorded in the history, and so must not change."""
        led = f"{self.stream}/{self.consumer}".rstrip("/") if self.stream else "the metadata"
        return f"{led} is asked to hand over{self.to and ' to '}{self.to}"

    def inject(self, context: FaultContext) -> Heal:
        request = "META.LEADER.STEPDOWN"
        if self.stream:
            kind = "CONSUMER" if self.consumer else "STREAM"
            request = f"{kind}.LEADER.STEPDOWN.{self.stream}.{self.consumer}".rstrip(".")
        successors = context.resolve(self.servers())
        context.history.mark(Mark.STRUCK, detail=f"whoever leads {self._request_in_words()}")
        context.cluster.ask(request, {"placement": {"preferred": successors[0].name}} if successors else {}, ignore)
        return nothing


@final
class Move(Operation, tag="move", frozen=True):
    """A stream is to go from ``target`` to a server that does not keep it (``ACCOUNT.STREAM.MOVE``, asked once)."""

    stream: Token = "ORDERS"
    target: str = LEADER
    cancel: bool = False
    """Whether the operator takes it back in the end (``CANCEL_MOVE``), which comes too late for a move that is over."""

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        return f"{self.stream} is moved off {self.target}{', and the move is then cancelled' * self.cancel}"

    def inject(self, context: FaultContext) -> Heal:
        for host in context.resolve([self.target]):
            context.record_injected([host], f"asked to let {self.stream} go")
            self._ask(context, Action.MOVE, "MOVE", host.name)
        return partial(self._ask, context, Action.CANCEL_MOVE, "CANCEL_MOVE", "") if self.cancel else nothing

    def _ask(self, context: FaultContext, action: Action, verb: str, server: str) -> None:
        history, operation = context.history, context.history.number()
        history.add(Requested(history.now, _OPERATOR, operation, action, self.stream, server=server))

        def heard(reply: Reply) -> None:
            history.complete(_OPERATOR, operation, reply.outcome, error=reply.error)

        context.cluster.ask(
            f"ACCOUNT.STREAM.{verb}.{GLOBAL}.{self.stream}", {"server": server} if server else {}, heard
        )
