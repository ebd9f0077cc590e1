"""A client's connection, as the client sees it."""

from __future__ import annotations

from refjs.types.units import SECOND
from sim.clients.application import Application
from sim.clients.session import Answer, Caller
from sim.histories.history import History
from sim.histories.records import Mark, Reanswered
from sim.world.scheduler import Line
from sim.world.world import World


class Wire:
    """A connection to a server that says what tests want."""

    server = "n1"

    def send(self, data: bytes) -> None:
        """Take what the client says."""

    def hang_up(self) -> None:
        """End."""

    def dial(self, caller: Caller, server: str) -> Line:
        """Be the connection that the client opens."""
        return self


def test_a_second_answer_is_recorded_while_nothing_befalls_the_servers() -> None:
    """The client takes the first one; after a fault, another server may not know of it."""
    world, wire, answers = World(1), Wire(), list[Answer]()
    history = History(world)
    session = Application(world, wire, history, ("n1",)).session("c", lambda: None)
    session.open()
    session.received(wire, b"INFO {}\r\nPONG\r\n")
    session.request(b"ask", b"", answers.append, timeout_ns=SECOND)

    for _ in range(2):
        session.received(wire, b"MSG _INBOX.c.2 1 2\r\nok\r\n")
    history.mark(Mark.KILLED, "n2")
    session.received(wire, b"MSG _INBOX.c.2 1 2\r\nok\r\n")

    assert len(answers) == 1
    assert [(each.client, each.answer) for each in history.of(Reanswered)] == [("c", "ok")]
