"""The clients that a layout needs for itself: an auth callout service, and a client that uploads account JWTs."""

import contextlib
import json
import socket
import threading
from collections.abc import Iterable
from typing import Final, final

from refjs.core.account.claims.jwt import decode_base64url
from refjs.core.account.claims.nkey import Role
from refjs.core.account.config import CALLOUT_REQUESTS, SecurityConfig
from refjs.testing.identities import token
from tests.differential.layouts.claims import find_user, key, user_claims
from tests.differential.layouts.relay import HOST

CALLOUT: Final = "CALLOUT"
"""The account, user name and password of the callout service."""
ISSUER: Final = key(Role.ACCOUNT, CALLOUT)
_TIMEOUT_SECONDS: Final = 30.0


@final
class _Subscriber:
    def __init__(self, port: int, login: dict[str, str], subject: str) -> None:
        self.socket = socket.create_connection((HOST, port), timeout=_TIMEOUT_SECONDS)
        self._lines = self.socket.makefile("rb")
        self.socket.sendall(
            f"CONNECT {json.dumps({'verbose': False, **login})}\r\nSUB {subject} 1\r\nPING\r\n".encode()
        )
        while (line := self._lines.readline()) != b"PONG\r\n":
            assert line.startswith((b"INFO", b"PING")), line

    def publish(self, subject: str, reply: str, body: str) -> None:
        self.socket.sendall(f"PUB {subject} {reply} {len(body)}\r\n{body}\r\n".encode())

    def receive(self) -> tuple[str, str]:
        """Return the reply subject and the body of the next message."""
        while words := self._lines.readline().decode().split():
            if words[0] == "MSG":
                return words[-2], self._lines.read(int(words[-1]) + 2)[:-2].decode()
            if words[0] == "PING":
                self.socket.sendall(b"PONG\r\n")
        raise ConnectionResetError

    def close(self) -> None:
        self._lines.close()
        self.socket.close()


def upload(port: int, system_user: str, tokens: Iterable[str]) -> None:
    """Send account JWTs to the resolver of one server, as ``nsc push`` does."""
    with contextlib.closing(_Subscriber(port, {"jwt": system_user}, "uploaded")) as client:
        for text in tokens:
            client.publish("$SYS.REQ.CLAIMS.UPDATE", "uploaded", text)
            client.receive()


@final
class CalloutService:
    """Admits the users of ``security`` to their accounts. It is connected to one server, until that server stops."""

    def __init__(self, port: int, security: SecurityConfig) -> None:
        self._security = security
        self._client = _Subscriber(port, {"user": CALLOUT, "pass": CALLOUT, "name": CALLOUT}, CALLOUT_REQUESTS)
        self._client.socket.settimeout(None)
        threading.Thread(target=self._run, name="callout", daemon=True).start()

    def _run(self) -> None:
        with contextlib.suppress(OSError), contextlib.closing(self._client):
            while True:
                reply, request = self._client.receive()
                self._client.publish(reply, "", self._answer(request))

    def _answer(self, request: str) -> str:
        about = json.loads(decode_base64url(request.split(".")[1]))["nats"]
        login = about["connect_opts"]
        found = find_user(self._security, login.get("user", ""), login.get("pass", ""))
        body: dict[str, object] = {"claims": {"aud": about["server_id"]["id"]}}
        if found is None:
            body["error"] = "unknown user"
        else:
            body["jwt"] = token(
                "user", about["user_nkey"], ISSUER, {**user_claims(found[1]), "claims": {"aud": found[0]}}
            )
        return token("authorization_response", about["user_nkey"], ISSUER, body)
