"""Both sides of the leaf node handshake: INFO, CONNECT and the confirming INFO (catalogue LEAF-CON, LEAF-AUT)."""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.connection_kind import ConnectionKind
from refjs.core.account.verdict import Admitted, Hashed, LoginRefused, Undecided
from refjs.core.broker.clients.authenticator import Authenticator
from refjs.core.broker.clients.login import rejected_user_log_suffix
from refjs.core.broker.clients.static_users import finish_bcrypt_check_now
from refjs.core.broker.leafnodes.leafnode_link import LeafLink
from refjs.core.broker.leafnodes.leafnode_permissions import rule_to_allow_deny_lists
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.engine.events import CheckPassword, HubReached
from refjs.core.subject.account_hash import OWN, REMOTE, expand_hash_placeholders
from refjs.core.types.digits import parse_u64_text
from refjs.core.types.quoting import go_quote
from refjs.core.types.units import ConnId
from refjs.core.wire import encode
from refjs.core.wire.connect import parse_connect
from refjs.core.wire.leaf_info import UNCOMPRESSED, LeafConnect, LeafInfo, parse_leaf_connect

SAME_CLUSTER: Final = "remote leafnode has same cluster name"
CLUSTER_WITH_SPACES: Final = "cluster name cannot contain spaces"


@final
class LeafLogins:
    """Performs the handshake that establishes a leaf node connection."""

    def __init__(self, engine: Engine, authenticator: Authenticator) -> None:
        self._engine = engine
        self._authenticator = authenticator
        self._asked: dict[ConnId, LeafConnect] = {}
        """The CONNECT records of the leaf nodes whose logins are pending."""
        self._pending_grants: dict[ConnId, Admitted] = {}
        """The login result that each leaf node will receive if its pending password check succeeds."""

    # -- accepting side -----------------------------------------------------------------------------------------

    def send_initial_info(self, connection: Connection) -> None:
        """Send an inbound leaf node the initial INFO, which includes a nonce to sign."""
        connection.nonce = self._engine.secrets.new_nonce()
        info = self._build_info(connection)
        info.nonce = connection.nonce
        info.compression = UNCOMPRESSED
        connection.out.append(encode.info(info.encode()))

    def encode_info_update(self, connection: Connection) -> bytes:
        """Return the INFO that gives a leaf node the current leaf node URLs."""
        return self._build_info(connection).encode()

    def _build_info(self, connection: Connection) -> LeafInfo:
        options = self._engine.options
        listener = options.leaf
        info = LeafInfo(options.server_id or options.server_name, options.server_name, options.profile.release)
        info.host, info.port, info.urls = listener.host, listener.port, list(listener.urls)
        info.ws_urls = list(listener.ws_urls)
        info.tls_required = listener.tls_required
        info.tls_verify = listener.tls_verify
        info.max_payload = options.max_payload
        info.jetstream = options.jetstream
        info.client_id = connection.id
        info.cluster = options.cluster_name
        info.domain = options.domain
        info.api_level = options.profile.info_api_level
        return info

    def authenticate_connect(self, connection: Connection, text: bytes) -> LeafConnect | LoginRefused | Undecided:
        """Authenticate a leaf node's CONNECT. On success, assign the account and return the parsed CONNECT."""
        said, options = parse_leaf_connect(text), parse_connect(text)
        if said is None or options is None:
            return LoginRefused("")
        connection.options = options
        verdict = self._authenticator.decide(connection, connection.options)
        if isinstance(verdict, Hashed) and self._engine.options.passwords_outside:
            self._pending_grants[connection.id] = verdict.granted
            self._engine.checks.append(CheckPassword(connection.id, verdict.digest, verdict.password))
            verdict = Undecided()
        final = finish_bcrypt_check_now(verdict, self._engine.crypto)
        if isinstance(final, Undecided):
            self._asked[connection.id] = said
            return final
        return self._apply_auth_result(connection, said, final)

    def is_login_pending(self, connection: Connection) -> bool:
        """Return whether the login of ``connection`` is pending."""
        return connection.id in self._asked

    def pop_pending_login_result(self, conn: ConnId) -> Admitted | None:
        """Remove and return the login result that a leaf node will receive if its password is correct (PRO-AUT-002)."""
        return self._pending_grants.pop(conn, None)

    def verdict(self, connection: Connection) -> Admitted | LoginRefused | Undecided:
        """Authenticate the credentials from the connection's most recent CONNECT."""
        return finish_bcrypt_check_now(self._authenticator.decide(connection, connection.options), self._engine.crypto)

    def complete_pending_login(
        self, connection: Connection, verdict: Admitted | LoginRefused
    ) -> LeafConnect | LoginRefused | None:
        """Complete a pending login. Return None if the connection has no pending login (PRO-AUT-006)."""
        said = self._asked.pop(connection.id, None)
        return None if said is None else self._apply_auth_result(connection, said, verdict)

    def forget(self, connection: Connection) -> None:
        """Discard the login state of a closed connection."""
        self._asked.pop(connection.id, None)
        self._pending_grants.pop(connection.id, None)

    def is_login_still_valid(self, connection: Connection) -> bool:
        """Return whether a leaf node would still be accepted with the same account and permissions (PRO-AUT-008)."""
        if self._engine.accounts.get(connection.account.name) is not connection.account:
            return False
        if connection.kind is ConnectionKind.LEAF_REMOTE or connection.admitted is None:
            return True
        now, then = self.verdict(connection), connection.admitted
        if isinstance(now, Undecided):
            return True
        return isinstance(now, Admitted) and (now.account, now.permissions) == (then.account, then.permissions)

    def _apply_auth_result(
        self, connection: Connection, said: LeafConnect, verdict: Admitted | LoginRefused
    ) -> LeafConnect | LoginRefused:
        if isinstance(verdict, Admitted):
            return self._validate_connect(said) or self._assign_account(connection, verdict) or said
        return LoginRefused(
            verdict.text, verdict.reason or f"authentication error{rejected_user_log_suffix(connection.options)}"
        )

    def _validate_connect(self, said: LeafConnect) -> LoginRefused | None:
        """Return a rejection if the peer is not an acceptable leaf node (LEAF-CON-006, LEAF-CON-008, LEAF-CON-010)."""
        if said.gateway:
            return _build_refusal_with_log_reason(
                f'Rejecting connection from gateway "{said.gateway}" on the leafnode port'
            )
        if said.lang:
            return _build_refusal_with_log_reason("attempted to connect to leaf node port")
        if " " in said.cluster:
            return _build_refusal_with_log_reason(CLUSTER_WITH_SPACES)
        if said.cluster and said.cluster == self._engine.options.cluster_name:
            return _build_refusal_with_log_reason(SAME_CLUSTER)
        wanted = self._engine.options.leaf.min_version
        if wanted and _parse_version(said.version) < _parse_version(wanted):
            return _build_refusal_with_log_reason(f'connection rejected since minimum version required is "{wanted}"')
        return None

    def _assign_account(self, connection: Connection, admitted: Admitted) -> LoginRefused | None:
        """Assign a leaf node to its account, or return a rejection if the account does not exist."""
        name = admitted.account
        if self._engine.options.leaf.account and not self._authenticator.required:
            name = self._engine.options.leaf.account
        account = self._engine.accounts.get(name)
        if account is None:
            return LoginRefused(reason=f"authentication error: no account {go_quote(name)}")
        if not connection.connected:  # A leaf node that sends CONNECT again stays in its original account.
            connection.account = account
        connection.admitted = admitted
        return None

    def accept_and_encode_info(self, link: LeafLink, said: LeafConnect) -> bytes:
        """Apply the user's permissions to the link, and return the INFO that accepts the leaf node (LEAF-PRM-001)."""
        connection = link.connection
        info = self._build_info(connection)
        info.account = connection.account.name
        info.account_is_system = connection.account is self._engine.accounts.system
        permissions = connection.admitted.permissions if connection.admitted is not None else None
        if permissions is not None:
            info.imports = rule_to_allow_deny_lists(permissions.subscribe)
            info.exports = rule_to_allow_deny_lists(permissions.publish, responses=permissions.responses is not None)
            link.outgoing.apply_allow_deny_lists(info.imports)
            link.incoming.apply_allow_deny_lists(info.exports)
        link.outgoing.deny_subjects(said.deny_imports)
        return info.encode()

    # -- connecting side ----------------------------------------------------------------------------------------

    def answer(self, event: HubReached, account: Account) -> LeafConnect:
        """Return the CONNECT to send in response to a hub's INFO."""
        options, remote = self._engine.options, event.remote
        said = LeafConnect()
        said.version = options.profile.release
        said.server_id = options.server_id or options.server_name
        said.name = options.server_name
        said.cluster = options.cluster_name or options.server_name
        said.domain = options.domain
        said.jetstream = options.jetstream
        said.is_hub = remote.is_hub
        said.isolate = remote.request_isolation
        # Skip the deny subjects that refer to the hub's account, because the name of that account is not known yet.
        known = [each for each in remote.deny_imports if REMOTE not in each.lower()]
        said.deny_imports = [expand_hash_placeholders(each, {OWN: account.name}) for each in known]
        said.remote_account = account.name
        said.user, said.password, said.token = remote.user, remote.password, remote.token
        said.jwt, said.nkey, said.signature = remote.jwt, remote.nkey, remote.signature
        return said


def _build_refusal_with_log_reason(text: str) -> LoginRefused:
    """Return a rejection whose text is both sent to the peer and logged."""
    return LoginRefused(text, text)


def _parse_version(version: str) -> list[int]:
    """Return the numeric parts of a version such as ``2.15.1-beta``, ignoring the suffix."""
    parts = version.removeprefix("v").partition("-")[0].split(".")
    return [parse_u64_text(part) or 0 for part in parts]
