"""Serves the read-only web page of ``refjs explain --web`` on the loopback interface.

HTTP runs in a background thread. The examination blocks the main thread, where Ctrl-C can interrupt it.
"""

import asyncio
import hmac
import secrets
import socket
import sys
import threading
from concurrent.futures import Future
from dataclasses import asdict
from functools import partial
from http import HTTPStatus
from queue import Empty, SimpleQueue
from typing import Final, NoReturn, final
from urllib.parse import urlencode

from refjs.conform.connections.access import TargetError
from refjs.control.fields import ControlError, Json
from refjs.control.http import HttpApi
from refjs.control.operations import PAGE_PATH
from refjs.explain.live.fields import Fields
from refjs.explain.live.page_source import PageSource
from refjs.explain_rules.answer import Question
from refjs.server.listen import ListenError, StartError, bind, open_port
from refjs.server.monitor import Reply
from refjs.server.monitor_http import serve_connection

_HOST: Final = "127.0.0.1"
_BODY_MAX: Final = 1 << 16
_REDIRECT: Final = Reply(HTTPStatus.FOUND, "text/plain", b"", shared=False, location=PAGE_PATH)


def serve_page(source: PageSource, port: int, question: Question) -> NoReturn:
    """Print the page's address, which selects ``question``, and serve the page until the process is interrupted."""
    try:
        listener = open_port(bind(_HOST, port))
    except (ListenError, StartError) as error:
        raise TargetError(f"The page cannot be served: {error}. Pass another port to --web.") from None
    api = _ReadOnlyApi()
    threading.Thread(target=lambda: asyncio.run(_serve_http(api, listener)), daemon=True).start()
    selection = {name: value for name, value in asdict(question).items() if value}
    fragment = urlencode({"token": api.token, **selection}, errors="replace")
    sys.stdout.write(f"Web page on http://{_HOST}:{listener.getsockname()[1]}{PAGE_PATH}#{fragment}\n")
    sys.stdout.flush()
    sys.stderr.write("Press Ctrl-C to stop.\n")
    while True:
        source.answer_pings()
        try:
            name, request, reply = api.requests.get(timeout=1)
        except Empty:
            continue
        reply.set_result(_answer_request(source, name, request))


def _answer_request(source: PageSource, name: str, request: Json) -> Json:
    try:
        return source.answer(name, request)
    except ControlError as error:
        return error.reply()
    except Exception as error:  # noqa: BLE001 - a bug in one view must not stop the page
        # The error's text is left out, because it could quote a payload.
        return ControlError(f"This view failed with an internal error ({type(error).__name__}).", 500).reply()


async def _serve_http(api: _ReadOnlyApi, listener: socket.socket) -> None:
    mount = HttpApi(api, "", is_local_only=True, body_max=_BODY_MAX)
    server = await asyncio.start_server(
        partial(serve_connection, lambda _target, _host: _REDIRECT, mount=mount), sock=listener
    )
    await server.serve_forever()


@final
class _ReadOnlyApi:
    """Passes requests to the main thread. The token keeps the machine's other users from using the login."""

    has_token = True

    def __init__(self) -> None:
        self.token = secrets.token_urlsafe(24)
        self.requests = SimpleQueue[tuple[str, Json, Future[Json]]]()

    def check_auth_token(self, header: bytes) -> None:
        if not hmac.compare_digest(header, f"Bearer {self.token}".encode()):
            raise ControlError("The token is missing or wrong. Open the address that refjs explain printed.", 401)

    async def handle_control_request(self, _receiver: str, name: str, body: bytes) -> Json:
        if name == "status":
            return {"read_only": True}
        if name not in ("overview", "explain"):
            return ControlError("This page is read-only. It offers status, overview and explain.", 404).reply()
        reply = Future[Json]()
        self.requests.put((name, Fields.from_json(body).raw, reply))
        return await asyncio.wrap_future(reply)
