"""Parses the addresses of the listeners (CFG-TOP-001, CFG-TOP-009)."""

import re
from typing import Final, NamedTuple

from refjs.configuration.ports import DEFAULT_LEAF_PORT
from refjs.core.types.digits import parse_u64
from refjs.core.types.quoting import go_quote
from refjs.server.settings.block import Block, go_type_name

_HOST: Final = re.compile(r"\[[^\[\]]*\]|[^\[\]:]*")


class Address(NamedTuple):
    """A listen address. ``host`` is ``None`` if no host is configured."""

    host: str | None
    port: int


def parse_address_field(block: Block, name: str) -> Address | None:
    """Parse a field that holds a port or ``host:port``. Return ``None`` if the field is missing or invalid."""
    value = block.take_field(name)
    if value is None:
        return None
    match value.content:
        case bool():
            pass
        case int():
            return Address(None, value.content)
        case str():
            host, colon, port = value.content.rpartition(":")
            if not colon or _HOST.fullmatch(host) is None:
                block.add_error(value, f"could not parse address string {go_quote(value.content)}")
                return None
            number = parse_u64((port[1:] if port[:1] in ("+", "-") else port).encode())
            if number is None:
                block.add_error(value, f"could not parse port {go_quote(port)}")
                return None
            return Address(host.strip("[]"), -number if port.startswith("-") else number)
        case _:
            pass
    block.add_error(value, f"expected port or host:port, got {go_type_name(value.content)}")
    return None


def read_listen_address(block: Block) -> Address:
    """Parse the ``host``, ``port`` and ``listen`` fields. ``listen`` overrides ``host`` and ``port``."""
    host, port = block.take_string("host", "net"), block.take_integer("port")
    listen = parse_address_field(block, "listen")
    if listen is None:
        return Address(host or None, port)
    return Address(listen.host if listen.host is not None else host or None, listen.port)


def read_leafnode_address(block: Block) -> Address:
    """Parse the address of the ``leafnodes`` block. A host without a port uses the default leaf node port."""
    named = block.has_unparsed_field("host", "net", "listen", "port", "authorization", "tls")
    where = read_listen_address(block)
    return where._replace(port=DEFAULT_LEAF_PORT) if named and not where.port and where.host else where


def read_monitor_addresses(block: Block) -> tuple[Address, Address]:
    """Parse the addresses of the HTTP and HTTPS monitoring listeners. A disabled listener has port 0."""
    port, tls_port = block.take_integer("http_port", "monitor_port"), block.take_integer("https_port")
    return parse_address_field(block, "http") or Address(None, port), parse_address_field(block, "https") or Address(
        None, tls_port
    )
