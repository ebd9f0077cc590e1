"""System requests on ``$SYS.REQ.>`` that look up, update, list and delete account JWTs (EVT-REQ-006).

The type of account resolver determines which JWT requests the server supports. A memory resolver accepts only updates
for accounts that are in use. A cache resolver also stores updated JWTs, and supports list and delete requests. Only a
full resolver serves lookups for every account.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Final, TypeAlias, final

from refjs.account.claims.account_errors import faults
from refjs.account.claims.claim_fields import ClaimsError
from refjs.account.claims.claim_token import read_account
from refjs.account.claims.jwt import Claims, read_token
from refjs.account.claims.nkey import Role, is_public
from refjs.account.subscription import Subscription
from refjs.broker.clients.claimed_accounts import ClaimedAccounts
from refjs.broker.monitoring.server_info import ServerDescription
from refjs.engine.engine import Engine
from refjs.types.json_members import Members
from refjs.types.json_text import quote, string_array
from refjs.types.log_line import Level
from refjs.types.message import Message
from refjs.types.units import Subject

Handler: TypeAlias = Callable[[str, Subject, bytes], None]

_OK: Final = 200
_FAILED: Final = 500
_UNKNOWN: Final = "n/a"
_ACCOUNT_TOKEN: Final = 3
_HASH_SIZE: Final = 32


@final
class ClaimRequests:
    """The system account services that manage account JWTs."""

    def __init__(self, engine: Engine, info: ServerDescription, accounts: ClaimedAccounts) -> None:
        self._engine = engine
        self._info = info
        self._accounts = accounts
        self._store = accounts.store
        self._verify = engine.crypto.signature_matches
        self._serve("$SYS.REQ.ACCOUNT.*.CLAIMS.UPDATE", self._update)
        if self._store.writable:
            self._serve("$SYS.REQ.CLAIMS.UPDATE", self._update)
            self._serve("$SYS.REQ.CLAIMS.LIST", self._list)
            self._serve("$SYS.REQ.CLAIMS.DELETE", self._delete)
        if self._store.complete:
            self._serve("$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP", self._look_up)
            self._serve("$SYS.REQ.CLAIMS.PACK", self._pack)

    def _serve(self, subject: str, handler: Handler) -> None:
        """Subscribe ``handler`` to the system requests on ``subject``.

        The handler receives the account name from the request subject, or an empty string if the subject has none.
        """

        def receive(message: Message) -> bool:
            tokens = message.subject.decode("utf-8", "replace").split(".")
            handler(tokens[_ACCOUNT_TOKEN] if tokens[2] == "ACCOUNT" else "", message.reply, message.payload())
            return True

        # In a cluster, advertise the subscription so that other servers forward matching requests.
        local = self._engine.cluster_view.is_standalone
        self._engine.accounts.system.subscribe(Subscription(subject.encode(), sink=receive, local=local))

    # -- queries ------------------------------------------------------------------------------------------------

    def _look_up(self, account: str, reply: Subject, _body: bytes) -> None:
        if not is_public(account, Role.ACCOUNT):
            self._engine.log(Level.ERROR, f'DirResolver - Error looking up account "{account}": invalid public key')
            return
        token = self._store.load(account)
        if not token:
            self._engine.log(Level.DEBUG, f'DirResolver - Could not find account "{account}"')
        self._send(reply, token)

    def _list(self, _account: str, reply: Subject, _body: bytes) -> None:
        accounts = self._store.accounts()
        self._engine.log(Level.DEBUG, f"list request responded with {len(accounts)} account ids")
        members = Members()
        members.raw("data", string_array(accounts))
        members.raw("server", self._info.next())
        self._send(reply, members.done())

    def _pack(self, _account: str, reply: Subject, body: bytes) -> None:
        """Reply with every stored account JWT, followed by an empty message.

        If the hash in the request matches the hash of the stored JWTs, only the empty message is sent.
        """
        tokens = {account: self._store.load(account) for account in self._store.accounts()}
        if body.decode("utf-8", "replace") != _hash(tokens):
            for account, token in tokens.items():
                self._send(reply, f"{account}|{token}")
        self._send(reply, "")

    # -- updates ------------------------------------------------------------------------------------------------

    def _update(self, named: str, reply: Subject, body: bytes) -> None:
        token = body.decode("utf-8", "replace")
        try:
            claims = read_account(token, self._verify)
        except ClaimsError as error:
            self._refuse_update(reply, _UNKNOWN, f"jwt update resulted in error - {error}")
            return
        account = claims.claims.subject
        found = faults(claims, self._verify)
        if named not in {"", account}:
            self._refuse_update(reply, named, "jwt update resulted in error - subject does not match jwt content")
        elif found:
            self._refuse_update(reply, account, f"jwt validation failed - validation errors: [{' '.join(found)}]")
        else:
            self._take(reply, account, token)

    def _take(self, reply: Subject, account: str, token: str) -> None:
        """Store an account JWT if the resolver allows it, and apply the JWT if the account is in use."""
        known = self._accounts.known(account) is not None
        cached = " cache" if self._store.writable and not self._store.complete else ""
        if self._store.complete or (self._store.writable and known):
            fault = self._store.save(account, token)
            if not fault:
                self._accounts.saved(account, token)
        elif known:
            fault = self._accounts.update(account, token)
        else:
            self._done(reply, account, f"jwt update{cached} skipped")
            return
        if fault:
            self._refuse_update(reply, account, f"jwt update resulted in error - {fault}")
        else:
            self._done(reply, account, f"jwt updated{cached}")

    def _done(self, reply: Subject, account: str, message: str) -> None:
        self._engine.log(Level.DEBUG, f"{message} - {account}")
        self._answer(reply, "data", f'{{"account":{quote(account)},"code":{_OK},"message":{quote(message)}}}')

    def _refuse_update(self, reply: Subject, account: str, text: str) -> None:
        words, _, reason = text.partition(" - ")
        self._engine.log(Level.ERROR, f"{words} - {account} - {reason}")
        self._answer(reply, "error", f'{{"account":{quote(account)},"code":{_FAILED},"description":{quote(text)}}}')

    def _delete(self, _account: str, reply: Subject, body: bytes) -> None:
        """Delete the accounts that are listed in an operator's self-signed JWT."""
        about = ""
        try:
            claims = read_token(body.decode("utf-8", "replace"), self._verify)
            about = claims.subject
            accounts = self._deletable(claims)
        except ClaimsError as error:
            text = f"delete accounts request by {about} failed - {error}"
            self._engine.log(Level.ERROR, text)
            self._answer(reply, "error", f'{{"code":{_FAILED},"description":{quote(text)}}}')
            return
        deleted = [account for account in accounts if not self._store.delete(account)]
        for account in deleted:
            self._engine.log(Level.DEBUG, f"Disable account {account} due to remove")
            self._accounts.forget(account)
        message = f"deleted {len(deleted)} accounts"
        self._engine.log(Level.DEBUG, message)
        self._answer(reply, "data", f'{{"code":{_OK},"message":{quote(message)}}}')

    def _deletable(self, claims: Claims) -> tuple[str, ...]:
        """Return the accounts that a delete request lists. Raise ``ClaimsError`` if the request is not allowed."""
        if claims.subject != claims.issuer:
            raise ClaimsError("not self signed")
        if not self._accounts.trust.trusts(claims.issuer):
            raise ClaimsError("not trusted")
        if not self._store.deletes:
            raise ClaimsError("delete must be enabled in server config")
        accounts = claims.body.texts("accounts") if claims.body.kind_of("accounts") == "array" else None
        if accounts is None or not all(is_public(account, Role.ACCOUNT) for account in accounts):
            raise ClaimsError("malformed request")
        if self._engine.accounts.system.name in accounts:
            raise ClaimsError("not allowed to delete system account")
        return accounts

    # -- responses ----------------------------------------------------------------------------------------------

    def _answer(self, reply: Subject, name: str, value: str) -> None:
        members = Members()
        members.raw("server", self._info.next())
        members.raw(name, value)
        self._send(reply, members.done())

    def _send(self, reply: Subject, text: str) -> None:
        if reply:
            self._engine.router.post(self._engine.accounts.system, reply, b"", 0, text.encode())


def _hash(tokens: dict[str, str]) -> str:
    """Return the XOR of the SHA-256 hashes of a set of JWTs, in hexadecimal [observed 2.15.1]."""
    value = 0
    for token in tokens.values():
        value ^= int.from_bytes(hashlib.sha256(token.encode()).digest(), "big")
    return value.to_bytes(_HASH_SIZE, "big").hex()
