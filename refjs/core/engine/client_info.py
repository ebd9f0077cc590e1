"""The client details that appear in system events and advisories (EVT-GEN-006)."""

from typing import Final

from refjs.core.account.connection_kind import ConnectionKind, TlsState
from refjs.core.engine.connection import Connection
from refjs.core.types.json_members import Members, json_array
from refjs.core.wire.connect import ConnectOptions

_SEED_LENGTH: Final = 58
_TYPES: Final = {ConnectionKind.CLIENT: "nats", ConnectionKind.WEBSOCKET: "websocket"}


def client_type(kind: ConnectionKind) -> str:
    """Return the name of a client's protocol, or an empty string if the connection is not a client."""
    return _TYPES.get(kind, "")


def redacted_login_user(connection: Connection) -> str:
    """Return the user that logged in or tried to log in. An authentication token is redacted."""
    options = connection.options
    admitted = "" if connection.admitted is None else connection.admitted.user
    return redact_user_name(admitted or options.user or options.nkey or options.auth_token, options)


def redact_user_name(name: str, options: ConnectOptions) -> str:
    """Return ``name``, unless it is a secret.

    A leaf node sends its token as the user name too, and a client may send its seed instead of its public key.
    """
    is_seed = len(name) == _SEED_LENGTH and name.startswith("SU") and name.isalnum() and name.isupper()
    return "[REDACTED]" if is_seed or (name != "" and name == options.auth_token) else name


def jwt_and_issuer(connection: Connection) -> tuple[str, str]:
    """Return the connection's user JWT and the JWT's issuer key, or two empty strings if it has no JWT.

    A bearer JWT is not shown, because anyone who reads it could log in. Nor is the JWT that an auth callout returned.
    Outside operator mode, the account stands in for its issuer.
    """
    admitted = connection.admitted
    if admitted is None or admitted.claims is None:
        return "", ""
    if admitted.by_callout:
        return "", admitted.claims.claims.issuer if connection.account.config.token else admitted.account
    return "" if admitted.is_bearer else connection.options.jwt, admitted.claims.claims.issuer


def jwt_tags_of(connection: Connection) -> list[str]:
    """Return the tags in the connection's user JWT."""
    admitted = connection.admitted
    return [] if admitted is None or admitted.claims is None else list(admitted.claims.claims.tags)


def certificates_json(tls: TlsState) -> str:
    """Return the peer's TLS certificate details as JSON, or an empty string if the peer sent no certificate."""
    if not tls.certificates:
        return ""
    members = Members()
    members.text("subject", tls.subject)
    from hashlib import sha256  # noqa: PLC0415 - loads OpenSSL, which a server without TLS does not need

    members.text("spki_sha256", tls.key_pin)
    members.text("cert_sha256", sha256(tls.certificates[0]).hexdigest())
    return json_array([members.to_json()])


def client_json(connection: Connection, *, rtt: bool = True) -> str:
    """Return a client's details as a JSON object, in the format of system events."""
    members = Members()
    members.add_timestamp("start", connection.started)
    members.text("host", connection.host)
    members.number("id", connection.id)
    members.text("acc", connection.account.name)
    members.add_string_if_set("user", redacted_login_user(connection))
    members.add_string_if_set("name", connection.options.name)
    members.add_string_if_set("lang", connection.options.lang)
    members.add_string_if_set("ver", connection.options.version)
    members.add_int_if_nonzero("rtt", connection.rtt if rtt else 0)
    if connection.stopped:
        members.add_timestamp("stop", connection.stopped)
    jwt, issuer_key = jwt_and_issuer(connection)
    members.add_string_if_set("jwt", jwt)
    members.add_string_if_set("issuer_key", issuer_key)
    members.text("name_tag", connection.account.tag)
    members.add_strings_if_set("tags", jwt_tags_of(connection))
    members.text("kind", "Client" if client_type(connection.kind) else "Leafnode")
    members.add_string_if_set("client_type", client_type(connection.kind))
    return members.to_json()
