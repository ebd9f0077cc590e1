"""Parses the ``cluster`` block (CFG-CLS-001), including the settings that it shares with the leaf node block."""

from typing import Final

from refjs.configuration.options import ClusterConfig
from refjs.configuration.ports import ANY_HOST
from refjs.configuration.values import Value
from refjs.core.account.config import Permissions
from refjs.server.settings.addresses import read_listen_address
from refjs.server.settings.authorization import Authorization, parse_authorization_block
from refjs.server.settings.block import Block, Notes, go_type_name, iter_map_entries
from refjs.server.settings.rights import parse_permissions
from refjs.server.settings.tls import parse_tls_config
from refjs.server.settings.urls import parse_url, redact_url

_POOL_SIZE: Final = 3
_WRITE_TIMEOUTS: Final = ("default", "close", "retry")


def parse_cluster_block(value: Value | None, notes: Notes) -> ClusterConfig | None:
    """Parse the ``cluster`` block."""
    if value is None:
        return None
    if not isinstance(value.content, dict):
        notes.add_error(value.location, f"Expected map to define cluster, got {go_type_name(value.content)}")
        return None
    block = Block(value, notes)
    where = read_listen_address(block)
    auth, rights = _parse_authorization(block), block.take_field("permissions")
    routes = block.take_strings_with_locations("routes") or ()
    for url, location in routes:
        if parse_url(url) is None:
            notes.add_error(location, f'error parsing route url ["{redact_url(url)}"]')
    write_timeout(block)
    config = ClusterConfig(
        name=_parse_cluster_name(block),
        host=where.host or ANY_HOST,
        port=where.port,
        routes=tuple(url for url, _ in routes),
        user=auth.user,
        password=auth.password,
        auth_timeout=auth.timeout,
        tls=parse_tls_config(block.take_field("tls"), notes, of_routes=True),
        advertise=block.take_string("cluster_advertise", "advertise"),
        no_advertise=block.take_bool("no_advertise"),
        connect_retries=block.take_integer("connect_retries"),
        connect_backoff=block.take_bool("connect_backoff"),
        pool_size=block.take_integer("pool_size", default=_POOL_SIZE),
        accounts=block.take_strings("accounts", of="accounts") or (),
        permissions=_parse_route_permissions(rights, notes),
        compression=compression(block),
        ping_interval=block.take_duration("ping_interval"),
        ping_max=block.take_integer("ping_max"),
        write_deadline=block.take_duration("write_deadline"),
    )
    block.report_unknown_fields()
    return config


def _parse_route_permissions(value: Value | None, notes: Notes) -> Permissions | None:
    """Parse the route permissions. An empty block restricts nothing, so it counts as absent."""
    if value is None or value.content == {}:
        return None
    notes.add_unsupported(value.location, "cluster permissions")
    return parse_permissions(value, notes, bare=True)


def _parse_cluster_name(block: Block) -> str:
    location = block.field_location("name")
    name = block.take_string("name")
    if " " in name:
        block.notes.add_error(location, "cluster name cannot contain spaces")
    return name


def _parse_authorization(block: Block) -> Authorization:
    value = block.take_field("authorization")
    auth = parse_authorization_block(value, block.notes)
    if value is None or not isinstance(value.content, dict):
        return auth
    listed = next((entry.content for key, entry in iter_map_entries(value) if key.lower() == "users"), None)
    if isinstance(listed, list) and (auth.users or not any(isinstance(entry.content, dict) for entry in listed)):
        block.add_error(value, "Cluster authorization does not allow multiple users")
    if auth.token:
        block.add_error(value, "Cluster authorization does not support tokens")
    rights = next((entry.content for key, entry in iter_map_entries(value) if key.lower() == "permissions"), None)
    if isinstance(rights, dict):
        deprecated = 'setting "permissions" within cluster authorization block is deprecated'
        block.add_error(value, f'invalid use of field "authorization": {deprecated}')
    return auth


def compression(block: Block) -> str:
    """Parse the compression mode, or return an empty string if no mode is configured."""
    value = block.take_field("compression")
    if value is None:
        return ""
    match value.content:
        case bool():
            return "on" if value.content else "off"
        case str():
            return value.content.lower()
        case dict():
            inner = Block(value, block.notes)
            mode = inner.take_string("mode").lower()
            inner.take_field("rtt_thresholds", "thresholds", "rtts", "rtt")
            inner.report_unknown_fields()
            return mode
        case _:
            block.add_error(
                value, f'field "compression" should be a boolean or a structure, got {go_type_name(value.content)}'
            )
            return ""


def write_timeout(block: Block) -> None:
    """Validate the ``write_timeout`` setting, which has no effect in refjs.

    refjs always closes a connection that misses its write deadline.
    """
    location = block.field_location("write_timeout")
    policy = block.take_string("write_timeout", default="default")
    if policy not in _WRITE_TIMEOUTS:
        block.notes.add_error(location, "write_timeout must be 'default', 'close' or 'retry'")
    elif policy == "retry":
        block.notes.add_unsupported(location, "write_timeout: retry")
