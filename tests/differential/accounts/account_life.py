"""Draws the life of an account, and plays it on real server processes.

A deployment serves many lives, each with a new account. ``make search SEARCH="--judge accounts"`` compares refjs with
nats-server.
"""

import json
import os
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from itertools import count, product
from pathlib import Path
from random import Random
from typing import Any, Final, NamedTuple, final

from refjs.testing.cluster import ClusterProcesses, free_ports
from refjs.testing.identities import JETSTREAM, Key, account_key, credentials, user_key, user_token
from refjs.testing.peer import ServerProcess
from tests.support.session import Session
from tests.support.token_cluster import FULL, Realm
from tests.support.waiting import eventually, until

Kind = Callable[..., ServerProcess]
Step = tuple[Any, ...]
"""The name of a method of ``_Tenant``, and its arguments."""

_PATIENCE: Final = 20.0
_MEGABYTE: Final = 1 << 20
_NOT_READY: Final = ("no response", 10008)
_IN_FILE: Final = {"streams": "max_streams", "consumer": "max_consumers", "disk_storage": "max_file"}
_NUMBERS: Final = count()
_LIVES_MAX: Final = 200
"""The number of lives that one deployment serves. A reload cannot add an account to ``default_js_domain``."""


class Setup(NamedTuple):
    """Where accounts are defined, and the number of servers."""

    is_operated: bool
    size: int

    def __str__(self) -> str:
        return f"{'operator' if self.is_operated else 'file'}-{'cluster' if self.size > 1 else 'standalone'}"


SETUPS: Final = [Setup(*each) for each in product((True, False), (1, 3))]


def _draw_limits(rng: Random, tiers: tuple[str, ...]) -> dict[str, Any]:
    """Return the limits by tier. The tier "" covers all replica counts, and no tier at all disables JetStream."""
    choices = {"streams": (-1, 1, 1, 2), "consumer": (-1, 1, 1, 3), "disk_storage": (-1, -1, 4 * _MEGABYTE)}
    return {tier: {name: rng.choice(values) for name, values in choices.items()} for tier in tiers}


def _draw_use(rng: Random, setup: Setup) -> list[Step]:
    """Create and use one or two streams. In a cluster, they begin in different tiers, and may then change tiers."""
    sizes = rng.choice(((1, setup.size), (setup.size, 1), (setup.size, 1)))
    streams = [*zip(rng.choice(("S", "ST", "ST", "TS")), sizes, strict=False)]
    steps: list[Step] = [("add_stream", *each, rng.choice((-1, -1, _MEGABYTE, 3 * _MEGABYTE))) for each in streams]
    for stream, _ in streams:
        steps += [("publish", stream)] * rng.randint(1, 2)
        names = rng.sample("CDEF", rng.randint(0, 4))
        steps += [("add_consumer", stream, name, rng.choice((0, 1, 1))) for name in names]
    stream, replicas = rng.choice(streams)
    if setup.size > 1 and rng.random() < 0.6:
        steps.insert(rng.choice((len(streams), len(steps))), ("scale", stream, 1 if replicas > 1 else setup.size))
    return steps + [("delete_stream", stream)] * (rng.random() < 0.1)


def _draw_leaf_visit(rng: Random, setup: Setup) -> list[Step]:
    """Without a domain, the hub and the leaf node share the API's subjects, so the hub must not have JetStream."""
    domain = rng.choice(("", "", "leaf")) if setup.is_operated else "leaf"
    steps: list[Step] = [("push", {})] * (not domain or rng.random() < 0.5)
    return [*steps, ("use_leaf", domain, rng.random() < 0.3), ("inspect",)]


def draw_life(setup: Setup, seed: int) -> list[Step]:
    """Return the steps of one life. It ends with a purge, after which the account is pushed again."""
    rng = Random(seed)
    # A life keeps its tiers, except for a moment while the account is in use. Otherwise, nats-server refuses every
    # publish or does not recover the streams (docs/lists).
    tiers = rng.choice([("",), ("",), ("R1",), *[("R1", "R3")] * (1 + setup.size)]) if setup.is_operated else ("",)
    steps: list[Step] = [("push", _draw_limits(rng, tiers)), *_draw_use(rng, setup)]
    events = ["use", "use", "push", "push", "disable", "delete", "purge", "leaf", "leaf"]
    events += ["expire"] * setup.is_operated + ["restart"] * (setup.size == 1) + ["remove a tier"] * (tiers != ("",))
    for event in [*rng.choices(events, k=rng.randint(1, 5)), rng.choice(("delete", "delete", "push", "use"))]:
        if event == "use":
            steps += _draw_use(rng, setup)
        elif event == "leaf":
            steps += _draw_leaf_visit(rng, setup)
        elif event == "remove a tier":
            whole: Step = ("push", _draw_limits(rng, tiers))
            part = _draw_limits(rng, (rng.choice(("R1", "R3")),))
            steps += [whole, ("push", part), ("inspect",), ("publish", "S"), whole, ("publish", "S")]
        elif event in ("push", "disable"):
            steps += [("push", _draw_limits(rng, tiers if event == "push" else ())), ("inspect",), ("publish", "S")]
        else:
            steps += [(event,), ("inspect",)]
    return [*steps, ("purge",), ("push", {"": {}}), ("inspect",), ("delete",)]


def _make_member(kind: Kind, *flags: str, config: str, **options: object) -> ServerProcess:
    """Put a cluster member's flags into its configuration file, because nats-server forgets them in a reload."""
    given = dict(zip(flags[::2], flags[1::2], strict=True))
    listen, routes = given["--cluster"].removeprefix("nats://"), given["--routes"].split(",")
    cluster = json.dumps({"name": given["--cluster_name"], "listen": listen, "routes": routes})
    return kind(config=f"server_name: {given['--server_name']}\ncluster: {cluster}\n{config}", **options)


@final
class Deployment:
    """The servers of one kind in one set-up."""

    def __init__(self, kind: Kind, setup: Setup, stack: ExitStack, *, is_control: bool = False) -> None:
        self.kind, self.setup, self.realm, self.is_control = kind, setup, Realm(), is_control
        self.unused_keys = [account_key() for _ in range(_LIVES_MAX)]
        domains = json.dumps({key.public: "" for key in self.unused_keys})
        config = f"{self.realm.config(FULL)}default_js_domain: {domains}\n" if setup.is_operated else ""
        config += 'include "accounts.conf"\n' * (not setup.is_operated) + 'include "leafnodes.conf"\n'
        processes = (
            ClusterProcesses(partial(_make_member, kind), config=config) if setup.size > 1 else kind(config=config)
        )
        self.servers = list(processes.servers.values()) if isinstance(processes, ClusterProcesses) else [processes]
        self._leaf_ports = free_ports(setup.size)
        for server, port in zip(self.servers, self._leaf_ports, strict=True):
            (server.home / "leafnodes.conf").write_text(f'leafnodes {{listen: "127.0.0.1:{port}", no_advertise: true}}')
        self._write_accounts({})
        stack.enter_context(processes)
        self._await_meta_leader()

    def restart(self) -> None:
        """Restart all servers."""
        for server in self.servers:
            server.stop()
        for server in self.servers:
            server.start()
        self._await_meta_leader()

    def _await_meta_leader(self) -> None:
        if self.setup.size > 1:
            with closing(self.log_in(0, "SYS", self.realm.system)) as system:

                def is_formed() -> bool:
                    pages = [json.loads(each) for each in system.ask("$SYS.REQ.SERVER.PING.JSZ", "", 3, 2)]
                    peers = [each.get("data", {}).get("meta_cluster", {}).get("replicas") or () for each in pages]
                    return any(sum(peer["current"] for peer in each) == 2 for each in peers)

                until(is_formed, "the cluster has a meta leader", 90)

    def find_leaf_port(self, *, of_meta_leader: bool) -> int:
        """Return the leaf node port of the meta leader or of another server, if there is one."""
        if self.setup.size == 1:
            return self._leaf_ports[0]
        with closing(self.log_in(0, "SYS", self.realm.system)) as system:
            ask = partial(system.json, "$SYS.REQ.SERVER.PING.JSZ")
            leader = eventually(lambda: ask().get("data", {}).get("meta_cluster", {}).get("leader"))
        return self._leaf_ports[int(leader.removeprefix("n")) - (1 if of_meta_leader else 2)]

    def _write_accounts(self, accounts: dict[str, Any]) -> None:
        blocks = {
            name: {**block, "users": [{"user": name, "password": name}]}
            for name, block in {"SYS": {}, **accounts}.items()
        }
        for server in self.servers:
            (server.home / "accounts.conf").write_text(f"system_account: SYS\naccounts: {json.dumps(blocks)}\n")

    def reload_accounts(self, accounts: dict[str, Any]) -> None:
        """Replace the accounts in every server's configuration file."""
        self._write_accounts(accounts)
        for server in self.servers:
            before = server.log.count("server configuration")
            server.send_signal(signal.SIGHUP)
            until(lambda: server.log.count("server configuration") > before, "the reload ends")  # noqa: B023
            assert "Failed to reload" not in server.log, server.log[-500:]

    def log_in(self, server: int, name: str, key: Key) -> Session:
        """Connect to one of the servers as a user of an account."""
        port, user = self.servers[server % len(self.servers)].port, user_key()
        login: dict[str, Any] = {"user": name, "pass": name}
        return Session(port, user, jwt=user_token(user, key)) if self.setup.is_operated else Session(port, **login)

    def list_files_with(self, secret: bytes) -> list[str]:
        """Return the stored files that contain ``secret``."""
        found = []
        for server in self.servers:
            for path in [Path(folder, name) for folder, _, names in os.walk(server.store_dir) for name in names]:
                with suppress(FileNotFoundError):  # The server may be deleting it.
                    if secret in path.read_bytes():
                        found.append(str(path.relative_to(server.store_dir)))
        return found


@final
class _Tenant:
    """One account in one deployment. Each step returns what a user would see."""

    def __init__(self, deployment: Deployment) -> None:
        self._deployment, self._realm, self._setup = deployment, deployment.realm, deployment.setup
        self._key = deployment.unused_keys.pop()
        self._name = self._key.public if self._setup.is_operated else f"T{next(_NUMBERS)}"
        self._secret = f"the secret of {self._name}."
        self._turn = count()
        self._was_removed = self._has_streams = self._is_expired = self._was_purged_while_expired = False
        self._limits: dict[str, Any] | None = None

    def _ask_as_system(self, subject: str, body: str = "", responses: int = 1) -> list[dict[str, Any]]:
        with closing(self._deployment.log_in(0, "SYS", self._realm.system)) as system:
            return [json.loads(each or "{}") for each in system.ask(subject, body, responses, _PATIENCE)]

    def _ask(self, subject: str, body: object = None) -> Any:  # noqa: ANN401 - JSON, an error code or a text
        """Send a request through the next server, and repeat it while the cluster is not ready."""
        server = next(self._turn)

        def ask() -> object:
            with closing(self._deployment.log_in(server, self._name, self._key)) as client:
                if client.closed:
                    return "not admitted"
                replies = client.ask(subject, "" if body is None else json.dumps(body), seconds=_PATIENCE / 2)
            answer = json.loads(replies[0]) if replies and replies[0] else None
            if answer is None:
                return "no responders" if replies else "no response"
            return answer["error"].get("err_code") if "error" in answer else answer

        return eventually(ask, lambda answer: answer not in _NOT_READY, _PATIENCE)

    def push(self, limits: dict[str, Any], expires: int = 0) -> object:
        deployment, had_jetstream, self._limits = self._deployment, bool(self._limits), limits
        answer = self._upload_jwt(limits, expires) if self._setup.is_operated else self._write_to_file(limits)
        # nats-server needs a restart in these cases (docs/lists/nats-server-bugs.md).
        is_stale = self._was_purged_while_expired or (self._was_removed and not self._setup.is_operated)
        is_offline = self._setup.size > 1 and self._has_streams and bool(limits) and not had_jetstream
        if deployment.is_control and (is_stale or is_offline):
            deployment.restart()
        self._was_removed = self._was_purged_while_expired = False
        self._is_expired = expires > 0
        return answer

    def _write_to_file(self, limits: dict[str, Any]) -> object:
        block = {_IN_FILE[name]: value for name, value in limits.get("", {}).items()}
        self._deployment.reload_accounts({self._name: {"jetstream": block or "enabled"} if limits else {}})
        return "done"

    def _upload_jwt(self, limits: dict[str, Any], expires: int) -> object:
        tiers = {tier: JETSTREAM | each for tier, each in limits.items()}
        flat = tiers.get("") or dict.fromkeys(JETSTREAM, 0) | ({"tiered_limits": tiers} if tiers else {})
        jwt = self._realm.jwt(self._key, flat, expires=expires)
        return ["error" in each for each in self._ask_as_system("$SYS.REQ.CLAIMS.UPDATE", jwt, self._setup.size)]

    def expire(self) -> object:
        end = int(time.time()) + 2
        self.push(self._limits or {}, expires=end)
        time.sleep(max(end + 1.1 - time.time(), 0))  # A JWT is still valid in the second in which it expires.
        return None

    def delete(self) -> object:
        self._was_removed, self._limits = True, None
        if not self._setup.is_operated:
            self._deployment.reload_accounts({})
            return "done"
        answers = self._ask_as_system("$SYS.REQ.CLAIMS.DELETE", self._realm.deletion(self._key), self._setup.size)
        return ["error" in each for each in answers]

    def purge(self) -> object:
        answers = self._ask_as_system(f"$JS.API.ACCOUNT.PURGE.{self._name}")
        self._has_streams = False
        self._was_purged_while_expired |= self._is_expired and self._setup.size == 1
        left = eventually(lambda: self._deployment.list_files_with(self._secret.encode()), lambda paths: not paths, 10)
        time.sleep(0.3 * (self._setup.size > 1))  # A cluster also removes streams without messages in the background.
        return {"initiated": [each.get("initiated") for each in answers], "files that hold its data": left}

    def restart(self) -> object:
        self._deployment.restart()
        return "done"

    def add_stream(self, name: str, replicas: int, max_bytes: int) -> object:
        self._has_streams = True
        # The Raft log of a cluster's metadata keeps a stream's configuration until it is compacted.
        described = {"description": self._secret} if self._setup.size == 1 else {}
        config = {"name": name, "num_replicas": replicas, "max_bytes": max_bytes, **described}
        return _summarize(self._ask(f"$JS.API.STREAM.CREATE.{name}", config))

    def _ask_for_info(self, stream: str) -> Any:  # noqa: ANN401 - JSON, an error code or a text
        # Without JetStream, a cluster of nats-server may not answer for a stream (docs/lists/nats-server-bugs.md).
        is_silent = not self._limits and self._setup.size > 1
        return self._ask("$JS.API.INFO" if is_silent else f"$JS.API.STREAM.INFO.{stream}")

    def scale(self, name: str, replicas: int) -> object:
        info = self._ask_for_info(name)
        if not isinstance(info, dict):
            return info
        answer = self._ask(f"$JS.API.STREAM.UPDATE.{name}", info["config"] | {"num_replicas": replicas})

        def is_settled(info: Any) -> bool:  # noqa: ANN401 - JSON
            return isinstance(info, dict) and "leader" in info["cluster"] and "desired" not in info["cluster"]

        eventually(lambda: self._ask(f"$JS.API.STREAM.INFO.{name}"), is_settled, _PATIENCE)
        return _summarize(answer)

    def use_leaf(self, domain: str, is_at_meta_leader: bool) -> object:  # noqa: FBT001 - an argument of a step
        """Connect a leaf node that has a stream, and return who answers a request for it through each hub server."""
        deployment, user = self._deployment, user_key()
        login = "" if self._setup.is_operated else f"{self._name}:{self._name}@"
        url = f"nats://{login}127.0.0.1:{deployment.find_leaf_port(of_meta_leader=is_at_meta_leader)}"
        remote = {"url": url, "account": "L"} | ({"credentials": "user.creds"} if self._setup.is_operated else {})
        settings = {
            "accounts": {"L": {"jetstream": "enabled", "users": [{"user": "l", "password": "l"}]}},
            "leafnodes": {"remotes": [remote]},
            **({"jetstream": {"domain": domain}} if domain else {"default_js_domain": {"L": ""}}),
        }
        leaf = deployment.kind(config=json.dumps(settings))
        (leaf.home / "user.creds").write_text(credentials(user_token(user, self._key), user))
        subject = f"$JS.{domain}.API.STREAM.NAMES" if domain else "$JS.API.STREAM.NAMES"
        with leaf, closing(Session(leaf.port, None, user="l", **{"pass": "l"})) as local:  # type: ignore[arg-type]
            assert "config" in local.json("$JS.API.STREAM.CREATE.LEAF", {"name": "LEAF"}, _PATIENCE)
            return [self._list_answers(server, subject) for server in range(self._setup.size)]

    def _list_answers(self, server: int, subject: str) -> object:
        """Return all answers to a request for stream names, after the hub has had time to learn of the leaf node."""
        with closing(self._deployment.log_in(server, self._name, self._key)) as client:

            def ask() -> list[str]:
                answers = [json.loads(each or "{}") for each in client.ask(subject, count=2, seconds=0.3)]
                return sorted(str(each.get("error", {}).get("err_code") or each.get("streams")) for each in answers)

            return "not admitted" if client.closed else eventually(ask, [str(["LEAF"])].__eq__, _PATIENCE / 2)

    def delete_stream(self, name: str) -> object:
        return _summarize(self._ask(f"$JS.API.STREAM.DELETE.{name}"))

    def add_consumer(self, stream: str, name: str, replicas: int) -> object:
        body = {"stream_name": stream, "config": {"durable_name": name, "num_replicas": replicas}}
        return _summarize(self._ask(f"$JS.API.CONSUMER.CREATE.{stream}.{name}", body))

    def publish(self, stream: str) -> object:
        info = self._ask_for_info(stream)
        if not isinstance(info, dict):
            return info
        answer = eventually(lambda: self._ask(stream, self._secret), lambda each: each != "no responders", 5)
        return answer["seq"] if isinstance(answer, dict) else answer

    def inspect(self) -> object:
        def is_complete(page: Any) -> bool:  # noqa: ANN401 - JSON. After a restart, streams need time for elections.
            return not isinstance(page, dict) or not (page.get("missing") or page.get("offline"))

        listed = eventually(lambda: self._ask("$JS.API.STREAM.LIST"), is_complete, _PATIENCE)
        info = self._ask("$JS.API.INFO")
        if not isinstance(info, dict) or not isinstance(listed, dict):
            return _summarize(info), _summarize(listed)
        usage = {
            tier: [each["limits"][name] for name in ("max_streams", "max_consumers", "max_storage")]
            for tier, each in sorted(info.get("tiers", {"": info}).items())
            if any(each["limits"].values())  # nats-server still lists a tier that was removed, without any limit.
        }
        tiers = [f"R{each['config']['num_replicas']}" for each in listed["streams"] or ()]
        limits = self._limits or {}
        if "" not in limits and any(tier not in limits for tier in tiers):
            usage = {}  # nats-server omits an unused tier for each removed tier that still has streams.
        states = {each["config"]["name"]: each["state"] for each in listed["streams"] or ()}
        return usage, {name: (each["messages"], each["consumer_count"]) for name, each in sorted(states.items())}


def _summarize(answer: object) -> object:
    return "done" if isinstance(answer, dict) else answer


@contextmanager
def deploy_both(ours: Kind, theirs: Kind, setup: Setup) -> Iterator[tuple[Deployment, Deployment]]:
    """Start refjs and nats-server in the same set-up."""
    with ExitStack() as stack:
        yield Deployment(ours, setup, stack), Deployment(theirs, setup, stack, is_control=True)


class Difference(NamedTuple):
    """The first step of a life with a wrong result."""

    position: int
    ours: object
    theirs: object


def find_first_difference(deployments: tuple[Deployment, Deployment], life: list[Step]) -> Difference | None:
    """Play ``life`` on refjs and on nats-server. Data that outlives a purge is wrong even if both keep it."""
    tenants = [_Tenant(each) for each in deployments]
    with ThreadPoolExecutor(2) as threads:
        for position, (name, *arguments) in enumerate(life):
            ours, theirs = [each.result() for each in [threads.submit(getattr(t, name), *arguments) for t in tenants]]
            if ours != theirs or (name == "purge" and ours["files that hold its data"]):
                for tenant in tenants:
                    tenant.delete()
                return Difference(position, ours, theirs)
    return None
