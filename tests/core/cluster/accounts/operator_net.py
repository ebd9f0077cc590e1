"""A cluster in operator mode in virtual time, with real resolver directories."""

import itertools
import json
import re
from pathlib import Path
from typing import Any

from refjs.configuration.options import ResolverConfig, ResolverKind
from refjs.core.account.config import SecurityConfig, TrustConfig
from refjs.core.account.external_services import ExternalServices, MemoryClaims
from refjs.core.cluster.routes.events import PeerLost
from refjs.core.engine.events import ConnectionOpened
from refjs.core.types.units import MILLISECOND, SECOND, ConnId, ServerId
from refjs.core.wire import client as wire
from refjs.server.claim_files import ClaimFiles
from refjs.server.identity import ServerKeys
from refjs.testing.identities import (
    JETSTREAM,
    UNLIMITED,
    Key,
    account_key,
    account_token,
    operator_key,
    operator_token,
    token,
    user_key,
    user_token,
)
from tests.support.cluster_net import EPOCH, Client, ClusterNet

TRAVEL = 20 * MILLISECOND
"""Enough time for a few messages to go back and forth between servers."""
_CONNECTIONS = itertools.count(1 << 20)


class User(Client):
    """A client that logs in with the given CONNECT options. ``error`` is the last ``-ERR`` that it received."""

    def __init__(self, net: ClusterNet, server: str, **options: object) -> None:
        super().__init__(net, server, ConnId(next(_CONNECTIONS)))
        self.error = ""
        self.is_in = False
        net.clients[server, self.conn] = self
        net.step(server, ConnectionOpened(self.conn, "10.0.0.1", 40_000))
        login = json.dumps({"verbose": False, "headers": True, "no_responders": True, **options}).encode()
        self.send(wire.connect(login) + wire.sub(self._inbox + b".*", b"1") + wire.PING)

    def receive(self, data: bytes) -> None:
        self.is_in = self.is_in or b"PONG\r\n" in data
        self.error = ([self.error] + [each.decode() for each in re.findall(rb"-ERR '(.*)'", data)])[-1]
        super().receive(data)

    def decided(self) -> User:
        """Wait until the server has admitted or refused the client."""
        assert self._net.run_until(lambda: self.is_in or self.closed, 3 * SECOND)
        return self


class OperatorNet:
    """Create accounts with ``account``, and then call ``start``. ``kinds`` gives each server's kind of resolver."""

    net: ClusterNet
    system: User

    def __init__(self, directory: Path, *kinds: ResolverKind, hard_delete: bool = False) -> None:
        self.operator, self._system = operator_key(), account_key()
        self._kinds = dict(zip(("n1", "n2", "n3"), kinds or [ResolverKind.FULL] * 3, strict=True))
        self._directory = directory
        self._hard_delete = hard_delete
        self._issued = itertools.count(EPOCH // SECOND - 1000)
        self.preload = {self._system.public: account_token(self._system, self.operator)}

    def jwt(self, account: Key, limits: dict[str, object] | None = None, **body: object) -> str:
        """Return an account JWT that is newer than all earlier JWTs and deletions."""
        limits = {**UNLIMITED, **JETSTREAM, **(limits or {})}
        return account_token(
            account, self.operator, **{"limits": limits, "claims": {"iat": next(self._issued)}, **body}
        )

    def account(self, limits: dict[str, object] | None = None, **body: object) -> Key:
        """Create an account that all resolvers except caches preload."""
        key = account_key()
        self.preload[key.public] = self.jwt(key, limits, **body)
        return key

    def start(self) -> ClusterNet:
        """Start the servers, wait for a meta leader, and connect the system account's client to ``n1``."""
        trust = TrustConfig(operators=(operator_token(self.operator),))
        security = SecurityConfig(trust=trust, system_account=self._system.public)
        self.net = ClusterNet(security=security, outside=self._services)
        self.net.elect()
        self.net.run(2 * SECOND)
        self.system = self.login("n1", self._system)
        return self.net

    def _services(self, server: str) -> ExternalServices:
        kind, preload = self._kinds[server], tuple(self.preload.items())
        if kind is ResolverKind.MEMORY:
            return ExternalServices(MemoryClaims(preload), ServerKeys())
        is_full = kind is ResolverKind.FULL
        config = ResolverConfig(
            kind=kind,
            directory=str(self._directory / server),
            allow_delete=is_full,
            hard_delete=self._hard_delete,
            preload=preload if is_full else preload[:1],
        )
        return ExternalServices(ClaimFiles(config), ServerKeys())

    def stop(self, server: str) -> None:
        """Kill a server, and let the others notice at once."""
        self.net.kill(server)
        for other in self.net.nodes:
            self.net.step(other, PeerLost(ServerId(server)))

    def resume(self, server: str) -> None:
        """Start a stopped server, and wait for a moment after its routes have connected."""
        self.net.start(server)
        self.net.reconnect(server)
        self.net.run(TRAVEL)

    def login(self, server: str, account: Key, **body: object) -> User:
        """Connect a new user of ``account``, and wait for the server's decision."""
        return User(self.net, server, jwt=user_token(user_key(), account, bearer_token=True, **body)).decided()

    def admits(self, account: Key) -> list[bool]:
        """Return whether each running server admits a user of ``account``, in the order of the servers' names."""
        admitted = []
        for server in sorted(self.net.nodes):
            user = self.login(server, account)
            admitted.append(not user.closed)
            if not user.closed:
                user.leave()
        return admitted

    def push(self, jwt: str, subject: str = "$SYS.REQ.CLAIMS.UPDATE") -> dict[str, Any]:
        """Upload a JWT, and return the first response."""
        answer = self.system.request(subject, jwt.encode())
        assert answer is not None
        self.net.run(TRAVEL)
        return dict(json.loads(answer.payload))

    def delete(self, account: Key) -> dict[str, Any]:
        """Delete an account, and return the first response."""
        body: dict[str, object] = {"accounts": [account.public], "claims": {"iat": next(self._issued)}}
        return self.push(token("generic", self.operator.public, self.operator, body), "$SYS.REQ.CLAIMS.DELETE")
