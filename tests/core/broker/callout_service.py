"""An auth callout service, and the responses that it signs."""

import json
from typing import Any

from refjs.core.account.claims.jwt import decode_base64url
from refjs.server.identity import ServerKeys
from refjs.testing.identities import Key, account_key, token
from refjs.testing.virtual import VirtualClient, VirtualServer

Body = dict[str, Any]

ISSUER = account_key()
PLAIN: Body = {"pub": {}, "sub": {}, "subs": -1, "data": -1, "payload": -1}


class Service:
    """An auth callout service, with which a test reads requests and publishes responses."""

    def __init__(self, server: VirtualServer, client: VirtualClient, keys: ServerKeys | None = None) -> None:
        self.server = server
        self.client = client
        self.keys = keys
        client.send(b"SUB $SYS.REQ.USER.AUTH 1\r\n")
        client.receive()

    def take(self) -> tuple[bytes, Body]:
        """Return the reply subject and the claims of the request that has arrived."""
        head, _, rest = self.client.receive().partition(b"\r\n")
        words = head.split()
        body = rest[: int(words[-1])]
        if self.keys is not None:
            header, body = body[: int(words[-2])], body[int(words[-2]) :]
            xkey = header.partition(b"Nats-Server-Xkey: ")[2].partition(b"\r\n")[0].decode()
            opened = self.keys.decrypt_from_xkey(body, xkey)
            assert opened is not None
            body = opened
        claims: Body = json.loads(decode_base64url(body.decode().split(".")[1]))
        return words[3], claims

    def answer(self, reply: bytes, body: bytes) -> None:
        """Answer a request."""
        self.client.send(b"PUB %b %d\r\n%b\r\n" % (reply, len(body), body))


def request_body(request: Body) -> Body:
    """Return the ``nats`` object of a request's claims."""
    body = request["nats"]
    assert isinstance(body, dict)
    return body


def response(request: Body, signer: Key = ISSUER, *, sub: str = "", aud: str = "", **body: str) -> bytes:
    """Return a response to the request. ``sub`` and ``aud`` override the correct values."""
    about = request_body(request)
    claims = {"aud": aud or about["server_id"]["id"]}
    return token("authorization_response", sub or about["user_nkey"], signer, {"claims": claims, **body}).encode()


def user_of(
    request: Body, signer: Key = ISSUER, *, account: str = "APP", sub: str = "", exp: int = 0, **body: object
) -> str:
    """Return the token of the user that a request asks about."""
    claims = {"aud": account, "exp": exp}
    subject = sub or request_body(request)["user_nkey"]
    return token("user", subject, signer, {"name": "ann", "claims": claims, **PLAIN, **body})
