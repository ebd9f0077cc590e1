"""Secrets come from the cryptography library if there is one, and otherwise from the seeded generator."""

import json
from collections.abc import Callable

import pytest

from refjs.core.account.claims.jwt import decode_base64url
from refjs.core.account.claims.nkey import decode_public_key
from refjs.core.account.config import (
    AccountConfig,
    CalloutConfig,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    UserConfig,
)
from refjs.core.account.crypto import Crypto
from refjs.core.engine.options import BrokerOptions
from refjs.server.machine.crypto import LibraryCrypto
from refjs.testing.identities import account_key, user_key
from refjs.testing.virtual import VirtualServer
from tests.support.virtual_api import enter

_ASKED = AccountConfig("A", users=(UserConfig("a", "a"),), service_exports=(ServiceExport("ask"),))
_ASKING = AccountConfig("B", users=(UserConfig("b", "b"),), service_imports=(ServiceImport("A", "ask"),))
_HOME = AccountConfig("AUTH", users=(UserConfig("auth", "auth"),))


def _server(security: SecurityConfig, crypto: Crypto | None) -> VirtualServer:
    """Return a server whose seed is always the same."""
    return VirtualServer(BrokerOptions(security=security, jetstream=False), seed=7, crypto=crypto)


def _challenge(crypto: Crypto | None) -> bytes:
    """Return the nonce of the first INFO."""
    server = _server(SecurityConfig(users=(UserConfig(nkey=user_key().public),)), crypto)
    nonce = json.loads(server.connect().receive().removeprefix(b"INFO "))["nonce"]
    assert isinstance(nonce, str)
    assert len(nonce) == 15
    return nonce.encode()


def _way_back(crypto: Crypto | None) -> bytes:
    """Return the reply subject of the first request to a service in another account."""
    server = _server(SecurityConfig(accounts=(_ASKED, _ASKING)), crypto)
    service, client = enter(server, "a"), enter(server, "b")
    service.send(b"SUB ask 1\r\n")
    client.send(b"PUB ask inbox 0\r\n\r\n")
    return service.receive().split()[3]


def _question(crypto: Crypto | None) -> tuple[bytes, bytes]:
    """Return the reply subject of the first auth callout request, and the user key that the response must name."""
    callout = CalloutConfig(account_key().public, "AUTH", ("auth",))
    server = _server(SecurityConfig(accounts=(_HOME,), callout=callout), crypto)
    service = enter(server, "auth")
    service.send(b"SUB $SYS.REQ.USER.AUTH 1\r\n")
    enter(server, "bob")
    head, _, token = service.receive().partition(b"\r\n")
    user = json.loads(decode_base64url(token.split(b".")[1].decode()))["nats"]["user_nkey"]
    return head.split()[3], decode_public_key(user)[1]


def _inbox(crypto: Crypto | None) -> bytes:
    return _question(crypto)[0]


def _key(crypto: Crypto | None) -> bytes:
    return _question(crypto)[1]


@pytest.mark.req("PRO-INF-005", "PRO-ACC-003", "PRO-AUT-006")
@pytest.mark.parametrize("secret", [_challenge, _way_back, _inbox, _key])
def test_secrets_do_not_depend_on_the_seed_with_real_crypto(secret: Callable[[Crypto | None], bytes]) -> None:
    """Two servers with the same seed and real cryptography generate different secrets."""
    assert secret(LibraryCrypto()) != secret(LibraryCrypto())


@pytest.mark.req("PRO-INF-005", "PRO-ACC-003", "PRO-AUT-006")
@pytest.mark.parametrize("secret", [_challenge, _way_back, _inbox, _key])
def test_secrets_are_deterministic_without_crypto(secret: Callable[[Crypto | None], bytes]) -> None:
    """Two servers with the same seed and no cryptography generate the same secrets."""
    assert secret(None) == secret(None)


@pytest.mark.req("PRO-INF-005")
def test_nonce_does_not_use_the_seeded_generator() -> None:
    """Other random values reveal nothing about the next nonce, because it does not come from their generator."""
    server = _server(SecurityConfig(users=(UserConfig(nkey=user_key().public),)), LibraryCrypto())
    before = server.broker.engine.rng.state
    first, second = (json.loads(server.connect().receive().removeprefix(b"INFO "))["nonce"] for _ in range(2))

    assert first != second
    assert server.broker.engine.rng.state == before


def test_secrets_have_the_same_format_with_and_without_crypto() -> None:
    """Each random token of a reply subject has six base 62 characters, and a generated key has 32 bytes."""
    for crypto in (LibraryCrypto(), None):
        tokens = _way_back(crypto).split(b".")
        assert tokens[0] == b"_R_"
        assert [len(token) for token in tokens[1:]] == [6, 6]
        assert all(token.isalnum() for token in tokens[1:])
        assert len(_key(crypto)) == 32
