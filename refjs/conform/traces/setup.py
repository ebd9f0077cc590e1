"""Defines the settings that a trace gives its server at a restart, and converts them for refjs in this process.

Each trace has its own accounts, whose names start with the trace's unique prefix. Account limits and usage therefore do
not depend on the other traces that share the server.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, Literal, final

import msgspec
from msgspec.structs import asdict, replace

from refjs.core.account import config
from refjs.core.engine.server_quota import JetStreamBounds

PASSWORD: Final = "oracle"  # noqa: S105 (for temporary users of a temporary server on the loopback interface)
_MARK: Final = "%"
_CLIENT_LIMITS: Final = ("max_connections", "max_subscriptions", "max_payload")


class _Record(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The base class of the parts of a set-up."""


@final
class Limits(_Record, frozen=True, kw_only=True):
    """An account's JetStream limits, with the names that the account info uses. -1 means unlimited."""

    max_memory: int = -1
    max_storage: int = -1
    max_streams: int = -1
    max_consumers: int = -1
    max_ack_pending: int = -1
    memory_max_stream_bytes: int = -1
    storage_max_stream_bytes: int = -1
    max_bytes_required: bool = False


@final
class Import(_Record, frozen=True, kw_only=True):
    """An import of ``subject`` from ``account``, which exports that subject to the importer only."""

    kind: Literal["stream", "service"]
    account: str
    subject: str
    to: str = ""


@final
class User(_Record, frozen=True, kw_only=True):
    """The user with which the further client ``client`` logs in. An empty allow list allows every subject."""

    client: str
    allow_publish: tuple[str, ...] = ()
    deny_publish: tuple[str, ...] = ()
    allow_subscribe: tuple[str, ...] = ()
    deny_subscribe: tuple[str, ...] = ()

    def rules(self) -> Mapping[str, tuple[str, ...]]:
        """Return the lists that are not empty, by the names of their fields."""
        return {name: value for name, value in asdict(self).items() if name != "client" and value}


@final
class Account(_Record, frozen=True, kw_only=True):
    """An account with an unrestricted user of the same name. If ``limits`` is None, the account has no JetStream."""

    name: str
    limits: Limits | None = Limits()
    tier: str = ""
    """The replication tiers to which the limits apply, such as ``R1`` or ``R1,R3``. Tiers need operator mode."""
    imports: tuple[Import, ...] = ()
    users: tuple[User, ...] = ()
    max_connections: int = -1
    max_subscriptions: int = -1
    max_payload: int = -1

    def __post_init__(self) -> None:
        if self.tier and (self.users or self.client_limits()):
            raise ValueError("an account with a tier cannot have users or limits for its clients")

    def client_limits(self) -> dict[str, int]:
        """Return the limits for the account's clients that are set."""
        return {name: value for name in _CLIENT_LIMITS if (value := getattr(self, name)) >= 0}

    def login_name_of(self, user: User) -> str:
        """Return the name with which ``user`` logs in."""
        return f"{self.name}-{user.client}"


@final
class Setup(_Record, frozen=True, kw_only=True):
    """A server's settings. A step that names no account uses the first of ``accounts``, if there are any."""

    accounts: tuple[Account, ...] = ()
    key: str = ""
    prev_key: str = ""
    cipher: str = ""
    max_ack_pending: int = 0
    max_request_batch: int = 0
    sync_interval: str = ""
    """How often the server fsyncs. nats-server also compacts its storage blocks at this interval."""
    earlier: bool = False
    """Whether to run the earlier program that the start command names. Its responses are not compared."""

    @property
    def needs_operator_mode(self) -> bool:
        """Whether the server must run in operator mode."""
        return any(account.tier for account in self.accounts)

    def filled(self, prefix: str) -> Setup:
        """Return a copy in which account names start with ``prefix``, and ``prefix`` replaces ``%`` in subjects."""

        def fill(each: Import) -> Import:
            subject, to = (text.replace(_MARK, prefix) for text in (each.subject, each.to))
            return replace(each, account=prefix + each.account, subject=subject, to=to)

        def fill_user(user: User) -> User:
            rules = {name: tuple(each.replace(_MARK, prefix) for each in rule) for name, rule in user.rules().items()}
            return User(client=user.client, **rules)

        accounts = (
            replace(a, name=prefix + a.name, imports=tuple(map(fill, a.imports)), users=tuple(map(fill_user, a.users)))
            for a in self.accounts
        )
        return replace(self, accounts=tuple(accounts))

    def login_user_for_client(self, account: str, client: str) -> str:
        """Return the name of the user with which a client logs in to ``account``."""
        own = (each for each in self.accounts if each.name == account)
        return next((each.login_name_of(user) for each in own for user in each.users if user.client == client), account)

    def server_sharing_key(self) -> Setup:
        """Return the part that must be equal for traces to share a server. One placeholder stands for all accounts."""
        placeholder = Account(name="A", tier="R1" if self.needs_operator_mode else "")
        return replace(self, accounts=(placeholder,) if self.accounts else ())

    def importers_by_export(self, exporter: str, kind: str) -> Mapping[str, list[str]]:
        """Return each stream or service subject that an account exports, with the accounts that import it."""
        found: dict[str, list[str]] = {}
        for account in self.accounts:
            for each in account.imports:
                if (each.account, each.kind) == (exporter, kind):
                    found.setdefault(each.subject, []).append(account.name)
        return found

    def used_setting_kinds(self) -> list[str]:
        """Return the kinds of setting that the set-up uses, for use in a report."""
        used = {
            "accounts": self.accounts and not self.needs_operator_mode,
            "tiered limits": self.needs_operator_mode,
            "permissions": any(account.users for account in self.accounts),
            "limits for clients": any(account.client_limits() for account in self.accounts),
            "encryption": self.key,
            "server limits": self.max_ack_pending or self.max_request_batch,
            "a sync interval": self.sync_interval,
            "a store of an earlier program": self.earlier,
        }
        return [kind for kind, is_used in used.items() if is_used]

    def describe_settings(self) -> Iterator[str]:
        """Yield a noun phrase for each setting, for use in a report."""
        for account in self.accounts:
            limits = msgspec.to_builtins(account.limits)
            details = ["no JetStream"] if limits is None else [f"{name} {value}" for name, value in limits.items()]
            details += [f"tier {account.tier}"] if account.tier else []
            details += [f"{name} {value}" for name, value in account.client_limits().items()]
            for user in account.users:
                details += [f"{name} {list(rule)} for client {user.client}" for name, rule in user.rules().items()]
            for each in account.imports:
                local = f" as {each.to}" if each.to else ""
                details.append(f"imports the {each.kind} {each.subject} from {each.account}{local}")
            yield f"account {account.name} ({', '.join(details)})" if details else f"account {account.name}"
        others = msgspec.to_builtins(replace(self, accounts=(), earlier=False))
        yield from (f"{name} {value}" for name, value in others.items())
        if self.earlier:
            yield "the earlier program"


def merge_setups(setups: Sequence[Setup]) -> Setup:
    """Combine the set-ups of traces that share a server. The set-ups may differ only in their accounts."""
    return replace(setups[0], accounts=tuple(account for setup in setups for account in setup.accounts))


def password_connect_fields(_setup: Setup, account: str) -> Mapping[str, str]:
    """Return the CONNECT fields that log in to an account, or as one of its users, with a password."""
    return {"user": account, "pass": PASSWORD}


def jetstream_server_limits(setup: Setup) -> JetStreamBounds:
    """Return the server-wide limits of refjs for a set-up."""
    return JetStreamBounds(max_ack_pending=setup.max_ack_pending, max_request_batch=setup.max_request_batch)


def security_config_of(setup: Setup) -> config.SecurityConfig:
    """Return the accounts of refjs for a set-up. Encryption needs no equivalent, because clients cannot observe it."""
    return config.SecurityConfig(accounts=tuple(_build_account_config(setup, account) for account in setup.accounts))


def _build_account_config(setup: Setup, account: Account) -> config.AccountConfig:
    limits = None if account.limits is None else config.JetStreamLimits(**asdict(account.limits))
    streams, services = (setup.importers_by_export(account.name, kind).items() for kind in ("stream", "service"))
    imports = [(each.kind, (each.account, each.subject, each.to)) for each in account.imports]
    return config.AccountConfig(
        account.name,
        users=(
            config.UserConfig(account.name, PASSWORD),
            *(_build_user_config(account, user) for user in account.users),
        ),
        limits=config.AccountLimits(**account.client_limits()),
        stream_exports=tuple(config.StreamExport(subject, tuple(users)) for subject, users in streams),
        service_exports=tuple(
            config.ServiceExport(subject, tuple(users), config.ResponseType.STREAM) for subject, users in services
        ),
        stream_imports=tuple(config.StreamImport(*fields) for kind, fields in imports if kind == "stream"),
        service_imports=tuple(config.ServiceImport(*fields) for kind, fields in imports if kind == "service"),
        jetstream=config.JetStreamLimits(0, 0, 0, 0, 0, 0, 0) if account.tier else limits,
        jetstream_tiers=tuple((each, limits) for each in account.tier.split(",")) if account.tier and limits else (),
    )


def _build_user_config(account: Account, user: User) -> config.UserConfig:
    publish = config.SubjectRule(user.allow_publish or None, user.deny_publish)
    subscribe = config.SubjectRule(user.allow_subscribe or None, user.deny_subscribe)
    return config.UserConfig(account.login_name_of(user), PASSWORD, permissions=config.Permissions(publish, subscribe))
