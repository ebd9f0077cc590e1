"""No connection outlives the JWT of its user or its account, whenever it logs in."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.account.external_services import MemoryClaims
from refjs.core.types.units import SECOND
from refjs.testing.identities import account_key, account_token, user_key, user_token
from refjs.testing.virtual import VirtualClient
from tests.core.broker.callout_service import Service, response, user_of
from tests.core.broker.operator_world import NOW, World, login

pytestmark = pytest.mark.req("PRO-AUT-004", "PRO-AUT-006")

TICKS = 4
"""The number of moments in each second at which a client may log in."""
LAST_SECOND = 4


class ExpiringAccount:
    """A server with an account whose users log in directly or through another account's auth callout.

    The two accounts import from each other, so loading one looks up the other.
    """

    def __init__(self, lifetime: int) -> None:
        self._key, service_key = account_key(), user_key()
        self._world = World(
            authorization={"auth_users": [service_key.public], "allowed_accounts": [self._key.public]},
            exports=[{"subject": "auth", "type": "stream"}],
            imports=[{"subject": "app", "type": "stream", "account": self._key.public}],
        )
        self._store = MemoryClaims()
        self.store_jwt(lifetime)
        self.server = self._world.serve(self._store)
        self._service_key = service_key
        self._service: Service | None = None

    def store_jwt(self, lifetime: int) -> None:
        """Give the resolver a JWT that expires ``lifetime`` seconds after the start, without notifying the server."""
        self._world.kept[self._key.public] = account_token(
            self._key,
            self._world.operator,
            claims={"exp": NOW + lifetime},
            exports=[{"subject": "app", "type": "stream"}],
            imports=[{"subject": "auth", "type": "stream", "account": self._world.account.public}],
        )
        self._store.replace(tuple(self._world.kept.items()))

    def log_in(self, lifetime: int, *, uses_callout: bool) -> VirtualClient:
        """Log in a new user whose JWT expires ``lifetime`` seconds after the start."""
        key, world = user_key(), self._world
        if not uses_callout:
            return login(self.server, user_token(key, self._key, claims={"exp": NOW + lifetime}), key)
        if self._service is None:  # Connecting earlier would always load the account at a whole second.
            self._service = Service(self.server, login(self.server, world.user(self._service_key), self._service_key))
        self._service.client.receive()
        client = login(self.server, world.user(key), key)
        reply, request = self._service.take()
        user = user_of(request, self._key, account="", exp=NOW + lifetime)
        self._service.answer(reply, response(request, world.account, jwt=user))
        return client


@given(
    account_lifetime=st.sampled_from([1, 2, 60]),
    user_lifetime=st.sampled_from([60, 1, 2]),
    logins=st.dictionaries(st.integers(0, 3 * TICKS), st.booleans(), min_size=1, max_size=6),
)
def test_connections_are_open_until_a_jwt_expires_and_closed_one_second_later(
    account_lifetime: int, user_lifetime: int, logins: dict[int, bool]
) -> None:
    """An expiry timer runs for whole seconds, so it fires less than one second after ``exp``."""
    account, clients = ExpiringAccount(account_lifetime), []
    expiry = min(account_lifetime, user_lifetime)
    for tick in range(LAST_SECOND * TICKS):
        if tick in logins:
            clients.append(account.log_in(user_lifetime, uses_callout=logins[tick]))
        if tick // TICKS != expiry:
            assert [client.closed for client in clients] == [tick // TICKS > expiry] * len(clients)
        account.server.advance(SECOND // TICKS)


@pytest.mark.parametrize("uses_callout", [False, True])
def test_immediate_reconnect_after_account_expiry_uses_the_renewed_jwt(*, uses_callout: bool) -> None:
    """The login makes the server load the renewed JWT, and the connection ends when that JWT expires."""
    account = ExpiringAccount(1)
    first = account.log_in(60, uses_callout=uses_callout)
    account.store_jwt(3)
    account.server.advance(SECOND)
    second = account.log_in(60, uses_callout=uses_callout)
    assert (first.closed, second.closed) == (True, False)
    account.server.advance(2 * SECOND)
    assert second.receive().endswith(b"-ERR 'Account Authentication Expired'\r\n")
