"""An operator-mode server in virtual time, with its operator and with clients that present JWTs."""

import json
from typing import final

from refjs.core.account.claims.jwt import encode_base64url
from refjs.core.account.config import SecurityConfig, TrustConfig
from refjs.core.account.external_services import ClaimStore, ExternalServices, MemoryClaims
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.units import SECOND
from refjs.server.identity import ServerKeys
from refjs.server.machine.crypto import LibraryCrypto
from refjs.server.machine.zones import KnownZones
from refjs.testing.identities import Key, account_key, account_token, operator_key, operator_token, user_key, user_token
from refjs.testing.virtual import EPOCH, VirtualClient, VirtualServer

NOW = EPOCH // SECOND
"""When the server starts, in seconds since the Unix epoch."""

VIOLATION = b"-ERR 'Authorization Violation'\r\n"


@final
class World:
    """``operator`` signs the accounts ``system`` and ``account``, and ``body`` holds the claims of ``account``.

    ``kept`` holds the account JWTs, and ``trust`` holds the trusted operators. Both may be changed before the server
    starts.
    """

    def __init__(self, **body: object) -> None:
        self.operator, self.system, self.account = operator_key(), account_key(), account_key()
        self.trust = TrustConfig(operators=(operator_token(self.operator),))
        self.jetstream = False
        self.kept = {
            self.system.public: account_token(self.system, self.operator, name="SYS"),
            self.account.public: self.token(**body),
        }

    def token(self, **body: object) -> str:
        """Return a token of the account, made a minute before the server started."""
        return account_token(self.account, self.operator, **{"claims": {"iat": NOW - 60}, **body})

    def serve(self, store: ClaimStore | None = None) -> VirtualServer:
        """Start a server that keeps account JWTs in ``store``, or by default has the JWTs in ``kept``."""
        security = SecurityConfig(trust=self.trust, system_account=self.system.public)
        outside = ExternalServices(store or MemoryClaims(tuple(self.kept.items())), ServerKeys(), KnownZones())
        options = BrokerOptions(security=security, jetstream=self.jetstream)
        return VirtualServer(options, crypto=LibraryCrypto(), outside=outside)

    def user(self, user: Key, **body: object) -> str:
        """Return a token of a user of the account, made half a minute before the server started."""
        return user_token(user, self.account, **{"claims": {"iat": NOW - 30}, **body})


def login(server: VirtualServer, token: str, signer: Key | None, **options: object) -> VirtualClient:
    """Return a client that has read INFO, presented ``token`` and signed the nonce with ``signer``."""
    client = server.connect()
    info = json.loads(client.receive().removeprefix(b"INFO "))
    asked = {"verbose": False, "headers": True, "no_responders": True, "protocol": 1, "jwt": token, **options}
    if signer is not None:
        asked["sig"] = encode_base64url(signer.sign(info["nonce"].encode()))
    client.send(b"CONNECT " + json.dumps(asked).encode() + b"\r\n")
    return client


def enters(server: VirtualServer, token: str, user: Key | None) -> bool:
    """Return whether the login succeeds, asserting that a rejected client gets an authorization violation."""
    client = login(server, token, user)
    client.send(b"SUB x 1\r\nPUB x 0\r\n\r\n")
    answer = client.receive()
    assert answer in {b"MSG x 1 0\r\n\r\n", VIOLATION}, answer
    assert client.closed is (answer == VIOLATION)
    return answer != VIOLATION


def someone(world: World, **body: object) -> tuple[str, Key]:
    """Return the token and key of a fresh user of the account."""
    key = user_key()
    return world.user(key, **body), key
