"""Parsing of the JSON options in a client's CONNECT (PRO-INF, PRO-CON).

The CONNECT options are parsed in the same way as in nats-server [observed 2.15.1]. JSON keys are case-insensitive, and
if a key is repeated, its last value is used. A ``null`` value leaves an option unchanged. Unknown keys are ignored, but
a value of the wrong type for a known key is an error. Bytes that are not valid UTF-8 become replacement characters.
"""

import json
from typing import Final, final

from refjs.core.wire.record import Record, reject_non_finite

type _Json = "dict[str, object]"

_INT64: Final = 1 << 63


@final
class ConnectOptions:
    """A client's CONNECT options.

    A connection uses the default options until the client sends CONNECT (PRO-CON-002, PRO-CON-003).
    """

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
    """Parse CONNECT options, keeping the value from ``previous`` for each option that is omitted.

    Return None if ``text`` is not a JSON object or a field has the wrong type (PRO-CON-005). If the CONNECT options are
    invalid, the server closes the connection without an error message. A repeated CONNECT changes only the options that
    it includes (PRO-CON-009).
    """
    given = _parse_object_lowercase_keys(text)
    if given is None:
        return None
    reader = Record(given)
    old = previous if previous is not None else ConnectOptions()
    new = ConnectOptions()
    new.verbose = reader.get_bool("verbose", default=old.verbose)
    new.pedantic = reader.get_bool("pedantic", default=old.pedantic)
    new.echo = reader.get_bool("echo", default=old.echo)
    new.headers = reader.get_bool("headers", default=old.headers)
    new.no_responders = reader.get_bool("no_responders", default=old.no_responders)
    new.tls_required = reader.get_bool("tls_required", default=old.tls_required)
    new.protocol = reader.get_int("protocol", old.protocol)
    new.name = reader.get_string("name", old.name)
    new.lang = reader.get_string("lang", old.lang)
    new.version = reader.get_string("version", old.version)
    new.user = reader.get_string("user", old.user)
    new.password = reader.get_string("pass", old.password)
    new.auth_token = reader.get_string("auth_token", old.auth_token)
    new.jwt = reader.get_string("jwt", old.jwt)
    new.nkey = reader.get_string("nkey", old.nkey)
    new.sig = reader.get_string("sig", old.sig)
    new.account = reader.get_string("account", old.account)
    new.new_account = reader.get_bool("new_account", default=old.new_account)
    reader.get_string("proxy_sig", "")
    reader.get_string("remote_account", "")
    return None if reader.failed or not -_INT64 <= new.protocol < _INT64 else new


def is_json_object(text: bytes) -> bool:
    """Return whether ``text`` is a JSON object or ``null``, which counts as an empty object."""
    return _parse_object_lowercase_keys(text) is not None


def _parse_object_lowercase_keys(text: bytes) -> _Json | None:
    """Parse a JSON object and lowercase its keys. Return None if ``text`` is not a JSON object."""
    try:
        value: object = _DECODER.decode(text.decode("utf-8", "replace"))
    except ValueError, RecursionError:
        return None
    if value is None:
        return {}
    return value if isinstance(value, dict) else None


def _merge_keys_case_insensitively(pairs: list[tuple[str, object]]) -> _Json:
    """Convert ``pairs`` to a dict in which a ``null`` does not overwrite an earlier value for the same key."""
    members: _Json = {}
    for key, value in pairs:
        folded = key.lower()
        if value is not None or folded not in members:
            members[folded] = value
    return members


_DECODER: Final = json.JSONDecoder(parse_constant=reject_non_finite, object_pairs_hook=_merge_keys_case_insensitively)
"""A shared JSON decoder, because creating a decoder takes longer than parsing a typical CONNECT."""
