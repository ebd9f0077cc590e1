"""Translates the accounts and users of a configuration file into JWTs, for operator mode and auth callouts."""

import hashlib
from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from refjs.core.account.claims.nkey import Role
from refjs.core.account.config import (
    GLOBAL,
    AccountConfig,
    JetStreamLimits,
    Permissions,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    SubjectRule,
    UserConfig,
)
from refjs.core.subject.grammar import is_subset
from refjs.testing.identities import UNLIMITED, Key, account_token, operator_token, token

Claims = dict[str, Any]

DEFAULT_ACCOUNT: Final = "APP"
"""Replaces the global account, which has no JetStream if other accounts exist."""


@cache
def key(role: Role, name: str) -> Key:
    """Return the key for ``name``. It is the same in every deployment, so that both sides can be compared."""
    return Key(role, hashlib.sha256(f"{role} {name}".encode()).digest())


def public(account: str) -> str:
    """Return the public key of an account."""
    return key(Role.ACCOUNT, account).public


OPERATOR: Final = key(Role.OPERATOR, "operator")
OPERATOR_TOKEN: Final = operator_token(OPERATOR)


def accounts_of(security: SecurityConfig) -> list[AccountConfig]:
    """Return the configured accounts, plus an account for the users of the global account if there are any."""
    accounts = [account for account in security.accounts if account.name != GLOBAL]
    if security.users or not any(account.users for account in accounts):
        accounts.append(
            AccountConfig(
                DEFAULT_ACCOUNT,
                users=security.users or (UserConfig(),),
                jetstream=JetStreamLimits(),
                default_permissions=security.default_permissions,
            )
        )
    return accounts


def find_user(security: SecurityConfig, name: str, password: str) -> tuple[str, UserConfig] | None:
    """Return the account and user that a login selects, or None if the login is wrong."""
    for account in accounts_of(security):
        for user in account.users:
            is_default = user.name == security.no_auth_user and not (name and user.name)
            if is_default or (user.name, user.password) == (name, password):
                return account.name, user
    return None


def user_claims(user: UserConfig) -> Claims:
    """Return the name, permissions and limits of a user JWT."""
    rights = user.permissions or Permissions()
    claims: Claims = {"name": user.name or "anonymous", "pub": _rule(rights.publish), "sub": _rule(rights.subscribe)}
    if rights.responses is not None:
        claims["resp"] = {"max": rights.responses.max_msgs, "ttl": rights.responses.expires}
    return {**claims, "subs": -1, "data": -1, "payload": -1, "allowed_connection_types": sorted(user.connection_types)}


@cache
def bearer_token(account: str, user: UserConfig) -> str:
    """Return a user JWT that needs no signature. It is cached, so that both sides get the same text."""
    claims = {**user_claims(user), "bearer_token": True}
    return token("user", key(Role.USER, user.name).public, key(Role.ACCOUNT, account), claims)


@cache
def account_tokens(accounts: tuple[AccountConfig, ...], *, jetstream: bool) -> Mapping[str, str]:
    """Return the JWT of each account, by public key."""
    by_name = {account.name: account for account in accounts}
    return {
        public(name): account_token(key(Role.ACCOUNT, name), OPERATOR, **_claims(account, by_name, jetstream=jetstream))
        for name, account in by_name.items()
    }


def _rule(rule: SubjectRule) -> Claims:
    return {name: list(subjects) for name, subjects in (("allow", rule.allow), ("deny", rule.deny)) if subjects}


def _claims(account: AccountConfig, accounts: dict[str, AccountConfig], *, jetstream: bool) -> Claims:
    limits = account.limits
    imports: list[StreamImport | ServiceImport] = [*account.stream_imports, *account.service_imports]
    exports: list[StreamExport | ServiceExport] = [*account.stream_exports, *account.service_exports]
    claims: Claims = {
        "name": account.name,
        "limits": {
            **UNLIMITED,
            "conn": limits.max_connections,
            "subs": limits.max_subscriptions,
            "payload": limits.max_payload,
            **(_jetstream(account.jetstream) if jetstream and account.jetstream else {}),
        },
        "exports": [_export(export) for export in exports],
        "imports": [_import(account.name, item, accounts[item.account]) for item in imports],
        "mappings": {
            mapping.source: [
                {"subject": to.subject, "weight": to.weight, "cluster": to.cluster} for to in mapping.targets
            ]
            for mapping in account.mappings
        },
    }
    if account.trace_dest:
        claims["trace"] = {"dest": account.trace_dest, "sampling": account.trace_sampling}
    return claims


def _jetstream(limits: JetStreamLimits) -> Claims:
    return {
        "mem_storage": limits.max_memory,
        "disk_storage": limits.max_storage,
        "streams": limits.max_streams,
        "consumer": limits.max_consumers,
        "max_ack_pending": limits.max_ack_pending,
        "mem_max_stream_bytes": limits.memory_max_stream_bytes,
        "disk_max_stream_bytes": limits.storage_max_stream_bytes,
        "max_bytes_required": limits.max_bytes_required,
    }


def _export(export: StreamExport | ServiceExport) -> Claims:
    claims: Claims = {
        "subject": export.subject,
        "type": "stream",
        "token_req": export.accounts is not None,
        "account_token_position": export.account_token_position,
    }
    if isinstance(export, ServiceExport):
        claims |= {"type": "service", "response_type": export.response.value, "allow_trace": export.allow_trace}
        claims["response_threshold"] = export.response_threshold
        if export.latency is not None:
            claims["service_latency"] = {
                "sampling": export.latency.sampling or "headers",
                "results": export.latency.subject,
            }
    return claims


def _import(importer: str, item: StreamImport | ServiceImport, exporter: AccountConfig) -> Claims:
    exports: tuple[StreamExport | ServiceExport, ...]
    if isinstance(item, StreamImport):
        kind, exports = "stream", exporter.stream_exports
        local = f"{item.prefix}.{item.subject}" if item.prefix else item.to
        claims: Claims = {"allow_trace": item.allow_trace}
    else:
        kind, exports, local = "service", exporter.service_exports, item.to
        claims = {"share": item.share}
    words = item.subject.split(".")
    for export in exports:
        if not is_subset(item.subject.encode(), export.subject.encode()):
            continue
        if export.account_token_position:
            words[export.account_token_position - 1] = public(importer)
        elif export.accounts is not None:
            activation: Claims = {"subject": export.subject, "kind": kind}
            claims["token"] = token("activation", public(importer), key(Role.ACCOUNT, exporter.name), activation)
    return {
        **claims,
        "type": kind,
        "account": public(exporter.name),
        "subject": ".".join(words),
        "local_subject": local,
    }
