"""A simulated client's connection."""

from refjs.core.types.units import SECOND
from sim.clients.application import Application
from sim.clients.session import Answer, Caller
from sim.histories.history import History
from sim.histories.records import Mark, Reanswered
from sim.world.scheduler import Line
from sim.world.world import World


class Wire:
    """A fake connection to a server, whose output the test controls."""

    server = "n1"

    def send(self, data: bytes) -> None:
        """Discard what the client sends."""

    def close_without_callback(self) -> None:
        """Do nothing, because there is no socket to close."""

    def dial(self, caller: Caller, server: str) -> Line:
        """Return this object as the client's connection."""
        return self


def test_second_response_is_recorded_only_before_any_fault() -> None:
    """The client takes the first response. After a fault, another server may legitimately respond again."""
    world, wire, answers = World(1), Wire(), list[Answer]()
    history = History(world)
    session = Application(world, wire, history, ("n1",)).create_session("c", lambda: None)
    session.connect_with_retries()
    session.on_data_received(wire, b"INFO {}\r\nPONG\r\n")
    session.request(b"ask", b"", answers.append, timeout_ns=SECOND)

    for _ in range(2):
        session.on_data_received(wire, b"MSG _INBOX.c.2 1 2\r\nok\r\n")
    history.mark(Mark.KILLED, "n2")
    session.on_data_received(wire, b"MSG _INBOX.c.2 1 2\r\nok\r\n")

    assert len(answers) == 1
    assert [(each.client, each.answer) for each in history.of(Reanswered)] == [("c", "ok")]
