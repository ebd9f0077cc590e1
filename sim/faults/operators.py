"""Operator actions on a running cluster, such as leader step-downs, membership changes and stream moves."""

from functools import partial
from typing import Final, final

from refjs.core.account.config import GLOBAL
from refjs.support.wording import join_with_and
from sim.faults.targets import (
    LEADER,
    FaultBase,
    FaultContext,
    Heal,
    Operation,
    Reply,
    Targets,
    discard_reply,
    do_nothing,
)
from sim.histories.records import Action, Mark, Requested
from sim.limits import Millis, Token

_OPERATOR: Final = "operator"
"""The client name under which histories record operator requests."""


@final
class StepDown(FaultBase, tag="step_down", frozen=True):
    """The current leader is asked to step down at intervals of ``every_ms`` until the fault ends."""

    every_ms: Millis = 5000

    def words(self) -> str:
        return f"the leader is asked to step down every {self.every_ms / 1000:.3f} s"

    def inject(self, context: FaultContext) -> Heal:
        for at in range(0, max(1, self.lasting_ms), max(1, self.every_ms)):
            context.after_ms(at, partial(self._send_request, context))
        return do_nothing

    def _send_request(self, context: FaultContext) -> None:
        context.history.mark(Mark.STRUCK, detail="asked to step down")
        context.deployment.step_down()


@final
class Reshape(FaultBase, tag="reshape", frozen=True):
    """The Raft group's membership changes to ``members``. When the fault ends, all servers become members again."""

    members: Targets

    def servers(self) -> tuple[str, ...]:
        return self.members

    def words(self) -> str:
        return f"the group's membership is changed to {join_with_and(self.members)}"

    def inject(self, context: FaultContext) -> Heal:
        everybody = tuple(host.name for host in context.deployment.hosts)
        context.history.mark(Mark.STRUCK, detail=f"members {join_with_and(self.members)}")
        context.deployment.reshape(self.members)

        def heal() -> None:
            context.history.mark(Mark.MENDED, detail=f"members {join_with_and(everybody)}")
            context.deployment.reshape(everybody)

        return heal


@final
class HandOver(Operation, tag="hand_over", frozen=True):
    """The leader of ``stream``, or of its ``consumer``, receives one request to step down.

    If no stream is given, the request goes to the meta leader.
    """

    stream: Token = ""
    consumer: Token = ""
    to: str = ""
    """The preferred new leader, if any."""

    def servers(self) -> tuple[str, ...]:
        return (self.to,) if self.to else ()

    def words(self) -> str:
        return f"the leader of {self._describe_request()}"

    def _describe_request(self) -> str:
        """Describe the request. The text is recorded in histories, so changing it would change fingerprints."""
        led = f"{self.stream}/{self.consumer}".rstrip("/") if self.stream else "the metadata"
        return f"{led} is asked to hand over{self.to and ' to '}{self.to}"

    def request(self) -> str:
        """Return the subject of the API request, without its prefix."""
        if not self.stream:
            return "META.LEADER.STEPDOWN"
        kind = "CONSUMER" if self.consumer else "STREAM"
        return f"{kind}.LEADER.STEPDOWN.{self.stream}.{self.consumer}".rstrip(".")

    def inject(self, context: FaultContext) -> Heal:
        request, successors = self.request(), context.resolve(self.servers())
        context.history.mark(Mark.STRUCK, detail=f"whoever leads {self._describe_request()}")
        context.cluster.ask(
            request, {"placement": {"preferred": successors[0].name}} if successors else {}, discard_reply
        )
        return do_nothing


@final
class Move(Operation, tag="move", frozen=True):
    """One ``ACCOUNT.STREAM.MOVE`` request moves the stream from ``target`` to a server that has no replica of it."""

    stream: Token = "ORDERS"
    target: str = LEADER
    cancel: bool = False
    """If true, the operator sends ``CANCEL_MOVE`` when the fault ends, which has no effect on a completed move."""

    def servers(self) -> tuple[str, ...]:
        return (self.target,)

    def words(self) -> str:
        move = f"{self.stream} is moved off {self.target}"
        return f"{move}, and the move is then cancelled" if self.cancel else move

    def inject(self, context: FaultContext) -> Heal:
        for host in context.resolve([self.target]):
            context.record_injected([host], f"asked to let {self.stream} go")
            self._send_request(context, Action.MOVE, "MOVE", host.name)
        return (
            partial(self._send_request, context, Action.CANCEL_MOVE, "CANCEL_MOVE", "") if self.cancel else do_nothing
        )

    def _send_request(self, context: FaultContext, action: Action, verb: str, server: str) -> None:
        history, operation = context.history, context.history.number()
        history.add(Requested(history.now, _OPERATOR, operation, action, self.stream, server=server))

        def heard(reply: Reply) -> None:
            history.complete(_OPERATOR, operation, reply.outcome, error=reply.error)

        context.cluster.ask(
            f"ACCOUNT.STREAM.{verb}.{GLOBAL}.{self.stream}", {"server": server} if server else {}, heard
        )
