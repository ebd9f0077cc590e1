"""The scenarios that each client program runs, with their server configurations and credentials."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, final

import bcrypt

from refjs.testing import identities
from tests.support.certificates import Authority


@final
@dataclass(frozen=True)
class Case:
    """A scenario, the configuration text that the server needs for it, and the environment of the program."""

    scenario: str
    config: str = ""
    environment: dict[str, str] = field(default_factory=dict)


def _secret(directory: Path, name: str, text: str) -> str:
    path = directory / name
    path.write_text(text)
    path.chmod(0o600)
    return str(path)


def _users(directory: Path) -> tuple[str, dict[str, dict[str, str]]]:
    """Return a configuration with users of every kind, and the environment of each."""
    hashed = bcrypt.hashpw(b"hidden", bcrypt.gensalt(4)).decode()
    key = identities.user_key()
    config = f"""
    accounts {{
      A {{
        jetstream: enabled
        users: [
          {{user: ann, password: plain}}
          {{user: bea, password: "{hashed}"}}
          {{nkey: {key.public}}}
          {{user: cat, password: plain, permissions {{
            publish: {{allow: ["open.>", "_INBOX.>"]}}
            subscribe: {{allow: ["open.>", "_INBOX.>"]}}
          }}}}
        ]
      }}
    }}
    """
    return config, {
        "plain": {"NATS_USER": "ann", "NATS_PASSWORD": "plain"},
        "bcrypt": {"NATS_USER": "bea", "NATS_PASSWORD": "hidden"},
        "wrong": {"NATS_USER": "ann", "NATS_PASSWORD": "wrong"},
        "limited": {"NATS_USER": "cat", "NATS_PASSWORD": "plain"},
        "nkey": {"NATS_NKEY": _secret(directory, "user.nk", key.seed)},
    }


def _operator(directory: Path) -> tuple[str, dict[str, dict[str, str]]]:
    """Return the configuration of an operator with one account, a valid user, and a user of an unknown account."""
    operator, system = identities.operator_key(), identities.account_key()
    account, unknown = identities.account_key(), identities.account_key()
    limits = {**identities.UNLIMITED, **identities.JETSTREAM}
    config = f"""
    operator: {identities.operator_token(operator, system_account=system.public)}
    system_account: {system.public}
    resolver: MEMORY
    resolver_preload: {{
      {account.public}: {identities.account_token(account, operator, name="A", limits=limits)}
      {system.public}: {identities.account_token(system, operator, name="SYS")}
    }}
    """

    def holder(name: str, of: identities.Key) -> dict[str, str]:
        key = identities.user_key()
        credentials = identities.credentials(identities.user_token(key, of, name=name), key)
        return {"NATS_CREDS": _secret(directory, f"{name}.creds", credentials)}

    return config, {"good": holder("ann", account), "bad": holder("eve", unknown)}


def _old_operator(directory: Path) -> tuple[str, dict[str, str]]:
    """Return a setup from before 2020, with version 1 JWTs for the operator, its accounts and a user."""
    operator, system = identities.operator_key(), identities.account_key()
    account, key = identities.account_key(), identities.user_key()
    old, limits = identities.first_version_token, dict[str, object](limits=identities.UNLIMITED)
    config = f"""
    operator: {old("operator", operator.public, operator, {}, name="OP")}
    system_account: {system.public}
    resolver: MEMORY
    resolver_preload: {{
      {account.public}: {old("account", account.public, operator, limits, name="A")}
      {system.public}: {old("account", system.public, operator, limits, name="SYS")}
    }}
    """
    credentials = identities.credentials(old("user", key.public, account, {"pub": {}, "sub": {}}, name="ann"), key)
    return config, {"NATS_CREDS": _secret(directory, "old.creds", credentials)}


def _tls(directory: Path) -> tuple[str, dict[str, str], dict[str, str]]:
    """Return the settings of a ``tls`` block, an environment that trusts it, and one with a client certificate too."""
    authority = Authority(directory)
    server, client = authority.server(), authority.client()
    block = f'cert_file: "{server.cert_file}"\nkey_file: "{server.key_file}"\nca_file: "{authority.ca_file}"'
    trusting = {"NATS_CA": str(authority.ca_file)}
    return block, trusting, trusting | {"NATS_CERT": str(client.cert_file), "NATS_KEY": str(client.key_file)}


PLAIN: Final = ("core", "streams", "kv", "object", "identity", "reconnect")
"""The scenarios that need only a server with JetStream."""

NAMES: Final = (
    *PLAIN,
    *("websocket", "user", "bcrypt", "nkey", "wrong password", "no password", "permissions", "streams of an account"),
    *(
        "token",
        "wrong token",
        "jwt",
        "jwt of version 1",
        "jwt of a stranger",
        "streams by jwt",
        "tls",
        "tls first",
        "mutual tls",
    ),
)


def cases(directory: Path) -> dict[str, Case]:
    """Return every case by name. Secrets and certificates are written to ``directory``."""
    users, who = _users(directory)
    operator, holder = _operator(directory)
    old_operator, old_holder = _old_operator(directory)
    tls, trusting, known = _tls(directory)
    token = "authorization { token: s3cret }"
    return {name: Case(name) for name in PLAIN} | {
        "websocket": Case("websocket", "websocket { port: -1, no_tls: true }"),
        "user": Case("identity", users, who["plain"]),
        "bcrypt": Case("identity", users, who["bcrypt"]),
        "nkey": Case("identity", users, who["nkey"]),
        "wrong password": Case("refused", users, who["wrong"]),
        "no password": Case("refused", users),
        "permissions": Case("permissions", users, who["limited"]),
        "streams of an account": Case("streams", users, who["plain"]),
        "token": Case("identity", token, {"NATS_TOKEN": "s3cret"}),
        "wrong token": Case("refused", token, {"NATS_TOKEN": "guessed"}),
        "jwt": Case("identity", operator, holder["good"]),
        "jwt of version 1": Case("identity", old_operator, old_holder),
        "jwt of a stranger": Case("refused", operator, holder["bad"]),
        "streams by jwt": Case("streams", operator, holder["good"]),
        "tls": Case("core", f"tls {{ {tls} }}", trusting),
        "tls first": Case("identity", f"tls {{ {tls}\nhandshake_first: true }}", trusting | {"NATS_TLS_FIRST": "1"}),
        "mutual tls": Case("identity", f"tls {{ {tls}\nverify: true }}", known),
    }
