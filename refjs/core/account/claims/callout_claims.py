"""The request and response JWTs of an auth callout (PRO-AUT-006)."""

import base64
import hashlib
from typing import Final, final

from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.jwt import Claims, Sign, Verify, decode_jwt, encode_jwt, issuer_role
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.connection_kind import TlsState
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.json_members import Members, json_array
from refjs.core.types.json_text import encode_string_array
from refjs.core.types.quoting import go_quote

AUDIENCE: Final = "nats-authorization-request"
_PEM_LINE: Final = 64


@final
@dataclass(frozen=True, slots=True)
class Request:
    """An auth callout request.

    ``account`` is the public key of the auth service's account. ``user_nkey`` identifies the connecting user.
    """

    server_name: str
    server_host: str
    server_id: str
    release: str
    cluster: str
    xkey: str
    """The server's public encryption key, or an empty string if the response cannot be encrypted."""
    account: str
    user_nkey: str
    issued_at: int
    """The time at which the auth callout request was issued, in seconds since the Unix epoch, like ``expires``."""
    expires: int
    client: str
    """The details of the connecting client, as JSON.

    ``options`` holds the client's CONNECT options, and ``tls`` describes the client's TLS session, if any.
    """
    options: str
    tls: str
    tags: tuple[str, ...] = ()

    def to_signed_jwt(self, sign: Sign) -> str:
        """Return the request as a JWT signed by the server."""
        payload = self._encode_jwt_payload("")
        digest = base64.b32encode(hashlib.sha256(payload.encode()).digest()).decode().rstrip("=")
        return encode_jwt(self._encode_jwt_payload(digest).encode(), sign)

    def _encode_jwt_payload(self, token_id: str) -> str:
        server = Members()
        server.text("name", self.server_name)
        server.text("host", self.server_host)
        server.text("id", self.server_id)
        server.add_string_if_set("version", self.release)
        server.add_string_if_set("cluster", self.cluster)
        server.add_strings_if_set("tags", list(self.tags))
        server.add_string_if_set("xkey", self.xkey)
        body = Members()
        body.add_raw_json("server_id", server.to_json())
        body.text("user_nkey", self.user_nkey)
        body.add_raw_json("client_info", self.client)
        body.add_raw_json("connect_opts", self.options)
        body.add_raw_json_if_set("client_tls", self.tls)
        body.text("type", "authorization_request")
        body.number("version", 2)
        claims = Members()
        claims.text("aud", AUDIENCE)
        claims.number("exp", self.expires)
        claims.add_string_if_set("jti", token_id)
        claims.number("iat", self.issued_at)
        claims.text("iss", self.server_id)
        claims.text("sub", self.account)
        claims.add_raw_json("nats", body.to_json())
        return claims.to_json()


def tls_session_json(tls: TlsState) -> str:
    """Return the JSON description of a TLS session, including any verified certificate chain in PEM format."""
    session = Members()
    session.add_string_if_set("version", tls.version)
    session.add_string_if_set("cipher", tls.cipher)
    if tls.certificates:
        session.add_raw_json(
            "verified_chains", json_array([encode_string_array([_format_pem(each) for each in tls.certificates])])
        )
    return session.to_json()


def _format_pem(certificate: bytes) -> str:
    text = base64.b64encode(certificate).decode()
    lines = [text[start : start + _PEM_LINE] for start in range(0, len(text), _PEM_LINE)]
    return "\n".join(["-----BEGIN CERTIFICATE-----", *lines, "-----END CERTIFICATE-----", ""])


@final
@dataclass(frozen=True, slots=True)
class Response:
    """The auth service's decision, which holds either a user JWT in ``token`` or a rejection in ``error``."""

    claims: Claims
    token: str
    error: str
    issuer_account: str


def read_callout_response(token: str, verify: Verify, *, is_strict: bool = False) -> Response:
    """Parse the auth service's response.

    If the response is invalid, raise ``ClaimsError`` with the message that nats-server would log. ``is_strict``
    selects the messages of 2.15.4.
    """
    try:
        claims = decode_jwt(token, verify)
    except ClaimsError as error:
        text = str(error)
        raise ClaimsError(text[:1].upper() + text[1:]) from error
    if claims.kind != "authorization_response" or issuer_role(claims) is not Role.ACCOUNT:
        raise ClaimsError("Not an authorization response claim")
    body = claims.body
    response = Response(claims, body.get_string("jwt"), body.get_string("error"), body.get_string("issuer_account"))
    fault = _find_response_error(response, is_strict=is_strict)
    if fault:
        raise ClaimsError(f"Authorization response had validation errors: {fault}")
    return response


def _find_response_error(response: Response, *, is_strict: bool) -> str:
    if not is_public_key(response.claims.subject, Role.USER):
        return "Subject must be a user public key"
    if not is_public_key(response.claims.audience, Role.SERVER):
        named = f"Audience {go_quote(response.claims.audience)} must be a server ID"
        return named if is_strict else "Audience must be a server public key"
    if not response.error and not response.token:
        return "Error or Jwt is required"
    return "Only Error or Jwt can be set" if response.error and response.token else ""
