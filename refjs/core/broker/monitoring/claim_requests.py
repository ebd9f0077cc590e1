"""System requests on ``$SYS.REQ.>`` that look up, update, list and delete account JWTs (EVT-REQ-006).

The type of account resolver determines which JWT requests the server supports. A memory resolver accepts only updates
for accounts that are in use. A cache resolver also stores updated JWTs, and supports list and delete requests. Only a
full resolver serves lookups for every account.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.account.claims.account_errors import find_account_errors
from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.claims.jwt import Claims, decode_jwt
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.subscription import Subscription
from refjs.core.broker.clients.claim_ledger import OLDER, ClaimRecord, validated_accounts_to_delete
from refjs.core.broker.clients.claim_lookups import LOOKUP, PACK, ClaimLookups, hash_stored_jwts
from refjs.core.broker.clients.claimed_accounts import ClaimedAccounts
from refjs.core.broker.monitoring.server_info import ServerDescription
from refjs.core.engine.engine import Engine
from refjs.core.types.json_members import Members
from refjs.core.types.json_text import encode_string_array, quote
from refjs.core.types.log_line import Level
from refjs.core.types.message import Message
from refjs.core.types.units import Subject

Handler = Callable[[str, Subject, bytes], None]

_OK: Final = 200
_FAILED: Final = 500
_UNKNOWN: Final = "n/a"
_ACCOUNT_TOKEN: Final = 3
_UNTRUSTED: Final = "account JWT issuer is not trusted"
_UNKNOWN_ISSUER: Final = "jwt: unknown issuer: jwt: issuer public key required"


@final
class ClaimRequests:
    """The system account services that manage account JWTs."""

    def __init__(
        self, engine: Engine, info: ServerDescription, accounts: ClaimedAccounts, lookups: ClaimLookups
    ) -> None:
        self._engine = engine
        self._info = info
        self._accounts = accounts
        self._store = accounts.store
        self._verify = engine.crypto.signature_matches
        self._lookups = lookups
        self._cached = " cache" if self._store.writable and not self._store.complete else ""
        self._failed = f"jwt update{self._cached} resulted in error"
        self._register_handler(b"$SYS.REQ.ACCOUNT.*.CLAIMS.UPDATE", self._handle_jwt_update)
        if self._store.writable:
            self._register_handler(b"$SYS.REQ.CLAIMS.UPDATE", self._handle_jwt_update)
            self._register_handler(b"$SYS.REQ.CLAIMS.LIST", self._reply_with_account_list)
            self._register_handler(b"$SYS.REQ.CLAIMS.DELETE", self._handle_account_delete)
        if self._store.complete:
            self._register_handler(LOOKUP, self._reply_with_account_jwt)
            self._register_handler(PACK, self._reply_with_all_jwts, queue=b"responder")

    def _register_handler(self, subject: Subject, handler: Handler, queue: bytes = b"") -> None:
        """Subscribe ``handler`` to the system requests on ``subject``, including those from routes and leaf nodes.

        The handler receives the account name from the request subject, or an empty string if the subject has none.
        """

        def receive(message: Message) -> bool:
            if self._lookups.is_own_request(message.reply):
                return False
            tokens = message.subject.decode("utf-8", "replace").split(".")
            handler(tokens[_ACCOUNT_TOKEN] if tokens[2] == "ACCOUNT" else "", message.reply, message.payload())
            return True

        self._engine.accounts.system.subscribe(Subscription(subject, queue, sink=receive))

    # -- queries ------------------------------------------------------------------------------------------------

    def _reply_with_account_jwt(self, account: str, reply: Subject, _body: bytes) -> None:
        if not is_public_key(account, Role.ACCOUNT):
            self._engine.log(Level.ERROR, f'DirResolver - Error looking up account "{account}": invalid public key')
            return
        token = self._store.load(account)
        if not token:
            self._engine.log(Level.DEBUG, f'DirResolver - Could not find account "{account}"')
        self._post_reply(reply, token)

    def _reply_with_account_list(self, _account: str, reply: Subject, _body: bytes) -> None:
        accounts = self._store.accounts()
        self._engine.log(Level.DEBUG, f"list request responded with {len(accounts)} account ids")
        members = Members()
        members.add_raw_json("data", encode_string_array(accounts))
        members.add_raw_json("server", self._info.next())
        self._post_reply(reply, members.to_json())

    def _reply_with_all_jwts(self, _account: str, reply: Subject, body: bytes) -> None:
        """Reply with every stored account JWT and deletion, followed by an empty message.

        If the hash in the request matches the hash of the stored JWTs, only the empty message is sent.
        """
        if body != hash_stored_jwts(self._store):
            for account in self._store.accounts():
                self._post_reply(reply, f"{account}|{self._store.load(account)}")
            for record in self._accounts.ledger.stored_deletions():
                self._post_reply(reply, f"-{record.account}|{record.token}")
        self._post_reply(reply, "")

    # -- updates ------------------------------------------------------------------------------------------------

    def _handle_jwt_update(self, named: str, reply: Subject, body: bytes) -> None:
        token = body.decode("utf-8", "replace")
        # The response names the account of the request subject, except on a full resolver [observed 2.15.4].
        label = named if named and not self._store.complete else _UNKNOWN
        try:
            signed = decode_jwt(token, self._verify)
            if self._has_untrusted_issuer(signed) and (
                self._store.writable or self._accounts.get_loaded_claims(named) is not None
            ):
                label = label if named else signed.subject
                raise ClaimsError(_UNTRUSTED if self._store.writable else _UNKNOWN_ISSUER)  # noqa: TRY301
            claims = self._accounts.parse_and_verify_jwt(token)
        except ClaimsError as error:
            self._refuse_update(reply, label, f"{self._failed} - {error}")
            return
        account = claims.claims.subject
        found = find_account_errors(claims, self._verify) if self._store.writable else []
        if named not in {"", account}:
            self._refuse_update(reply, named, f"{self._failed} - subject does not match jwt content")
        elif found:
            failed = f"jwt update{self._cached}" if self._cached else "jwt"
            self._refuse_update(reply, account, f"{failed} validation failed - validation errors: [{' '.join(found)}]")
        else:
            self._store_and_apply_jwt(reply, claims.claims)

    def _has_untrusted_issuer(self, claims: Claims) -> bool:
        return self._engine.profile.strict_jwts and not self._accounts.trust.is_trusted_issuer(claims.issuer)

    def _store_and_apply_jwt(self, reply: Subject, claims: Claims) -> None:
        """Store an account JWT if the resolver allows it, and apply the JWT if the account is in use."""
        account = claims.subject
        if self._store.writable and self._accounts.should_store_jwt(account):
            fault = self._accounts.ledger.store_jwt(claims)
            if not fault:
                self._accounts.apply_saved_jwt(account, claims.token)
        elif self._accounts.get_loaded_claims(account) is not None:
            fault = self._update_claims_in_memory(claims)
        else:
            # A cache may hold an older JWT of the unused account, which the next login must not get.
            self._accounts.apply_record_if_newer(ClaimRecord(account, claims.token, received=self._engine.now))
            self._confirm_update(reply, account, f"jwt update{self._cached} skipped")
            return
        if fault:
            self._refuse_update(reply, account, f"{self._failed} - {fault}")
        else:
            self._confirm_update(reply, account, f"jwt updated{self._cached}")

    def _update_claims_in_memory(self, claims: Claims) -> str:
        known = self._accounts.get_loaded_claims(claims.subject)
        if self._engine.profile.strict_jwts and known is not None and claims.issued_at < known.claims.issued_at:
            return OLDER
        return self._accounts.apply_updated_jwt(claims.subject, claims.token)

    def _confirm_update(self, reply: Subject, account: str, message: str) -> None:
        self._engine.log(Level.DEBUG, f"{message} - {account}")
        self._send_response(reply, "data", f'{{"account":{quote(account)},"code":{_OK},"message":{quote(message)}}}')

    def _refuse_update(self, reply: Subject, account: str, text: str) -> None:
        words, _, reason = text.partition(" - ")
        self._engine.log(Level.ERROR, f"{words} - {account} - {reason}")
        self._send_response(
            reply, "error", f'{{"account":{quote(account)},"code":{_FAILED},"description":{quote(text)}}}'
        )

    def _handle_account_delete(self, _account: str, reply: Subject, body: bytes) -> None:
        """Delete the accounts that are listed in an operator's self-signed JWT."""
        about = ""
        try:
            claims = decode_jwt(body.decode("utf-8", "replace"), self._verify)
            about = claims.subject
            accounts = validated_accounts_to_delete(
                claims, self._accounts.trust, self._store, self._engine.accounts.system.name
            )
        except ClaimsError as error:
            self._refuse_deletion(reply, f"delete accounts request by {about} failed - {error}")
            return
        failures: list[str] = []
        for account in accounts:
            fault = self._accounts.ledger.delete_account_jwt(account, claims)
            if fault:
                failures.append(fault)
            else:
                self._engine.log(Level.DEBUG, f"Disable account {account} due to remove")
                self._accounts.unload_account(account)
        message = f"deleted {len(accounts) - len(failures)} accounts"
        if failures:
            self._refuse_deletion(reply, f"{message}, failed for {len(failures)} - " + "\n".join(failures))
        else:
            self._engine.log(Level.DEBUG, message)
            self._send_response(reply, "data", f'{{"code":{_OK},"message":{quote(message)}}}')

    def _refuse_deletion(self, reply: Subject, text: str) -> None:
        self._engine.log(Level.ERROR, text.replace("\n", "; "))
        self._send_response(reply, "error", f'{{"code":{_FAILED},"description":{quote(text)}}}')

    # -- responses ----------------------------------------------------------------------------------------------

    def _send_response(self, reply: Subject, name: str, value: str) -> None:
        members = Members()
        members.add_raw_json("server", self._info.next())
        members.add_raw_json(name, value)
        self._post_reply(reply, members.to_json())

    def _post_reply(self, reply: Subject, text: str) -> None:
        if reply:
            self._engine.router.post_unheld(self._engine.accounts.system, reply, b"", 0, text.encode())
