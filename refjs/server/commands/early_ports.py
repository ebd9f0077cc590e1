"""Opens the listening ports before the settings are checked and the server is loaded (CFG-CLI-015).

Some test harnesses connect once, 100 ms after they start the server. Importing and checking all settings takes longer
than that, so this module reads only the listener addresses. ``ServerOptions.addresses`` remains the authority: if it
gives other addresses, the early sockets are closed before they have served anything.

Everything that this module imports delays the ports. ``tests/server/test_lazy_imports.py`` lists what it must not
load.
"""

# ruff: noqa: PLC0415 - imports are lazy to speed up startup

from __future__ import annotations

import gc
import os
from typing import TYPE_CHECKING, final

from refjs.conf.ports import ANY_HOST, DEFAULT_PORT, DEFAULT_ROUTE_PORT, RANDOM_PORT

if TYPE_CHECKING:
    from collections.abc import Iterable

    from refjs.conf.values import Value
    from refjs.server.commands.flags import Values
    from refjs.server.listen import Sockets

type HostPort = tuple[str, int]


@final
class EarlyPorts:
    """The listening sockets of a server process that is still loading."""

    def __init__(self) -> None:
        self._addresses: list[HostPort] = []
        self._sockets: Sockets | None = None

    def parse_config_and_listen(self, flags: Values) -> dict[str, Value] | None:
        """Open the ports, and return the parsed configuration file, if there is one.

        Raise ``ConfigError`` if the file cannot be parsed. A test server chooses its own addresses later.
        """
        if flags.is_any_enabled("testing"):
            return None
        gc.disable()  # Imported modules are never freed, so garbage collection would only slow down startup.
        parsed = None
        if flags.texts.get("config"):
            from refjs.conf.parser import parse_file

            parsed = parse_file(flags.texts["config"], os.environ)
        self.reuse_or_open_sockets(expected_listen_addresses(flags, parsed))
        return parsed

    def reuse_or_open_sockets(self, addresses: Iterable[HostPort]) -> Sockets:
        """Return listening sockets for ``addresses``. The open sockets are reused if they have the same addresses."""
        from refjs.server.listen import Sockets

        wanted = list(addresses)
        if self._sockets is None or wanted != self._addresses:
            self.close()
            self._sockets, self._addresses = Sockets(wanted), wanted
        return self._sockets

    def close(self) -> None:
        """Close the sockets."""
        if self._sockets is not None:
            self._sockets.close()


def expected_listen_addresses(flags: Values, parsed: dict[str, Value] | None) -> list[HostPort]:
    """Return the addresses that ``ServerOptions.addresses`` gives if the settings are valid.

    Return an empty list if an address is invalid.
    """
    found = {} if parsed is None else _read_listener_addresses(parsed)
    if found is None:
        return []
    if flags.texts.get("cluster_listen"):
        cluster = _parse_cluster_flag_address(flags.texts["cluster_listen"])
        if cluster is None:
            return []
        found["cluster"] = cluster
    client, http, https = (found.get(name, ("", 0)) for name in ("client", "http", "https"))
    host = flags.texts.get("addr") or client[0] or ANY_HOST
    monitors = [
        (https[0] or host, flags.numbers.get("https_port", https[1])),
        (http[0] or host, flags.numbers.get("http_port", http[1])),
    ]
    others = [found.get(name, ("", 0)) for name in ("leafnodes", "cluster", "websocket")]
    return [
        *[each for each in monitors if each[1]][:1],
        *[(named or ANY_HOST, port) for named, port in others if port],
        (host, flags.numbers.get("port") or client[1] or DEFAULT_PORT),
    ]


def _read_listener_addresses(parsed: dict[str, Value]) -> dict[str, HostPort] | None:
    """Return the addresses in a configuration file, by listener. Return None if an address is invalid."""
    from refjs.conf.values import Value
    from refjs.server.settings.addresses import read_leafnode_address, read_listen_address, read_monitor_addresses
    from refjs.server.settings.block import Block, Notes

    notes = Notes()
    top = Block(Value(parsed), notes)
    http, https = read_monitor_addresses(top)
    found = {"client": read_listen_address(top), "http": http, "https": https}
    for names in (("leafnodes", "leaf"), ("cluster",), ("websocket", "ws")):
        value = top.take_field(*names)
        if value is not None and isinstance(value.content, dict):
            found[names[0]] = (read_leafnode_address if names[0] == "leafnodes" else read_listen_address)(
                Block(value, notes)
            )
    return None if notes else {name: (each.host or "", each.port) for name, each in found.items()}


def _parse_cluster_flag_address(url: str) -> HostPort | None:
    """Return the address in the URL of ``--cluster``, or None if the URL does not end in ``host:port``."""
    host, _, port = url.partition("://")[2].rpartition("@")[2].rstrip("/").rpartition(":")
    if port == str(RANDOM_PORT):
        return (host.strip("[]"), RANDOM_PORT) if host else None
    is_port = port.isascii() and port.isdigit() and len(port) <= len("65535")
    return (host.strip("[]"), int(port) or DEFAULT_ROUTE_PORT) if host and is_port else None
