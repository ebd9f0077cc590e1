"""Maintains an outbound connection to a hub, including URL selection, credentials and TLS (LEAF-RMT-001)."""

import asyncio
import base64
import os
import random
import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, final

from nacl.signing import SigningKey

from refjs.configuration.options import LeafRemote, TlsConfig
from refjs.configuration.ports import DEFAULT_LEAF_PORT
from refjs.core.account.claims.nkey import NkeyError, Role, decode_seed, encode_public_key
from refjs.core.account.config import GLOBAL
from refjs.core.engine.cluster_state import RemoteView
from refjs.core.engine.leaf_options import LeafRemoteOptions
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire.leaf_info import LeafInfo
from refjs.server.event_loop import EventLoop
from refjs.server.layers.tls import TlsConfigError, client_context
from refjs.server.layers.tls_client import TlsClientLayer
from refjs.server.layers.transport import Upper
from refjs.server.links.dialing import candidate_tls_server_names, describe_dial_failure, try_each_tls_name
from refjs.server.links.leafnode_connection import HubConnection
from refjs.server.listen import StartError, at, split_address
from refjs.server.settings.urls import Url, parse_server_url, redact_url
from refjs.support.input_files import read_text_file
lazy from refjs.server.layers import websocket_client

_WEB: Final = {"ws": 80, "wss": 443}
"""The WebSocket URL schemes and their default ports."""
_JITTER: Final = 0.5
"""The maximum random jitter, as a fraction of the reconnect delay."""
_REPORTED_EVERY: Final = 3600
_SAME_DOMAIN: Final = (
    "the hub has this cluster's domain, and extending its JetStream is not supported by refjs: "
    "give the leaf its own domain, or set extension_hint: no_extend for a separate JetStream"
)
_JWT: Final = re.compile(r"-+BEGIN NATS USER JWT-+\s+(\S+)\s+-+END NATS USER JWT-+")
_SEED: Final = re.compile(r"-+BEGIN USER NKEY SEED-+\s+(\S+)\s+-+END USER NKEY SEED-+")


class CredentialsError(Exception):
    """The credentials of a leaf node remote are missing or invalid."""


@final
class Credentials:
    """The credentials for a hub, taken from the URL, an nkey seed or a credentials file."""

    def __init__(self, remote: LeafRemote) -> None:
        self._remote = remote

    def signed_connect_options(self, url: Url, nonce: str) -> LeafRemoteOptions:
        """Return the CONNECT options for the hub at ``url``, signing the hub's ``nonce`` if a key is configured."""
        remote = self._remote
        user, password = url.user, url.password or ""
        jwt = public = signature = ""
        if remote.credentials:
            jwt, seed = _read_credentials_file(remote.credentials)
            _, signature = _sign_nonce(seed, nonce)
        elif remote.nkey:
            public, signature = _sign_nonce(remote.nkey, nonce)
        return LeafRemoteOptions(
            account=remote.account,
            deny_imports=remote.deny_imports,
            deny_exports=remote.deny_exports,
            is_hub=remote.hub,
            isolate=remote.isolate,
            request_isolation=remote.request_isolation,
            address=host_port_of(url),
            user=user,
            password=password,
            token=user if user and url.password is None else "",
            jwt=jwt,
            nkey=public,
            signature=signature,
        )


def _read_credentials_file(name: str) -> tuple[str, str]:
    try:
        text = read_text_file(Path(name).expanduser(), errors="replace")
    except OSError as error:
        raise CredentialsError(f"open {name}: {os.strerror(error.errno or 0).lower()}") from error
    jwt, seed = _JWT.search(text), _SEED.search(text)
    if jwt is None or seed is None:
        raise CredentialsError("no user JWT and seed found in the credentials file")
    return jwt[1], seed[1]


def _sign_nonce(seed: str, nonce: str) -> tuple[str, str]:
    """Return the public key for ``seed`` and the signature of ``nonce``, both encoded for CONNECT."""
    try:
        _, raw = decode_seed(seed)
    except NkeyError as error:
        raise CredentialsError(str(error)) from error
    key = SigningKey(raw)
    signature = base64.urlsafe_b64encode(key.sign(nonce.encode()).signature).decode().rstrip("=")
    return encode_public_key(Role.USER, bytes(key.verify_key)), signature


@final
class Urls:
    """The URLs of a hub, which are tried in round-robin order."""

    def __init__(self, remote: LeafRemote) -> None:
        """Parse the configured URLs. Raise ``StartError`` if a URL is invalid."""
        self.configured = [_parse_hub_url(url) for url in remote.urls]
        if not remote.no_randomize:
            random.shuffle(self.configured)
        self._known = list(self.configured)
        self._ignores_discovered = remote.ignore_discovered_servers
        self._last = -1

    def rotate_to_next_url(self) -> Url:
        """Return the next URL to try."""
        self._last = (self._last + 1) % len(self._known)
        return self._known[self._last]

    def update_from_info(self, info: LeafInfo) -> None:
        """Learn the hub's WebSocket addresses if this remote uses WebSocket, and otherwise its leaf node ports."""
        self.set_discovered(info.ws_urls if self.configured[0].scheme in _WEB else info.urls)

    def set_discovered(self, addresses: list[str]) -> None:
        """Replace the discovered URLs with the addresses that the hub now advertises.

        A discovered URL has the scheme and the credentials of a configured URL.
        """
        if self._ignores_discovered or not addresses:
            return
        current = self._known[self._last] if self._last >= 0 else None
        known = {host_port_of(url) for url in self.configured}
        discovered: list[Url] = []
        for address in dict.fromkeys(addresses):
            host, port = split_address(address, DEFAULT_LEAF_PORT)
            if at(host, port) not in known:
                discovered.append(replace(self.configured[0], host=host, port=port))
        self._known = self.configured + discovered
        if self._last >= len(self.configured):
            self._last = self._known.index(current) if current in discovered else len(self.configured) - 1


def _parse_hub_url(text: str) -> Url:
    """Parse the URL of a hub. Any scheme except ``ws`` and ``wss`` selects TCP instead of WebSocket."""
    url = parse_server_url(text)
    if url is None:
        raise StartError(f'error parsing leafnode url ["{redact_url(text)}"]')
    return url


def host_port_of(url: Url) -> str:
    """Return ``host:port`` of a URL."""
    return at(url.host, _port_or_default(url))


def _port_or_default(url: Url) -> int:
    return url.port or _WEB.get(url.scheme, DEFAULT_LEAF_PORT)


@final
class HubRemote:
    """A configured leaf node remote, which keeps reconnecting to its hub while the server runs."""

    def __init__(
        self,
        read_config: Callable[[], LeafRemote],
        reconnect: Nanos,
        node: EventLoop,
        refused_domain: Callable[[], str],
    ) -> None:
        """``read_config`` returns the remote's current settings, and is not called after ``stop``.

        ``refused_domain`` returns the JetStream domain that the hub must not have, or an empty string.
        """
        self._read_config = read_config
        self._refused_domain = refused_domain
        remote = read_config()
        self._reconnect = reconnect
        self._node = node
        self._urls = Urls(remote)
        self._credentials = Credentials(remote)
        self._attempts = 0
        self._connection: HubConnection | None = None
        self._task: asyncio.Task[None] | None = None

    @property
    def _remote(self) -> LeafRemote:
        return self._read_config()

    def start(self) -> None:
        """Start connecting to the hub."""
        self._task = asyncio.create_task(self._reconnect_forever())

    def stop_reconnecting(self) -> None:
        """Stop reconnecting to the hub, but keep the current connection open."""
        if self._task is not None:
            self._task.cancel()

    def stop(self) -> None:
        """Stop reconnecting to the hub and close the current connection."""
        self.stop_reconnecting()
        if self._connection is not None:
            self._connection.close("Client Closed")

    def monitoring_view(self) -> RemoteView:
        """Return the monitoring data for this leaf node remote."""
        is_connected = self._connection is not None and not self._connection.over.done()
        urls = tuple(map(redact_url, self._remote.urls))
        return RemoteView(self._remote.account or GLOBAL, urls, is_connected)

    async def _reconnect_forever(self) -> None:
        """Connect to the hub in an endless loop, waiting after each failure or disconnect."""
        while True:
            url = self._urls.rotate_to_next_url()
            self._node.log.write(
                Level.DEBUG, f'Trying to connect as leafnode to remote server on "{host_port_of(url)}"'
            )
            retry_after: Nanos = 0
            try:
                names = candidate_tls_server_names(url.host, [each.host for each in self._urls.configured])
                self._connection = await try_each_tls_name(names, partial(self._connect, url))
                retry_after = await self._connection.over
            except (TimeoutError, OSError, OverflowError, CredentialsError, TlsConfigError) as error:
                self._log_connect_failure(url, error)
            wait = max(retry_after, self._reconnect) / SECOND
            await asyncio.sleep(wait * (1 + _JITTER * random.random()))  # noqa: S311 - jitter only

    async def _connect(self, url: Url, tls_name: str) -> HubConnection:
        """Connect to the hub, reply to its INFO, and return the connection."""
        connection = HubConnection(self._node)
        upper: Upper = connection
        if url.scheme in _WEB:
            upper = websocket_client.WebSocketClientLayer(
                connection, host_port_of(url), compressed=self._remote.websocket_compression
            )
        layer = TlsClientLayer(upper)
        async with asyncio.timeout(self._remote.dial_timeout / SECOND or None):
            await asyncio.get_running_loop().create_connection(lambda: layer, url.host, _port_or_default(url))
        try:
            if self._is_tls_first(url):
                await self._upgrade_to_tls(layer, tls_name)
            upper.greet(layer.state)
            await self._complete_handshake(connection, layer, url, tls_name)
        except BaseException:
            connection.close("Read Error")
            raise
        return connection

    async def _complete_handshake(
        self, connection: HubConnection, layer: TlsClientLayer, url: Url, tls_name: str
    ) -> None:
        """Wait for the hub's INFO, upgrade to TLS if required, and hand the connection to the broker."""
        info = await asyncio.wait_for(connection.greeting, self._remote.first_info_timeout / SECOND)
        if info.domain and info.domain == self._refused_domain():
            raise ConnectionRefusedError(_SAME_DOMAIN)
        options = self._credentials.signed_connect_options(url, info.nonce)
        if layer.state is None and self._wants_tls(url, info):
            await self._upgrade_to_tls(layer, tls_name)
        self._attempts = 0
        self._urls.update_from_info(info)
        connection.learn = self._urls.update_from_info
        connection.register_with_broker(options, info, layer.state)

    async def _upgrade_to_tls(self, layer: TlsClientLayer, tls_name: str) -> None:
        config = self._remote.tls if self._remote.tls is not None else TlsConfig()
        handshake = layer.perform_handshake(client_context(config), tls_name, config.pinned_certs)
        await asyncio.wait_for(handshake, config.timeout / SECOND)

    def _is_tls_first(self, url: Url) -> bool:
        config = self._remote.tls
        return url.scheme == "wss" or (config is not None and (config.handshake_first or url.scheme in _WEB))

    def _wants_tls(self, url: Url, info: LeafInfo) -> bool:
        return url.scheme not in _WEB and (self._remote.tls is not None or url.scheme == "tls" or info.tls_required)

    def _log_connect_failure(self, url: Url, error: Exception) -> None:
        """Log a failed attempt to connect to the hub.

        The first failed attempt and every 3,600th failed attempt are logged as errors. Failed attempts that are not
        logged as errors are logged at debug level.
        """
        self._attempts += 1
        level = Level.ERROR if self._attempts == 1 or self._attempts % _REPORTED_EVERY == 0 else Level.DEBUG
        text = f'Error trying to connect as leafnode to remote server "{host_port_of(url)}"'
        self._node.log.write(
            level, f"{text} (attempt {self._attempts}): {describe_dial_failure(url.host, host_port_of(url), error)}"
        )
