"""Decides what happens to a nats-server setting that refjs does not support (CFG-CLI-014).

A setting stops the start, ``-t`` and a reload if ignoring it could change who gets in or where messages go. Only a
setting that ``_TREATMENTS`` calls harmless is ignored, so a setting that is missing from the table is refused.
"""

from collections.abc import Iterable
from dataclasses import replace
from enum import Enum, unique
from typing import Final, NamedTuple

from refjs.configuration.options import NotServed, ServerOptions
from refjs.configuration.values import ConfigError, Value
from refjs.server.settings.block import Block, go_type_name, iter_map_entries
from refjs.server.settings.extension import find_unsupported_extension


@unique
class Tolerance(Enum):
    """Which unsupported settings a server may ignore."""

    NONE = "--strict"
    HARMLESS = "default"
    ALL = "--ignore_unsupported"


class _Treatment(NamedTuple):
    is_harmless: bool = False
    way_out: str = "remove it"


_HARMLESS: Final = _Treatment(is_harmless=True)
_TREATMENTS: Final = {
    # These concern logs, profiles, caches and timing.
    **dict.fromkeys(("syslog", "-s", "-syslog", "remote_syslog", "-r", "-remote_syslog"), _HARMLESS),
    **dict.fromkeys(("prof_port", "-profile", "ocsp_cache", "write_timeout: retry"), _HARMLESS),
    "js_api_reply_v2": _HARMLESS,
    "no_system_account": _HARMLESS,  # Nobody can log in to the system account unless it has users.
    # These decide who gets in.
    "mqtt": _Treatment(way_out="serve MQTT from a nats-server that is connected as a leaf node"),
    "ocsp": _Treatment(way_out="set its mode to never"),
    "curve_preferences": _Treatment(way_out="remove X25519MLKEM768, or use a Python with OpenSSL 3.5"),
    "cipher_suites with RC4 or 3DES": _Treatment(way_out="remove those suites"),
    "allowed_algorithms: ML-DSA-44": _Treatment(way_out="remove that algorithm"),
    **dict.fromkeys(
        ("cert_store", "cert_match", "cert_match_by", "ca_certs_match"),
        _Treatment(way_out="use cert_file, key_file and ca_file"),
    ),
    **dict.fromkeys(
        ("ocsp_peer", "verify_cert_and_check_known_urls"), _Treatment(way_out="list the peers in pinned_certs")
    ),
    **dict.fromkeys(
        ("verify_and_map for leaf nodes", "verify_and_map for routes", "verify_and_map for WebSocket clients only"),
        _Treatment(way_out="use verify and passwords"),
    ),
    "tpm": _Treatment(way_out="set an encryption key"),
    # These decide where messages go.
    "gateway": _Treatment(way_out="connect the clusters with leaf nodes"),
    "a leafnode remote behind a proxy": _Treatment(way_out="connect to the hub directly"),
    "extending the hub's JetStream": _Treatment(
        way_out="set extension_hint: no_extend for a separate JetStream, or give the leaf its own domain"
    ),
}

_BLOCKS: Final = {
    "gateway": "Expected gateway to be a map, got",
    "mqtt": "Expected mqtt to be a map, got",
    "proxies": "expected proxies to be a map/struct, got",
}
_SWITCHES: Final = (("syslog",), ("proxy_protocol",), ("no_system_account", "no_system", "no_sys_acc"))
_WITHOUT_EFFECT: Final = ("prof_block_rate", "connect_error_reports", "reconnect_error_reports")


def check_support(options: ServerOptions, tolerance: Tolerance) -> ServerOptions:
    """Return ``options`` with all unsupported settings listed. Raise ``ConfigError`` for those beyond ``tolerance``."""
    not_served = options.not_served + find_unsupported_extension(options)
    if not options.jetstream or options.cluster is None or not options.cluster.port:  # No leader could move.
        not_served = tuple(each for each in not_served if each.name != "jetstream_cluster_migrate")
    refuse_unsupported_settings(not_served, tolerance)
    return replace(options, not_served=not_served)


def refuse_unsupported_settings(not_served: Iterable[NotServed], tolerance: Tolerance) -> None:
    """Raise ``ConfigError``, with one line for each setting that ``tolerance`` does not let the server ignore."""
    lines: list[str] = []
    for each in not_served if tolerance is not Tolerance.ALL else ():
        treatment = _TREATMENTS.get(each.name, _Treatment())
        if not treatment.is_harmless:
            way_out = f"{treatment.way_out}, or pass {Tolerance.ALL.value} to run without it"
            lines.append(f"{_name_setting(each)} is not supported by refjs: {way_out}")
        elif tolerance is Tolerance.NONE:
            lines.append(f"{_name_setting(each)} is not supported by refjs")
    if lines:
        raise ConfigError("\n".join(lines))


def _name_setting(setting: NotServed) -> str:
    if setting.location:
        return f"{setting.location}: {setting.name}"
    return f"flag {setting.name}" if setting.name.startswith("-") else setting.name


def format_warning(not_served: Iterable[NotServed]) -> str:
    """Return the one-line warning that lists the unsupported settings."""
    names = ", ".join(map(str, not_served))
    return f"Not supported by refjs and ignored: {names} (use --strict to make this an error)"


def record_unsupported_settings(block: Block) -> None:
    """Record the top-level settings that refjs does not support. An empty or disabled feature asks for nothing."""
    for name, error_text in _BLOCKS.items():
        value = block.take_field(name)
        if value is not None and not isinstance(value.content, dict):
            block.add_error(value, f"{error_text} {go_type_name(value.content)}")
        elif value is not None and value.content:
            block.notes.add_unsupported(value.location, name)
    for names in _SWITCHES:
        block.take_unsupported_switch(*names)
    for name in ("ocsp", "ocsp_cache"):
        value = block.take_field(name)
        if value is not None and not isinstance(value.content, bool | dict):
            what = "parsing ocsp config" if name == "ocsp" else "parsing tags"
            block.add_error(value, f"error {what}: unsupported type {go_type_name(value.content)}")
        elif value is not None and value.content and not _has_mode_never(value):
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


def _has_mode_never(value: Value) -> bool:
    return any((key.lower(), str(each.content).lower()) == ("mode", "never") for key, each in iter_map_entries(value))
