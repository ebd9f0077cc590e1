"""Draws secrets, and the configurations, flags and mistakes that contain them."""

import base64
import json
import re
import string
from collections.abc import Iterator
from random import Random
from typing import Any, Final, final

from refjs.core.account.claims.nkey import Role
from refjs.testing.identities import UNLIMITED, Key, account_token, credentials, operator_token, user_token
from tests.support.conf_blocks import BLOCKS

_PIECE: Final = 10
"""An output leaks a secret if it has this many consecutive characters of it."""
_BASE64: Final = re.compile(r"[\w-]{16,}", re.ASCII)
_SECRET_SLOTS: Final = (
    "authorization {{ user: u\npassword: {} }}",
    "authorization {{ token: {} }}",
    "authorization {{ users: [{{ user: u, pass: {} }}] }}",
    "accounts {{ A {{ users: [{{ user: u, password: {} }}] }} }}",
    "cluster {{ authorization {{ user: u, password: {} }} }}",
    "leafnodes {{ authorization {{ user: u, password: {} }} }}",
    'leafnodes {{ remotes: [{{ url: "nats://127.0.0.1:1", nkey: {} }}] }}',
    "websocket {{ authorization {{ token: {} }} }}",
    "jetstream {{ key: {} }}",
    "jetstream {{ prev_ek: {} }}",
    "PASSWORD: {}\nauthorization {{ user: u, password: $PASSWORD }}",
)
_MISTAKES: Final = (
    *("${a}", "$2b$04${a}", "{a},{b}", "{a};{b}", "{a} {b}", "{a},{b}:{a}", "{digits}", "{digits}k", "-{digits}"),
    *('"{a}', "'{a}", '"{a}\\q{b}"', "[{a}]", "{{ a: {a} }}", "{a}}}{b}", "{a}]{b}", '"{a}"'),
)


@final
class Secrets:
    """Draws secrets and remembers them."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self._kinds: dict[str, str] = {}

    def remember(self, kind: str, secret: str) -> str:
        """Return ``secret``, and look for it in every later search."""
        self._kinds |= {secret[at : at + _PIECE]: kind for at in range(len(secret) - _PIECE + 1)}
        return secret

    def draw_word(self, kind: str, alphabet: str = string.ascii_letters) -> str:
        """Return a new password, token or encryption key."""
        return self.remember(kind, "".join(self.random.choices(alphabet, k=24)))

    def draw_key(self, role: Role) -> Key:
        """Return a new key, whose seed is secret."""
        key = Key(role, self.random.randbytes(32))
        self.remember(f"{role.name} seed", key.seed)
        return key

    def draw_bearer_jwt(self, account: Key) -> str:
        """Return a JWT that logs in without a key. Its signature is the secret."""
        token = user_token(self.draw_key(Role.USER), account, bearer_token=True, subs=-1, data=-1, payload=-1)
        self.remember("bearer JWT", token.rpartition(".")[2])
        return token

    def find_leaks(self, output: str) -> list[str]:
        """Return the lines that have a part of a secret, in plain text or in Base64, each with the kind of secret."""
        leaks = []
        for line in output.splitlines():
            decoded = (base64.urlsafe_b64decode(run[: len(run) // 4 * 4]) for run in _BASE64.findall(line))
            text = " ".join([line, *(each.decode("latin-1") for each in decoded)])
            pieces = (text[at : at + _PIECE] for at in range(len(text)))
            if kind := next(filter(None, map(self._kinds.get, pieces)), ""):
                leaks.append(f"{kind}: {line[:300]}")
        return leaks


def draw_recognizable_secrets(secrets: Secrets) -> list[str]:
    """Return secrets whose form gives them away, wherever a user puts them."""
    user, account = secrets.draw_key(Role.USER), secrets.draw_key(Role.ACCOUNT)
    private_key = "\n".join(secrets.draw_word("private key") for _ in range(3))
    return [
        f"nats://user:{secrets.draw_word('URL password')}@127.0.0.1:1",
        f"nats://user:{secrets.draw_word('URL password')}/@{secrets.draw_word('URL password')}@127.0.0.1:1",
        f"tls://{secrets.draw_word('URL token')}@127.0.0.1:1",
        f"user:{secrets.draw_word('URL password')}@127.0.0.1:1",
        user.seed,
        account.seed[:-3],
        secrets.draw_key(Role.OPERATOR).seed,
        secrets.draw_bearer_jwt(account),
        credentials(secrets.draw_bearer_jwt(account), user),
        f"-----BEGIN EC PRIVATE KEY-----\n{private_key}\n-----END EC PRIVATE KEY-----\n",
    ]


def draw_broken_configurations(secrets: Secrets, count: int) -> Iterator[str]:
    """Yield ``count`` configurations with a secret in the wrong place, and a misspelt secret in each right place."""
    recognizable = draw_recognizable_secrets(secrets)
    places = [(frame, key) for frame, keys in BLOCKS.items() for key in keys.split()]
    secrets.random.shuffle(places)
    for number in range(count):
        frame, key = places[number % len(places)]
        value = secrets.random.choice(('"{}"', '["{}"]')).format(secrets.random.choice(recognizable))
        yield frame.format(f"{key}: {value}")
    for slot in _SECRET_SLOTS:
        for mistake in _MISTAKES:
            words = {name: secrets.draw_word("misspelt secret") for name in "ab"}
            yield slot.format(mistake.format(digits=secrets.draw_word("number", "123456789"), **words))


def draw_broken_command_lines(secrets: Secrets) -> Iterator[list[str]]:
    """Yield command lines with a secret in the wrong flag, or with a mistake next to a secret."""
    for secret in draw_recognizable_secrets(secrets):
        yield [secret]
        for flag in ("-c", "-p", "--cluster", "--routes", "--tlscert", "--tlsverify", "-js", "--client_advertise"):
            yield [f"{flag}={secret}", "--tlskey", secret]
    for flag in ("--pass", "--auth"):
        word = secrets.draw_word("flag")
        yield from ([flag, "two", word], [f"-{flag}={word}"], [f"{flag}word={word}"], [f"{flag}=", word])


@final
class Deployment:
    """The settings of a hub, of its peer and of a leaf node, with a secret in every place that takes one."""

    def __init__(self, secrets: Secrets, ports: list[int], login: str) -> None:
        """``login`` is ``users``, ``token``, ``callout`` or ``operator``."""
        self._secrets, self._login = secrets, login
        self.leaf_port, self.route_port, self.websocket_port = ports
        self._operator, self._system, self._account = (
            secrets.draw_key(role) for role in (Role.OPERATOR, Role.ACCOUNT, Role.ACCOUNT)
        )
        self.words = {
            name: secrets.draw_word(name)
            for name in ("user", "admin", "leaf", "route", "websocket", "key", "prev_key", "url", "url_token")
        }
        self._seed = secrets.draw_key(Role.USER).seed
        self._admin_jwt, self._user_jwt = map(secrets.draw_bearer_jwt, (self._system, self._account))

    def change_secret(self, name: str) -> None:
        """Replace one of ``words``."""
        self.words[name] = self._secrets.draw_word(name)

    def list_logins(self) -> list[dict[str, str]]:
        """Return the CONNECT fields of the administrator, of a user, and of clients that get something wrong."""
        wrong = self._secrets.draw_word("wrong password")
        admin, user = {
            "token": [{"auth_token": self.words["user"]}] * 2,
            "operator": [{"jwt": self._admin_jwt}, {"jwt": self._user_jwt}],
        }.get(self._login) or [{"user": name, "pass": self.words[name]} for name in ("admin", "user")]
        untrusted = self._secrets.draw_bearer_jwt(self._secrets.draw_key(Role.ACCOUNT))
        mistakes = [{"user": "user", "pass": wrong}, {"auth_token": wrong}, {"jwt": untrusted}]
        return [admin, user, *mistakes, {"nkey": self._seed}, {"user": self._seed}, user | {"pass": wrong}]

    def format_hub(self) -> str:
        """Return the hub's configuration. Its remotes and its route lead back to its own ports."""
        words, leaf = self.words, f"127.0.0.1:{self.leaf_port}"
        remotes: list[dict[str, Any]] = [
            {"url": f"nats://leaf:{words['url']}@{leaf}"},
            {"url": f"nats://{words['url_token']}@{leaf}"},
            {"url": f"nats://{leaf}", "nkey": self._seed},
        ]
        settings: dict[str, Any] = {
            "server_name": "hub",
            "http": "127.0.0.1:-1",
            "jetstream": {"key": words["key"], "prev_key": words["prev_key"], "extension_hint": "no_extend"},
            "websocket": {"listen": f"127.0.0.1:{self.websocket_port}", "no_tls": True},
            "leafnodes": {"listen": leaf, "remotes": remotes},
            "cluster": {
                "name": "hub",
                "listen": f"127.0.0.1:{self.route_port}",
                "authorization": {"user": "route", "password": words["route"]},
                "routes": [f"nats://route:{words['route']}@127.0.0.1:{self.route_port}"],
            },
        }
        if self._login == "operator":
            for remote in remotes:
                remote["account"] = self._account.public
        else:
            settings["leafnodes"]["authorization"] = {"user": "leaf", "password": words["leaf"]}
            settings["websocket"]["authorization"] = {"token": words["websocket"]}
        return json.dumps(settings | self._build_logins(), indent=1)

    def format_leaf(self) -> str:
        """Return the configuration of a leaf node that the hub admits, unless the hub is in operator mode."""
        url = f"nats://leaf:{self.words['leaf']}@127.0.0.1:{self.leaf_port}"
        return json.dumps({"http": "127.0.0.1:-1", "leafnodes": {"remotes": [{"url": url}]}}, indent=1)

    def _build_logins(self) -> dict[str, Any]:
        if self._login == "token":
            return {"authorization": {"token": self.words["user"]}}
        if self._login == "operator":
            accounts = (self._system, self._account)
            return {
                "operator": operator_token(self._operator, system_account=self._system.public),
                "resolver": "MEMORY",
                "resolver_preload": {
                    each.public: account_token(each, self._operator, limits=UNLIMITED) for each in accounts
                },
                "default_sentinel": self._user_jwt,
            }
        users = {name: {"users": [{"user": name, "password": self.words[name]}]} for name in ("admin", "user")}
        logins: dict[str, Any] = {"accounts": users, "system_account": "admin"}
        if self._login == "callout":
            callout = {"issuer": self._account.public, "account": "admin", "auth_users": ["admin"]}
            logins["authorization"] = {"timeout": 0.2, "auth_callout": callout}
        return logins
