"""Loading of an operator-mode account on every server as soon as one server uses it (CLU-ACC-001).

A server must have loaded an account to answer its JetStream requests, to host its streams and to apply its imports.
Every loaded account advertises the subscriptions of its built-in services. That interest makes the other servers load
the account, and their interest in turn shows that they have done so.
"""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.broker.clients.claim_lookups import ClaimLookups
from refjs.core.cluster.accounts.notes import Notes
from refjs.core.engine.accounts import AccountWatcher
from refjs.core.types.units import SECOND, Nanos

_WAIT_MAX: Final[Nanos] = SECOND
"""How long the first logins to an account wait for a server that is silent or lacks the account's JWT."""


@final
class FirstLogins(AccountWatcher):
    """Delays the logins to a newly loaded account until the other servers have loaded it.

    Without the delay, a client's first request could be published before the server that must answer it has
    subscribed, and would be lost.
    """

    def __init__(self, notes: Notes, lookups: ClaimLookups) -> None:
        self._notes = notes
        self._lookups = lookups

    def on_account_added(self, account: Account) -> None:
        missing = {str(peer) for peer in self._notes.peers} - {each.peer for each in account.subscriptions()}
        if missing:
            self._lookups.delay_account_logins(account.name, _WAIT_MAX)
            account.observers.append(_Awaited(self._lookups, account.name, missing).release_logins_when_ready)

    def on_account_changed(self, account: Account) -> None:
        """Do nothing, because the other servers have already loaded the account."""

    def on_account_removed(self, account: Account) -> None:
        """Do nothing, because the delay ends by itself."""


@final
class _Awaited:
    """The servers that have not yet advertised interest in an account."""

    def __init__(self, lookups: ClaimLookups, name: str, missing: set[str]) -> None:
        self._lookups = lookups
        self._name = name
        self._missing = missing

    def release_logins_when_ready(self, subscription: Subscription, _delta: int) -> None:
        if subscription.peer in self._missing:
            self._missing.remove(subscription.peer)
            if not self._missing:
                self._lookups.resume_account_logins(self._name)
