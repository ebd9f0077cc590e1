"""The data behind the web page, and the limits that make ``refjs explain --web`` safe on a production server."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from unittest.mock import Mock, patch
from urllib.parse import urlsplit

import pytest

from refjs.control import Control, ControlError, LocalHub
from refjs.core.types.units import MINUTE
from refjs.explain.live.monitoring import Monitoring
from refjs.explain.live.page_source import PageSource
from refjs.explain.live.reader import Reader, Settings
from refjs.explain.live.target import Target, connect
from tests.support.web_page import fill_bucket, serve_page

TEA = {"stream": "KV_prices", "key": "tea", "seq": 2}


@pytest.fixture
def server() -> Iterator[Control]:
    with LocalHub() as control:
        asyncio.run(fill_bucket(control.url))
        yield control


def open_source(server: Control, clock: Mock, *, shows_payloads: bool = False) -> closing[PageSource]:
    @contextmanager
    def open_sources() -> Iterator[Monitoring]:
        with connect(Target(server.url, Settings(rate=10_000, timeout=MINUTE))) as reader:
            yield Monitoring(reader)

    return closing(PageSource(open_sources, shows_payloads=shows_payloads, clock=clock))


def test_selected_key_lists_its_revisions_with_headers(server: Control) -> None:
    """A test server hides nothing, and the search narrows the keys."""
    found = server.call("overview", **TEA, find_item="TE")
    assert [each["payload"] for each in found["messages"]] == ["costly", "cheap"]
    assert [each["key"] for each in found["selected"]["keys"]] == ["tea"]
    assert ["X-Api-Key", "hunter2"] in found["selected"]["message"]["headers"]


@pytest.mark.parametrize("shows_payloads", [False, True])
def test_other_server_shows_payloads_on_request_and_secrets_never(server: Control, *, shows_payloads: bool) -> None:
    """A secret is recognized by the header's name or by its value."""
    with open_source(server, Mock(return_value=0), shows_payloads=shows_payloads) as source:
        shown = json.dumps([source.answer(name, TEA) for name in ("overview", "explain")])
    assert ("t-1" in shown, "hunter2" in shown, "costly" in shown) == (True, False, shows_payloads)


def test_costly_examination_is_reused_for_longer(server: Control) -> None:
    """After an examination that took 10 s, polling sends no request until 50 s have passed."""
    with open_source(server, Mock(side_effect=[0, 10, 49, 49, 50, 50])) as source:
        assert source.answer("overview", {})["interval"] == 50
        with patch.object(Reader, "request", autospec=True, side_effect=Reader.request) as request:
            source.answer("overview", {})
            assert not request.called
            source.answer("overview", {})
            assert request.called


def test_lost_connection_is_reported_and_opened_again_after_a_pause(server: Control) -> None:
    """Polling does not cause an attempt to connect each time."""
    clock = Mock(return_value=0)
    with open_source(server, clock) as source:
        server.kill()
        server.heal()
        for _ in range(2):
            with pytest.raises(ControlError, match="is lost"):
                source.answer("overview", {})
        clock.return_value = 5
        assert source.answer("overview", {})["stream_count"] == 1


def test_request_without_token_or_from_elsewhere_or_for_a_change_is_refused(server: Control) -> None:
    """Unlike a test server with a token, the page also insists on a loopback name in ``Host``."""
    with serve_page(server.url) as address:
        url = urlsplit(address)
        usual = {"Content-Type": "application/json", "Authorization": url.fragment.replace("token=", "Bearer ")}

        def post(operation: str, body: str = "{}", **headers: str) -> int:
            with closing(HTTPConnection(url.netloc, timeout=60)) as http:
                http.request("POST", f"/refjs/api/{operation}", body, usual | headers)
                with http.getresponse() as response:
                    return response.status

        assert (url.hostname, post("overview")) == ("127.0.0.1", 200)
        assert post("overview", Authorization="") == 401
        assert post("overview", Host="other.test") == post("overview", Origin="http://other.test") == 403
        assert post("overview", '{"seq": "x"}') == 400
        assert post("reset") == 404
