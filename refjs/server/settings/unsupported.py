"""Validates the nats-server settings that refjs does not support or that have no observable effect."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from refjs.server.options import NotServed
from refjs.server.settings.block import Block, go_type_name

_BLOCKS: Final = {
    "gateway": "Expected gateway to be a map, got",
    "mqtt": "Expected mqtt to be a map, got",
    "proxies": "expected proxies to be a map/struct, got",
}
_SWITCHES: Final = (("syslog",), ("proxy_protocol",), ("no_system_account", "no_system", "no_sys_acc"))
_WITHOUT_EFFECT: Final = ("prof_block_rate", "connect_error_reports", "reconnect_error_reports")


def format_warning(not_served: Iterable[NotServed]) -> str:
    """Return the one-line warning that lists the unsupported settings."""
    names = ", ".join(map(str, not_served))
    return f"Not supported by refjs and ignored: {names} (use --strict to make this an error)"


def format_strict_mode_error(not_served: Iterable[NotServed]) -> str:
    """Return the startup error for ``--strict``, with one line per unsupported setting."""
    return "\n".join(
        f"{each.location}: {each.name} is not supported by refjs"
        if each.location
        else f"flag {each.name} is not supported by refjs"
        for each in not_served
    )


def record_unsupported_settings(block: Block) -> None:
    """Record the top-level settings that refjs does not support.

    By default, an unsupported setting only causes a warning in the log, and the server still starts.
    """
    for name, error_text in _BLOCKS.items():
        value = block.take_field(name)
        if value is not None and not isinstance(value.content, dict):
            block.add_error(value, f"{error_text} {go_type_name(value.content)}")
        elif value is not None:
            block.notes.add_unsupported(value.location, name)
    for names in _SWITCHES:
        location = block.field_location(*names)
        if block.take_bool(*names):
            block.notes.add_unsupported(location, names[0])
    for name in ("ocsp", "ocsp_cache"):
        value = block.take_field(name)
        if value is not None and not isinstance(value.content, bool | dict):
            what = "parsing ocsp config" if name == "ocsp" else "parsing tags"
            block.add_error(value, f"error {what}: unsupported type {go_type_name(value.content)}")
        elif value is not None and value.content:
            block.notes.add_unsupported(value.location, name)
    location = block.field_location("remote_syslog")
    if block.take_string("remote_syslog"):
        block.notes.add_unsupported(location, "remote_syslog")
    location = block.field_location("prof_port")
    if block.take_integer("prof_port"):
        block.notes.add_unsupported(location, "prof_port")
    for name in _WITHOUT_EFFECT:
        block.take_integer(name)
    block.take_bool("disable_sublist_cache", "no_sublist_cache")
