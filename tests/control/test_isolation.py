"""Nothing that one connection or one test server does ends the process of the other test servers."""

import json
import sys
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from typing import Final
from urllib.parse import urlsplit

import pytest

from refjs.control import ControlError, connect
from refjs.testing import RefjsServer
from refjs.testing.peer import ServerProcess
from tests.control.helpers import PATIENCE
from tests.support.waiting import until

_WITH_BUGS: Final = """
import asyncio, sys
from refjs.cli.main import main
from refjs.control.member import Member

def fail(*_):
    raise AssertionError("planted bug")

def page(member, name, *rest, original=Member.page):
    if name == "in-page":
        fail()
    elif name == "in-callback":
        asyncio.get_running_loop().call_soon(fail)
    elif name == "in-core":
        member.step = fail
        member.sandbox.run_pending_work()
    return original(member, name, *rest)

Member.page = page
sys.exit(main(["serve", *sys.argv[1:]]))
"""


class _BuggyServer(ServerProcess):
    """A server in which a request for certain monitoring pages triggers a bug."""

    def program(self) -> list[str]:
        return [sys.executable, "-c", _WITH_BUGS]

    def environment(self) -> dict[str, str]:
        with closing(RefjsServer()) as usual:
            return usual.environment()


def _open_page_connection(url: str) -> closing[HTTPConnection]:
    return closing(HTTPConnection("127.0.0.1", urlsplit(url).port, timeout=PATIENCE))


def _post(connection: HTTPConnection, operation: str) -> int:
    connection.request("POST", f"/refjs/api/{operation}", json.dumps({}), {"Content-Type": "application/json"})
    response = connection.getresponse()
    response.read()
    return response.status


@pytest.fixture(name="process", scope="module")
def _process() -> Iterator[RefjsServer]:
    with RefjsServer("--testing") as process:
        yield process


@pytest.mark.parametrize("ending", ["delete", "expire"])
def test_test_server_ends_alone_while_its_own_page_is_open(process: RefjsServer, ending: str) -> None:
    """The page holds idle connections to the monitoring port."""
    root = connect(process.url)
    created = root.create(idle_timeout="1h" if ending == "delete" else "300ms")
    with _open_page_connection(created.http_url) as idle, _open_page_connection(created.http_url) as busy:
        assert _post(idle, "status") == 200
        if ending == "delete":
            assert _post(busy, "delete") == 200
        assert idle.sock.recv(1) == b""
    until(lambda: len(root.servers()["servers"]) == 1, "the test server has ended")
    assert process.running
    assert "[ERR]" not in process.log


@pytest.mark.long
def test_bug_in_a_page_a_callback_or_the_first_test_server_leaves_the_others_running() -> None:
    """The log has each error, and the first test server still hands out new ones."""
    with _BuggyServer("--testing") as process:
        root = connect(process.monitor_url)
        other = root.create()
        for count, page in enumerate(("in-page", "in-callback", "in-core"), 1):
            with _open_page_connection(process.monitor_url) as connection:
                connection.request("GET", f"/{page}")
                until(lambda count=count: _count_bugs(process) >= count, "the bug is logged")  # type: ignore[misc]
        with pytest.raises(ControlError, match="stopped after an internal error"):
            root.status()
        assert other.advance("1h")
        assert root.create().advance("1h")


def _count_bugs(process: ServerProcess) -> int:
    return process.log.count("AssertionError: planted bug") + process.log.count("AssertionError('planted bug')")
