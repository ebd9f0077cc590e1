"""The two JSON records of the handshake: CONNECT from the client, INFO from the server (PRO-INF, PRO-CON).

JSON is read as nats-server reads it [observed 2.15.1]: keys in any case, the last of equal keys wins, ``null`` leaves
a value as it was, unknown keys are ignored whatever they hold, a known key of the wrong type is an error, bytes that
are not UTF-8 are replaced.
"""

from __future__ import annotations

import json
from typing import Final, TypeAlias, final

from refjs.wire.record import Record, refuse_constant

_Json: TypeAlias = "dict[str, object]"

_INT64: Final = 1 << 63


@final
class ConnectOptions:
    """What a client asked for; the defaults are those of an absent CONNECT (PRO-CON-002, PRO-CON-003)."""

    __slots__ = (
        "account",
        "auth_token",
        "echo",
        "headers",
        "jwt",
        "lang",
        "name",
        "new_account",
        "nkey",
        "no_responders",
        "password",
        "pedantic",
        "protocol",
        "sig",
        "tls_required",
        "user",
        "verbose",
        "version",
    )

    def __init__(self) -> None:
        self.verbose = True
        self.pedantic = True
        self.echo = True
        self.headers = False
        self.no_responders = False
        self.tls_required = False
        self.protocol = 0
        self.name = ""
        self.lang = ""
        self.version = ""
        self.user = ""
        self.password = ""
        self.auth_token = ""
        self.jwt = ""
        self.nkey = ""
        self.sig = ""
        self.account = ""
        self.new_account = False


def parse_connect(text: bytes, previous: ConnectOptions | None = None) -> ConnectOptions | None:
    """Return the options ``text`` asks for over ``previous`` ones; None closes the connection silently.

    None means that ``text`` is not JSON, not an object, or holds a wrong type (PRO-CON-005).  A later CONNECT changes
    only what it names (PRO-CON-009).
    """
    given = _read_object(text)
    if given is None:
        return None
    reader = Record(given)
    old = previous if previous is not None else ConnectOptions()
    new = ConnectOptions()
    new.verbose = reader.flag("verbose", default=old.verbose)
    new.pedantic = reader.flag("pedantic", default=old.pedantic)
    new.echo = reader.flag("echo", default=old.echo)
    new.headers = reader.flag("headers", default=old.headers)
    new.no_responders = reader.flag("no_responders", default=old.no_responders)
    new.tls_required = reader.flag("tls_required", default=old.tls_required)
    new.protocol = reader.number("protocol", old.protocol)
    new.name = reader.text("name", old.name)
    new.lang = reader.text("lang", old.lang)
    new.version = reader.text("version", old.version)
    new.user = reader.text("user", old.user)
    new.password = reader.text("pass", old.password)
    new.auth_token = reader.text("auth_token", old.auth_token)
    new.jwt = reader.text("jwt", old.jwt)
    new.nkey = reader.text("nkey", old.nkey)
    new.sig = reader.text("sig", old.sig)
    new.account = reader.text("account", old.account)
    new.new_account = reader.flag("new_account", default=old.new_account)
    reader.text("proxy_sig", "")
    reader.text("remote_account", "")
    return None if reader.failed or not -_INT64 <= new.protocol < _INT64 else new


def is_json_object(text: bytes) -> bool:
    """Tell whether ``text`` is a JSON object, or ``null``, which counts as an empty one."""
    return _read_object(text) is not None


def _read_object(text: bytes) -> _Json | None:
    """Return the object with its keys in lower case, None where ``text`` is not one."""
    try:
        value: object = _DECODER.decode(text.decode("utf-8", "replace"))
    except (ValueError, RecursionError):
        return None
    if value is None:
        return {}
    return value if isinstance(value, dict) else None


def _members(pairs: list[tuple[str, object]]) -> _Json:
    """Return ``pairs`` as a dict; a ``null`` does not overwrite an earlier value of the same key."""
    members: _Json = {}
    for key, value in pairs:
        folded = key.lower()
        if value is not None or folded not in members:
            members[folded] = value
    return members


_DECODER: Final = json.JSONDecoder(parse_constant=refuse_constant, object_pairs_hook=_members)
"""One for all: making one takes longer than most texts do."""
