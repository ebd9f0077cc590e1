"""An account imports the same service subject from two accounts."""

import json
import time
from contextlib import ExitStack
from typing import Any, Final

import pytest

from refjs.core.wire import client as wire
from refjs.testing.peer import RealServer, ServerNotReadyError
from tests.differential.following import FollowingServer
from tests.support.session import Session

pytestmark = [pytest.mark.peer, pytest.mark.parametrize("kind", [RealServer, FollowingServer])]

_ORIGIN: Final = """NAME { jetstream: enabled, users: [{user: NAME, password: p}], exports: [
    {service: "$JS.API.CONSUMER.>", response_type: stream}, {service: "$JS.FC.>"}, {stream: "to.NAME.>"}] }
"""
_IMPORTS: Final = """
    {service: {account: NAME, subject: "$JS.API.CONSUMER.>"}, to: "from.NAME.CONSUMER.>"}
    {service: {account: NAME, subject: "$JS.FC.>"}}
    {stream: {account: NAME, subject: "to.NAME.>"}}
"""
_COUNT: Final = 100
_PAYLOAD: Final = bytes(100_000)
"""A source needs several flow control responses for the messages of one origin."""


def _configure(*exporters: str) -> str:
    origins = "".join(_ORIGIN.replace("NAME", name) for name in "AB")
    imports = "".join(_IMPORTS.replace("NAME", name) for name in exporters)
    return (
        f"accounts {{ {origins} C {{ jetstream: enabled, users: [{{user: C, password: p}}], imports: [{imports}] }} }}"
    )


def _ask(session: Session, endpoint: str, body: object) -> dict[str, Any]:
    session.write(wire.pub(b"$JS.API." + endpoint.encode(), json.dumps(body).encode(), b"_R.1"))
    session.read_until(lambda: bool(session.messages), 30)
    return dict(json.loads(session.messages.pop().body))


@pytest.mark.req("PRO-ACC-002")
def test_two_sources_share_the_flow_control_subject(kind: type[RealServer | FollowingServer]) -> None:
    """Both origins get their flow control responses, so the stream receives all messages of both."""
    with kind(config=_configure("A", "B")) as server, ExitStack() as stack:
        sessions = {name: Session(server.port, inbox=b"_R", user=name, **{"pass": "p"}) for name in "ABC"}
        for session in sessions.values():
            stack.callback(session.close)
        for name in "AB":
            _ask(sessions[name], f"STREAM.CREATE.{name}", {"name": name})
            sessions[name].send(wire.pub(name.encode(), _PAYLOAD) * _COUNT)
        sources = [{"name": name, "external": {"api": f"from.{name}", "deliver": f"to.{name}"}} for name in "AB"]
        _ask(sessions["C"], "STREAM.CREATE.C", {"name": "C", "sources": sources})
        deadline = time.monotonic() + 9  # A stalled source would be recreated after ten seconds.
        while _ask(sessions["C"], "STREAM.INFO.C", {})["state"]["messages"] < 2 * _COUNT:
            assert time.monotonic() < deadline
            time.sleep(0.05)


@pytest.mark.req("PRO-ACC-002")
def test_repeated_import_from_one_account_is_refused(kind: type[RealServer | FollowingServer]) -> None:
    """The server does not start, and names the subject."""
    refusal = r'Duplicate service import subject "\$JS.FC.>", previously used in import for account "A"'
    with pytest.raises(ServerNotReadyError, match=refusal), kind(config=_configure("A", "B", "A")):
        pass
