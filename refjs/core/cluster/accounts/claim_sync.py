"""Synchronization of the account JWTs in the servers' resolver directories (PRO-AUT-021).

Two servers exchange a digest of their JWTs as soon as they can reach each other, and then at the resolver's interval.
If the digests differ, each server sends all of its records, and ``ClaimedAccounts.apply_record_if_newer`` keeps the
newer ones.

A starting server may have missed a revocation. Its logins therefore wait until it has the records of all servers that
it knows, but for no longer than the resolver's timeout. After that, they are refused until the server has reached a
majority of its cluster, which includes a server with every JWT that a majority has stored.
"""

from collections.abc import Iterable
from typing import final

from refjs.core.broker.clients.claim_ledger import ClaimRecord
from refjs.core.broker.clients.claim_lookups import ALL_ACCOUNTS, ClaimLookups, hash_stored_jwts
from refjs.core.broker.clients.claimed_accounts import ClaimedAccounts
from refjs.core.cluster.accounts.notes import CLAIMS_DIGEST, CLAIMS_RECORD, CLAIMS_SENT, NoteReceiver, Notes
from refjs.core.cluster.groups.logs import META
from refjs.core.engine.engine import Engine
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.units import Nanos, ServerId


@final
class ClaimSync(NoteReceiver):
    """Brings the directories of this server and its peers to the same state."""

    def __init__(self, notes: Notes, accounts: ClaimedAccounts, lookups: ClaimLookups, engine: Engine) -> None:
        self._notes = notes
        self._accounts = accounts
        self._store = accounts.store
        self._trust = accounts.trust
        self._due = engine.now + self._store.interval
        self._engine = engine
        self._lookups = lookups
        self._awaited: set[str] = set()
        """The servers whose records the logins wait for."""
        self._reached: set[str] = set()
        """The other servers that have been online since the start."""
        self._has_majority = False
        lookups.has_reached_majority = self._has_reached_majority
        self.has_delayed_logins = False

    def delay_logins_until_synced(self, peers: Iterable[str]) -> None:
        """Delay all logins until ``peers`` have sent their records, and at least one server has done so."""
        self.has_delayed_logins = True
        self._awaited.update(peers)
        self._lookups.delay_account_logins(ALL_ACCOUNTS, self._store.timeout)

    def _has_reached_majority(self) -> bool:
        """Return whether that has ever happened. Only JetStream has members, so other clusters count their routes."""
        if not self._has_majority:
            view = self._engine.cluster_view
            members = {each.name for each in view.members(META)} if self._engine.options.jetstream else set()
            reached = len(self._reached & members if members else self._reached)
            self._has_majority = 2 * (reached + 1) > (len(members) or view.configured_peers + 1)
        return self._has_majority

    def _mark_peer_synced(self, peer: ServerId) -> None:
        self._awaited.discard(peer)
        if not self._awaited and self._has_reached_majority():
            self._lookups.resume_account_logins(ALL_ACCOUNTS)

    def on_peer_online(self, peer: ServerId) -> None:
        if not self._has_reached_majority():  # An older server, or one without a directory, never confirms its records.
            self._lookups.delay_account_logins(ALL_ACCOUNTS, self._store.timeout)
        self._reached.add(peer)
        self._awaited.add(peer)
        self._request_records_by_digest([peer], wants_digest=True)

    def request_newer_jwts_if_due(self, now: Nanos) -> None:
        """Ask all peers for newer records if the interval has passed, or if a reload may have changed the trust."""
        if now >= self._due or self._trust is not self._accounts.trust:
            self._due, self._trust = now + self._store.interval, self._accounts.trust
            self._request_records_by_digest(list(self._notes.peers), wants_digest=False)

    def receive(self, sender: ServerId, topic: int, body: Reader) -> None:
        if topic == CLAIMS_RECORD:
            self._accounts.apply_record_if_newer(ClaimRecord(body.text(), body.text(), body.read_bool(), body.u64()))
        elif topic == CLAIMS_SENT:
            self._mark_peer_synced(sender)
        elif topic == CLAIMS_DIGEST:
            if body.blob() == hash_stored_jwts(self._store):  # Versions up to 0.5.0 send no ``CLAIMS_SENT``.
                self._mark_peer_synced(sender)
            else:
                if body.read_bool():
                    self._request_records_by_digest([sender], wants_digest=False)
                self._send_records(sender)
            self._notes.send([sender], CLAIMS_SENT, Writer())

    def _send_records(self, peer: ServerId) -> None:
        for record in self._accounts.ledger.list_jwts_and_deletions():
            out = Writer()
            out.text(record.account)
            out.text(record.token)
            out.write_bool(record.is_deletion)
            out.u64(record.received)
            self._notes.send([peer], CLAIMS_RECORD, out)

    def _request_records_by_digest(self, peers: list[ServerId], *, wants_digest: bool) -> None:
        """Ask ``peers`` for their records. With ``wants_digest``, they also ask for this server's records."""
        if peers:
            out = Writer()
            out.blob(hash_stored_jwts(self._store))
            out.write_bool(wants_digest)
            self._notes.send(peers, CLAIMS_DIGEST, out)
