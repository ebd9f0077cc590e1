"""A cluster of server processes in operator mode, and a blocking client, for tests that compare two kinds of server."""

import itertools
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import Final, Self

from refjs.testing.cluster import ClusterProcesses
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
from refjs.testing.peer import ServerProcess
from tests.support.session import Session
from tests.support.waiting import eventually

FULL: Final = '{ type: full, dir: "./jwt", allow_delete: true, interval: "1s", timeout: "500ms" }'
CACHE: Final = '{ type: cache, dir: "./jwt", timeout: "500ms" }'


class Realm:
    """An operator with a system account. ``preload`` maps the accounts that every server starts with to their JWTs."""

    def __init__(self) -> None:
        self.operator, self.system = operator_key(), account_key()
        self.operator_jwt = operator_token(self.operator)
        self._issued = itertools.count(int(time.time()) - 100_000)
        self.preload = {self.system.public: account_token(self.system, self.operator, name="SYS")}

    def jwt(self, account: Key, limits: dict[str, object] | None = None, *, expires: int = 0, **body: object) -> str:
        """Return a JWT of an account with JetStream, issued one second after the previous JWT."""
        limits = {**UNLIMITED, **JETSTREAM, **(limits or {})}
        claims = {"iat": next(self._issued), **({"exp": expires} if expires else {})}
        return account_token(account, self.operator, **{"limits": limits, "claims": claims, **body})

    def account(self, limits: dict[str, object] | None = None, **body: object) -> Key:
        """Create an account and preload its JWT."""
        key = account_key()
        self.preload[key.public] = self.jwt(key, limits, expires=0, **body)
        return key

    def deletion(self, *accounts: Key) -> str:
        """Return the body of a request that deletes ``accounts``, issued one second after the previous JWT."""
        body: dict[str, object] = {"accounts": [key.public for key in accounts], "claims": {"iat": next(self._issued)}}
        return token("generic", self.operator.public, self.operator, body)

    def config(self, resolver: str) -> str:
        """Return a server configuration with the given resolver."""
        preload = "\n".join(f"{account}: {text}" for account, text in self.preload.items())
        return (
            f"operator: {self.operator_jwt}\nsystem_account: {self.system.public}\n"
            f"resolver: {resolver}\nresolver_preload {{\n{preload}\n}}\n"
        )


class TokenCluster:
    """Three servers with the configuration ``config``. Leaving the context closes all sessions and servers."""

    def __init__(self, kind: Callable[..., ServerProcess], config: str, *args: str, jetstream: bool = False) -> None:
        self.processes = ClusterProcesses(kind, 3, *args, jetstream=jetstream, config=config)
        self.servers = self.processes.servers
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        self._stack.enter_context(self.processes)
        return self

    def __exit__(self, *_exc: object) -> None:
        self._stack.close()

    def connect(self, server: str, signer: Key | None = None, **options: object) -> Session:
        """Connect to ``server`` with the given CONNECT options."""
        session = Session(self.servers[server].port, signer, **options)
        self._stack.callback(session.close)
        return session

    def login(self, server: str, account: Key, **body: object) -> Session:
        """Connect to ``server`` as a new user of ``account``."""
        user = user_key()
        return self.connect(server, user, jwt=user_token(user, account, **body))

    def admits(self, server: str, account: Key) -> bool:
        """Return whether ``server`` admits a new user of ``account``."""
        session = self.login(server, account)
        admitted = not session.closed
        session.close()
        return admitted

    def await_routes(self, system: Session, count: int = 3) -> None:
        """Wait until ``count`` servers respond to the system account client ``system``."""
        assert eventually(lambda: len(system.ask("$SYS.REQ.SERVER.PING.IDZ", "", count, 1.0)) == count)
