"""Sends control requests to another process, over NATS or HTTP. This module needs only the standard library."""

import json
import re
import socket
import threading
from concurrent.futures import Future
from http.client import HTTPConnection, HTTPException
from typing import Final, final
from urllib.parse import unquote, urlsplit

from refjs.control.fields import DURATION, ControlError, Json
from refjs.control.operations import API_PATH, SUBJECT_PREFIX
from refjs.core.types.units import SECOND
from refjs.core.wire import client, headers

_CONNECT_SECONDS: Final = 5.0
_REPLY_SECONDS: Final = 60.0
_WAIT_MAX: Final = 86_400.0
_NATS_PORT: Final = 4222
_INBOX: Final = b"_INBOX.refjs-ctl"
_NOT_TESTING: Final = "has no control API; start it with refjs serve --testing"


@final
class Remote:
    """A ``refjs serve --testing`` at a ``nats://`` or ``http://`` URL. Each request uses a new connection."""

    def __init__(self, url: str, token: str = "") -> None:
        try:
            self._url = urlsplit(url if "://" in url else f"nats://{url}")
            self._port = self._url.port or (_NATS_PORT if self._url.scheme == "nats" else 80)
            self._host = (self._url.hostname or "").encode("idna").decode()
        except ValueError:
            self._host = ""
        if not re.fullmatch("[!-~]+", self._host) or self._url.scheme not in ("nats", "http"):
            raise ControlError("the URL must have the form nats://HOST:PORT or http://HOST:PORT")
        if not re.fullmatch("[!-~]*", token):
            raise ControlError("the token must consist of printable ASCII characters without spaces")
        self._token = token
        self._name = f"{self._url.scheme}://{self._url.netloc.rpartition('@')[2]}"
        """The URL without credentials, for error messages."""

    def http_endpoint_from_status(self, status: Json) -> Remote:
        """Return the same server's HTTP endpoint, given its reply to ``status``."""
        if self._url.scheme == "http":
            return self
        host = f"[{self._host}]" if ":" in self._host else self._host
        return Remote(f"http://{host}:{urlsplit(status['http_url']).port}", self._token)

    def send(self, name: str, request: Json) -> Future[Json]:
        """Start a request in a new thread, and return the future of its reply."""
        future: Future[Json] = Future()

        def work() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(self.send_control_request(name, request))
                except Exception as error:  # noqa: BLE001 - the caller receives the exception
                    future.set_exception(error)

        threading.Thread(target=work, daemon=True).start()
        return future

    def send_control_request(self, name: str, request: Json) -> Json:
        """Send a request and return the reply. Raise ``ControlError`` if no reply arrives."""
        body = json.dumps(request, default=repr).encode()
        seconds = min(_REPLY_SECONDS + (DURATION.parse(request.get("timeout")) or 0) / SECOND, _WAIT_MAX)
        try:
            with socket.create_connection((self._host, self._port), _CONNECT_SECONDS) as link:
                link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                ask = self._request_over_http if self._url.scheme == "http" else self._request_over_nats
                reply = json.loads(ask(link, name, body, seconds))
        except TimeoutError, ConnectionResetError, EOFError:
            why = "if a fault has stopped it, use its http:// URL"
            raise ControlError(f"the server at {self._name} does not answer; {why}", 503) from None
        except OSError as error:
            why = (error.strerror or str(error)).lower()
            raise ControlError(f"cannot reach {self._name} ({why}); start refjs serve --testing", 503) from None
        except HTTPException, ValueError:
            reply = None
        if not isinstance(reply, dict) or not ("now" in reply or isinstance(reply.get("error"), dict)):
            raise ControlError(f"the server at {self._name} {_NOT_TESTING}", 503)
        return reply

    def _request_over_http(self, link: socket.socket, name: str, body: bytes, seconds: float) -> bytes:
        link.settimeout(seconds)
        connection = HTTPConnection(self._host, self._port)
        connection.sock = link
        sent = {"Content-Type": "application/json"} | (
            {"Authorization": f"Bearer {self._token}"} if self._token else {}
        )
        connection.request("POST", API_PATH + name, body, sent)
        with connection.getresponse() as response:
            return response.read()

    def _request_over_nats(self, link: socket.socket, name: str, body: bytes, seconds: float) -> bytes:
        parser, is_greeted = client.ClientParser(), False
        while data := link.recv(1 << 20):
            for event in parser.feed(data):
                if isinstance(event, client.InfoReceived) and not is_greeted:
                    is_greeted = True
                    link.sendall(self._build_connect_command(json.loads(event.json)) + client.PING)
                elif isinstance(event, client.PongReceived):
                    block = headers.build(b"", [(b"Authorization", b"Bearer " + self._token.encode())])
                    subject = (SUBJECT_PREFIX + name).encode()
                    message = (
                        client.hpub(subject, block, body, _INBOX) if self._token else client.pub(subject, body, _INBOX)
                    )
                    link.settimeout(seconds)
                    link.sendall(client.sub(_INBOX, b"1") + message)
                elif isinstance(event, client.PingReceived):
                    link.sendall(client.PONG)
                elif isinstance(event, client.ErrReceived):
                    raise ControlError(f"the server at {self._name} refused the request: {event.text}", 403)
                elif isinstance(event, client.MsgReceived):
                    return event.payload
        raise EOFError

    def _build_connect_command(self, info: object) -> bytes:
        if isinstance(info, dict) and info.get("tls_required"):
            raise ControlError(f"the server at {self._name} requires TLS; use its http:// URL", 503)
        options: Json = {"name": "refjs ctl", "verbose": False, "headers": True, "no_responders": True}
        user, password = self._url.username, self._url.password
        if user is not None:
            options |= (
                {"auth_token": unquote(user)}
                if password is None
                else {"user": unquote(user), "pass": unquote(password)}
            )
        return client.connect(json.dumps(options).encode())
