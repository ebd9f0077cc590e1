"""Fetching of account JWTs from other servers, and the logins that wait for an account (PRO-AUT-021).

A directory resolver asks for a missing JWT on ``$SYS.REQ.ACCOUNT.<account>.CLAIMS.LOOKUP``, and for all JWTs on
``$SYS.REQ.CLAIMS.PACK``. These are nats-server's own requests, so they also work across a leaf node connection.
"""

import hashlib
from collections.abc import Callable
from typing import Final, final

from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.external_services import ClaimStore
from refjs.core.account.subscription import Subscription
from refjs.core.broker.clients.claim_ledger import ClaimRecord
from refjs.core.broker.clients.claimed_accounts import ClaimedAccounts
from refjs.core.engine.engine import Engine, Worker
from refjs.core.engine.secrets import TOKEN_SIZE
from refjs.core.engine.timers import Timer
from refjs.core.types.log_line import Level
from refjs.core.types.message import Message
from refjs.core.types.units import Nanos, Subject

LOOKUP: Final = b"$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP"
PACK: Final = b"$SYS.REQ.CLAIMS.PACK"
_PACKED: Final = b"pack"
_HASH_SIZE: Final = 32
ALL_ACCOUNTS: Final = "*"
"""Stands for every account in ``delay_account_logins``. An account's name is its public key."""


@final
class _Delay:
    """A reason why the logins to an account must wait, which ends by itself after a timeout."""

    def __init__(self, name: str, end: Callable[[str], None]) -> None:
        self.timer = Timer(lambda _now: end(name))
        self.unanswered = 0
        """The number of servers that have yet to answer a lookup, or 0 if the number is unknown."""


@final
class ClaimLookups(Worker):
    """Loads accounts on demand, and resumes each login after its account is ready."""

    def __init__(self, engine: Engine, accounts: ClaimedAccounts) -> None:
        self._engine = engine
        self._accounts = accounts
        self._store = accounts.store
        self._system = engine.accounts.system
        self._lookups: dict[str, _Delay] = {}
        self._holds: dict[str, _Delay] = {}
        self._waiting: list[tuple[str, Callable[[], None]]] = []
        self.has_reached_majority: Callable[[], bool] = lambda: True
        """Returns whether enough servers have been reached since the start to know of every revocation."""
        self._inbox = b"$SYS._INBOX.%b." % engine.secrets.token(TOKEN_SIZE)
        self._pack_timer = Timer(self._on_pack_request_timer)
        if self._store.writable:
            accounts.fetch = self._start_lookup
            self._system.subscribe(Subscription(self._inbox + b"*", sink=self._handle_lookup_or_pack_reply))
            self._system.observers.append(self._query_newly_seen_resolver)
        if self._store.complete:
            engine.timers.set(self._pack_timer, engine.now + self._store.interval)

    def is_own_request(self, reply: Subject) -> bool:
        """Return whether a request with this reply subject came from this server's resolver."""
        return reply.startswith(self._inbox)

    # -- logins -------------------------------------------------------------------------------------------------

    def load_account_for_login(self, name: str, resume: Callable[[], None]) -> bool:
        """Load the account ``name`` for a login, and return whether the login can be decided now.

        If the result is False, ``resume`` is called later, whether or not the account could be loaded.
        """
        found = self._accounts.find(name)
        if isinstance(found, str) or self._accounts.is_expired(name):
            self._start_lookup(name)
        if self._is_account_ready(name):
            return True
        self._waiting.append((name, resume))
        return False

    def delay_account_logins(self, name: str, timeout: Nanos) -> None:
        """Delay the logins to an account until ``resume_account_logins`` is called or ``timeout`` has passed."""
        self.resume_account_logins(name)
        self._holds[name] = delay = _Delay(name, self.resume_account_logins)
        self._engine.timers.set(delay.timer, self._engine.now + timeout)

    def resume_account_logins(self, name: str) -> None:
        """End the delay that ``delay_account_logins`` started."""
        self._release_delayed_logins(self._holds.pop(name, None))

    def work(self) -> None:
        waiting, self._waiting = self._waiting, []
        for name, resume in waiting:
            if self._is_account_ready(name):
                resume()
            else:
                self._waiting.append((name, resume))

    def _is_account_ready(self, name: str) -> bool:
        """Return whether nothing delays the account or any account that it imports from, directly or indirectly."""
        if not self._lookups and not self._holds:
            return True
        return ALL_ACCOUNTS not in self._holds and not any(
            each in self._lookups or each in self._holds for each in self._accounts.account_and_exporters(name)
        )

    def _release_delayed_logins(self, delay: _Delay | None) -> None:
        if delay is not None:
            self._engine.timers.cancel_and_release(delay.timer)
            self._engine.wake(self)

    # -- lookups ------------------------------------------------------------------------------------------------

    def _start_lookup(self, name: str) -> None:
        """Start a lookup, unless one is pending or nobody could answer it.

        A cluster member always waits, because its routes may be about to connect.
        """
        if not self._store.writable or name in self._lookups or not is_public_key(name, Role.ACCOUNT):
            return
        if self._find_lookup_responders(name) or not self._engine.cluster_view.is_standalone:
            self._lookups[name] = delay = _Delay(name, self._on_lookup_timeout)
            self._engine.timers.set(delay.timer, self._engine.now + self._store.timeout)
            self._send_lookup(name)

    def _find_lookup_responders(self, name: str) -> list[Subscription]:
        """Return the subscriptions of clients and other servers that receive a lookup of the account ``name``."""
        return [each for each in self._system.matching_subscriptions(_build_lookup_subject(name)) if each.sink is None]

    def _send_lookup(self, name: str) -> None:
        responders = [each for each in self._find_lookup_responders(name) if each.subject == LOOKUP]
        # One subscription of a leaf node can stand for any number of servers.
        self._lookups[name].unanswered += len(responders) if all(each.peer for each in responders) else 0
        self._engine.router.post_unheld(self._system, _build_lookup_subject(name), self._inbox + name.encode(), 0, b"")

    def _on_lookup_timeout(self, name: str) -> None:
        self._engine.log_rate_limited(Level.WARN, "Account fetch failed: fetching jwt timed out")
        self._release_delayed_logins(self._lookups.pop(name))

    def _handle_lookup_or_pack_reply(self, message: Message) -> bool:
        """Handle a reply to a lookup or to a pack request."""
        topic, text = message.target[len(self._inbox) :], message.payload().decode("utf-8", "replace")
        if topic == _PACKED:
            for line in text.splitlines():
                name, _, token = line.partition("|")
                self._accounts.apply_record_if_newer(
                    ClaimRecord(name.removeprefix("-"), token, is_deletion=name.startswith("-"))
                )
            return True
        name = topic.decode("utf-8", "replace")
        delay = self._lookups.get(name)
        is_new = self._accounts.apply_record_if_newer(ClaimRecord(name, text), is_wanted=delay is not None)
        if delay is not None:
            delay.unanswered -= 1
            if is_new:
                self._accounts.find(name)  # This starts the lookups of the accounts that it imports from.
            if is_new or delay.unanswered == 0 or (text and not isinstance(self._accounts.find(name), str)):
                self._release_delayed_logins(self._lookups.pop(name))
        return True

    # -- synchronization ----------------------------------------------------------------------------------------

    def _query_newly_seen_resolver(self, subscription: Subscription, delta: int) -> None:
        """Query a full resolver as soon as it becomes reachable."""
        if delta <= 0 or not (subscription.peer or subscription.link is not None):
            return
        if subscription.subject == LOOKUP:
            for name in self._lookups:
                self._send_lookup(name)
        # Cluster members compare their records directly (``cluster.accounts.claim_sync``).
        elif subscription.subject == PACK and not subscription.peer:
            self._send_jwt_pack_request()

    def _on_pack_request_timer(self, now: Nanos) -> None:
        self._engine.timers.set(self._pack_timer, now + self._store.interval)
        if any(each.sink is None for each in self._system.matching_subscriptions(PACK)):
            self._send_jwt_pack_request()

    def _send_jwt_pack_request(self) -> None:
        self._engine.router.post_unheld(self._system, PACK, self._inbox + _PACKED, 0, hash_stored_jwts(self._store))


def hash_stored_jwts(store: ClaimStore) -> bytes:
    """Return the XOR of the SHA-256 hashes of the stored JWTs, which is the body of a pack request (EVT-REQ-006)."""
    value = 0
    for account in store.accounts():
        value ^= int.from_bytes(hashlib.sha256(store.load(account).encode()).digest(), "big")
    return value.to_bytes(_HASH_SIZE, "big")


def _build_lookup_subject(name: str) -> Subject:
    return LOOKUP.replace(b"*", name.encode())
