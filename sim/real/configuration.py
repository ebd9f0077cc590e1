"""Writes the configuration file of each real server, based on the tuning settings of an operator's own file.

Only known tuning settings are copied. A production file therefore cannot make a test server open other listeners,
connect to other clusters or write outside the run's folder, and none of its secrets is copied.
"""

import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, final

from refjs.configuration.parser import parse_text
from refjs.configuration.values import ConfigError, Content, Date, Value
from refjs.support.bad_input import BadInputError
from refjs.support.input_files import read_input_file
from refjs.testing.sockets import LOOPBACK
from sim.deployments.configuration import OPERATOR
from sim.real.processes import RealHost
from sim.whatif.nats_conf import redact_parser_error
from sim.world.settings import ServerSettings

_TUNING: Final = {
    "": frozenset({
        "debug", "trace", "trace_verbose", "logtime", "logtime_utc", "max_payload", "max_pending", "max_control_line",
        "max_connections", "max_subscriptions", "ping_interval", "ping_max", "write_deadline", "write_timeout",
        "lame_duck_duration", "lame_duck_grace_period", "no_fast_producer_stall", "disable_sublist_cache",
        "feature_flags",
    }),
    "jetstream": frozenset({
        "sync_interval", "max_memory_store", "max_file_store", "max_outstanding_catchup", "max_buffered_msgs",
        "max_buffered_size", "request_queue_limit", "info_queue_limit", "meta_compact", "meta_compact_size",
        "meta_compact_sync", "max_concurrent_io", "limits", "strict", "domain", "cipher", "key",
    }),
    "cluster": frozenset({
        "pool_size", "compression", "connect_retries", "connect_backoff", "ping_interval", "ping_max",
        "write_deadline", "write_timeout",
    }),
}  # fmt: skip
"""The settings that are copied, for the top level and for each block."""
_ALIASES: Final = {
    "sync": "sync_interval",
    "max_mem": "max_memory_store",
    "max_mem_store": "max_memory_store",
    "max_file": "max_file_store",
    "encryption_key": "key",
    "ek": "key",
    "max_conn": "max_connections",
    "max_subs": "max_subscriptions",
}
_TEST_KEY: Final = "the key of a test cluster"
"""Replaces the operator's encryption key, because the run's folder may be shared."""


@final
@dataclass(frozen=True, slots=True)
class Tuning:
    """The settings to copy, by block, and the names of the settings in the operator's file that are not copied."""

    blocks: dict[str, dict[str, object]] = field(default_factory=dict)
    ignored: tuple[str, ...] = ()

    def with_sync_interval(self, sync_interval: str) -> Tuning:
        """Return these settings with a plan's ``sync_interval``, unless that is empty."""
        jetstream = self.blocks.get("jetstream", {}) | ({"sync_interval": sync_interval} if sync_interval else {})
        return Tuning(self.blocks | {"jetstream": jetstream}, self.ignored)


def read_operator_config(path: Path) -> Tuning:
    """Read an operator's configuration file, or raise ``BadInputError`` if it is invalid."""
    try:
        top = parse_text(read_input_file(path).decode(errors="replace"), str(path), os.environ)
    except OSError as error:
        raise BadInputError(f"cannot read the configuration {path}: {error.strerror}") from None
    except ConfigError as error:
        raise BadInputError(redact_parser_error(str(error), str(path))) from None
    blocks: dict[str, dict[str, object]] = {}
    ignored: list[str] = []

    def take(block: str, values: Mapping[str, Value]) -> None:
        for written, value in values.items():
            name = _ALIASES.get(written.lower(), written.lower())
            if not block and name in _TUNING:
                take(name, value.content if isinstance(value.content, dict) else {})
            elif name in _TUNING[block]:
                blocks.setdefault(block, {})[name] = _TEST_KEY if name == "key" else _to_plain_data(value.content)
            elif not value.used:
                ignored.append(f"{block}.{written}".lstrip("."))

    take("", top)
    return Tuning(blocks, tuple(ignored))


def _to_plain_data(content: Content) -> object:
    if isinstance(content, dict):
        return {name: _to_plain_data(value.content) for name, value in content.items()}
    if isinstance(content, list):
        return [_to_plain_data(value.content) for value in content]
    return content.text if isinstance(content, Date) else content


@final
@dataclass(frozen=True, slots=True)
class LeafWiring:
    """A server's JetStream domain, and either the port on which it accepts leaf nodes or the ports that it dials."""

    domain: str
    port: int = 0
    hub_ports: Sequence[int] = ()

    def build_block(self) -> dict[str, object]:
        """Return the ``leafnodes`` block. A hub advertises no address, because that would bypass the proxy."""
        if self.port:
            return {"listen": f"{LOOPBACK}:{self.port}", "no_advertise": True}
        return {"remotes": [{"urls": [f"nats://{LOOPBACK}:{port}" for port in self.hub_ports]}]}


def render_server_config(
    host: RealHost,
    tuning: Tuning,
    settings: ServerSettings,
    proxy_ports: Mapping[str, int],
    *,
    accounts: bool,
    leaf: LeafWiring | None = None,
) -> str:
    """Return a server's configuration as JSON, which is a subset of the configuration syntax.

    ``proxy_ports`` holds the proxied route port of every member, and is empty for a standalone server. ``accounts``
    adds the system account user that operator actions need.
    """
    changed = {
        "max_file_store": settings.max_storage,
        "max_memory_store": settings.max_memory,
        "sync_interval": settings.sync_interval_ms and f"{settings.sync_interval_ms}ms",
    }
    jetstream = tuning.blocks.get("jetstream", {}) | {name: value for name, value in changed.items() if value}
    if leaf is not None:
        jetstream["domain"] = leaf.domain
    config = tuning.blocks.get("", {}) | {
        "server_name": host.name,
        "listen": f"{LOOPBACK}:{host.ports.client}",
        "http": f"{LOOPBACK}:{host.ports.monitor}",
        "jetstream": jetstream | {"store_dir": str(host.files.directory)},
    }
    if settings.tags:
        config["server_tags"] = settings.tags
    if proxy_ports:
        host.wiring.proxy_ports.update(proxy_ports)
        config["cluster"] = tuning.blocks.get("cluster", {}) | host.wiring.build_cluster_block(host.name, proxy_ports)
    if leaf is not None:
        config["leafnodes"] = leaf.build_block()
    if accounts:
        config["accounts"] = {"$SYS": {"users": [{"user": OPERATOR.name, "password": OPERATOR.password}]}}
    return json.dumps(config, indent=2, ensure_ascii=False) + "\n"
