"""The JSON records of the leaf node handshake: the accepting server's INFO and the connecting server's CONNECT.

The server that accepts a leaf node connection sends INFO twice (LEAF-CON-001, LEAF-CON-004). The first INFO starts the
leaf node handshake. The second INFO follows a successful CONNECT and contains the leaf node's account and permissions.
Fields that are empty, false or 0 are omitted from the JSON.
"""

import json
from typing import Final, final

from refjs.core.wire.record import Record, parse_json_object

PROTOCOL: Final = 3
UNCOMPRESSED: Final = "off"


@final
class SubjectList:
    """The subjects that may cross a link in one direction.

    If ``allow`` is None, all subjects are allowed. The deny list takes precedence over the allow list.
    """

    __slots__ = ("allow", "deny")

    def __init__(self, allow: list[str] | None, deny: list[str]) -> None:
        self.allow = allow
        self.deny = deny

    def encode(self) -> dict[str, object]:
        """Return the allow and deny lists as a JSON object, omitting empty lists."""
        lists: dict[str, object] = {}
        if self.allow:
            lists["allow"] = self.allow
        if self.deny:
            lists["deny"] = self.deny
        return lists


@final
class LeafInfo:
    """The INFO record of a leaf node handshake. An attribute's default value stands for a missing JSON field."""

    __slots__ = (
        "account",
        "account_is_system",
        "api_level",
        "auth_required",
        "client_id",
        "cluster",
        "compression",
        "domain",
        "exports",
        "git_commit",
        "go",
        "headers",
        "host",
        "imports",
        "is_leaf_port",
        "jetstream",
        "max_payload",
        "nonce",
        "port",
        "protocol",
        "server_id",
        "server_name",
        "tls_required",
        "tls_verify",
        "urls",
        "version",
        "ws_urls",
    )

    def __init__(self, server_id: str = "", server_name: str = "", version: str = "") -> None:
        self.server_id = server_id
        self.server_name = server_name
        self.version = version
        self.protocol = PROTOCOL
        self.git_commit = ""
        self.go = ""
        self.host = ""
        self.port = 0
        self.headers = True
        self.auth_required = True
        """Whether the leaf node must send CONNECT before any other operation.

        nats-server sets ``auth_required`` for leaf nodes even if no credentials are needed [observed 2.15.1].
        """
        self.tls_required = False
        self.tls_verify = False
        self.max_payload = 0
        self.jetstream = False
        self.client_id = 0
        self.nonce = ""
        self.cluster = ""
        self.domain = ""
        self.compression = ""
        self.account = ""
        """The leaf node's account on the accepting server, or an empty string until CONNECT has been accepted."""
        self.account_is_system = False
        self.api_level = 0
        self.imports: SubjectList | None = None
        """The subjects that the leaf node may receive."""
        self.exports: SubjectList | None = None
        """The subjects that the leaf node may publish to."""
        self.urls: list[str] = []
        self.ws_urls: list[str] = []
        """The addresses of the cluster's WebSocket listeners."""
        self.is_leaf_port = True
        """Whether the INFO came from a leaf node listener (LEAF-CON-006)."""

    def encode(self) -> bytes:
        """Return the INFO JSON, with its keys in nats-server's order [observed 2.15.1]."""
        keys: dict[str, object] = {
            "server_id": self.server_id,
            "server_name": self.server_name,
            "version": self.version,
            "proto": self.protocol,
            "git_commit": self.git_commit,
            "go": self.go,
            "host": self.host,
            "port": self.port,
            "headers": self.headers,
            "auth_required": self.auth_required,
            "tls_required": self.tls_required,
            "tls_verify": self.tls_verify,
            "max_payload": self.max_payload,
            "jetstream": self.jetstream,
            "ip": f"{self.host}:{self.port}",
            "client_id": self.client_id,
            "nonce": self.nonce,
            "cluster": self.cluster,
            "ws_connect_urls": self.ws_urls,
            "domain": self.domain,
            "compression": self.compression,
            "connect_info": self.account != "",
            "remote_account": self.account,
            "acc_is_sys": self.account_is_system,
            "api_lvl": self.api_level,
            "import": self.imports.encode() if self.imports is not None else None,
            "export": self.exports.encode() if self.exports is not None else None,
            "info_on_connect": True,
            "leafnode_urls": self.urls,
        }
        return _encode_json({key: value for key, value in keys.items() if value or isinstance(value, dict)})


def parse_info(text: bytes) -> LeafInfo | None:
    """Parse a leaf node INFO. Return None if the JSON is invalid or a field has the wrong type."""
    given = parse_json_object(text)
    if given is None:
        return None
    info = LeafInfo(given.get_string("server_id"), given.get_string("server_name"), given.get_string("version"))
    info.protocol = given.get_int("proto")
    info.host = given.get_string("host")
    info.port = given.get_int("port")
    info.headers = given.get_bool("headers")
    info.auth_required = given.get_bool("auth_required")
    info.tls_required = given.get_bool("tls_required")
    info.tls_verify = given.get_bool("tls_verify")
    info.max_payload = given.get_int("max_payload")
    info.jetstream = given.get_bool("jetstream")
    info.client_id = given.get_int("client_id")
    info.nonce = given.get_string("nonce")
    info.cluster = given.get_string("cluster")
    info.domain = given.get_string("domain")
    info.compression = given.get_string("compression")
    info.account = given.get_string("remote_account") if given.get_bool("connect_info") else ""
    info.account_is_system = given.get_bool("acc_is_sys")
    info.imports = _parse_allow_deny_lists(given.get_nested_record("import"))
    info.exports = _parse_allow_deny_lists(given.get_nested_record("export"))
    info.is_leaf_port = info.client_id != 0 and (given.get_bool("info_on_connect") or given.has_value("leafnode_urls"))
    info.urls, info.ws_urls = given.get_strings("leafnode_urls"), given.get_strings("ws_connect_urls")
    return None if given.failed else info


def _parse_allow_deny_lists(given: Record | None) -> SubjectList | None:
    if given is None:
        return None
    return SubjectList(given.get_strings("allow") if given.has_value("allow") else None, given.get_strings("deny"))


@final
class LeafConnect:
    """A leaf node's CONNECT record.

    The ``gateway`` and ``lang`` fields reveal a gateway or client that connected to the leaf node port by mistake.
    """

    __slots__ = (
        "cluster",
        "compression",
        "deny_imports",
        "domain",
        "gateway",
        "is_hub",
        "isolate",
        "jetstream",
        "jwt",
        "lang",
        "name",
        "nkey",
        "password",
        "protocol",
        "remote_account",
        "server_id",
        "signature",
        "token",
        "user",
        "version",
    )

    def __init__(self) -> None:
        self.version = ""
        self.server_id = ""
        self.name = ""
        self.cluster = ""
        self.domain = ""
        self.user = ""
        self.password = ""
        self.token = ""
        self.jwt = ""
        self.nkey = ""
        self.signature = ""
        self.is_hub = False
        """Whether the connecting server acts as the hub."""
        self.isolate = False
        """Whether the connecting server asks not to receive the interest of other leaf nodes."""
        self.jetstream = False
        self.deny_imports: list[str] = []
        """The subjects that the connecting server does not want to receive."""
        self.compression = UNCOMPRESSED
        self.remote_account = ""
        """The account on the connecting server."""
        self.protocol = PROTOCOL
        self.gateway = ""
        self.lang = ""

    def encode(self) -> bytes:
        """Return the CONNECT JSON, with its keys in nats-server's order [observed 2.15.1]."""
        keys: dict[str, object] = {
            "version": self.version,
            "nkey": self.nkey,
            "jwt": self.jwt,
            "sig": self.signature,
            "user": self.user,
            "pass": self.password,
            "auth_token": self.token,
            "server_id": self.server_id,
            "domain": self.domain,
            "name": self.name,
            "is_hub": self.is_hub,
            "cluster": self.cluster,
            "headers": True,
            "jetstream": self.jetstream,
            "deny_pub": self.deny_imports,
            "isolate": self.isolate,
            "compress_mode": self.compression,
            "remote_account": self.remote_account,
            "protocol": self.protocol,
        }
        return _encode_json({key: value for key, value in keys.items() if value})


def parse_leaf_connect(text: bytes) -> LeafConnect | None:
    """Parse a leaf node CONNECT. Return None if the JSON is invalid or a field has the wrong type."""
    given = parse_json_object(text)
    if given is None:
        return None
    record = LeafConnect()
    record.version = given.get_string("version")
    record.server_id = given.get_string("server_id")
    record.name = given.get_string("name")
    record.cluster = given.get_string("cluster")
    record.domain = given.get_string("domain")
    record.is_hub = given.get_bool("is_hub")
    record.isolate = given.get_bool("isolate")
    record.jetstream = given.get_bool("jetstream")
    record.deny_imports = given.get_strings("deny_pub")
    record.compression = given.get_string("compress_mode")
    record.remote_account = given.get_string("remote_account")
    record.protocol = given.get_int("protocol")
    record.gateway = given.get_string("gateway")
    record.lang = given.get_string("lang")
    return None if given.failed else record


def _encode_json(record: dict[str, object]) -> bytes:
    return json.dumps(record, separators=(",", ":"), ensure_ascii=False).encode("utf-8", "surrogateescape")
