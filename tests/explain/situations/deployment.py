"""The servers and the healthy applications of one situation, and the way to examine them."""

import argparse
import asyncio
import json
import os
import random
import shlex
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Any

import nats
from nats.aio.client import Client
from nats.js import JetStreamContext

from refjs.explain import command
from refjs.explain.live.examination import Report, answer_or_list_problems, listen_and_collect_facts
from refjs.explain.live.live_facts import LiveFacts, Observer
from refjs.explain_rules import Question
from refjs.support.processes.cluster_wiring import ClusterWiring
from refjs.testing import ClusterProcesses, RealServer, RefjsServer
from refjs.testing.peer import ServerProcess

_NAMES = ("orders", "events", "jobs", "audit", "mail", "billing", "search", "metrics", "stock", "users", "ship", "pay")
_SETUP_SECONDS = 90
REFJS = Path("refjs")
"""In place of a binary of nats-server, this selects refjs."""


def write_accounts(limits: str = "enabled", permissions: str = "{}") -> str:
    """Return the configuration of the account ``APP``, whose user ``limited`` has the given permissions."""
    users = f"[{{user: app, password: pw}}, {{user: limited, password: pw, permissions: {permissions}}}]"
    system = "SYS { users: [{user: sys, password: pw}] }"
    return f"accounts {{ APP {{ jetstream: {limits}, users: {users} }}, {system} }}\nsystem_account: SYS\n"


def login_url(server: ServerProcess, user: str = "app") -> str:
    return server.url.replace("//", f"//{user}:pw@")


def parse_flags(*flags: str) -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    command.add_parser(parser.add_subparsers())
    return parser.parse_args(["explain", "--no-context", *flags])


async def ignore_error(_error: Exception) -> None:
    pass


class Deployment:
    """Starts servers and applications, with choices from ``rng``. ``server`` is the one that gets examined."""

    def __init__(self, rng: random.Random, binary: Path | None, stack: AsyncExitStack) -> None:
        self.rng, self._binary, self._stack = rng, binary, stack
        self._names = rng.sample(_NAMES, len(_NAMES))
        # A killed server's ports stay reserved, so that its clients cannot reach another process there.
        self._ports = ClusterWiring("reserved")
        stack.callback(self._ports.close)
        self.cluster: ClusterProcesses
        self.server: ServerProcess
        self.js: JetStreamContext
        self.user, self.flags, self.question = "app", list[str](), Question()
        self.named_at = 0.0
        """The time at which the last examination first named a silent server."""

    def pick_name(self) -> str:
        return self._names.pop()

    def _build_server(self, *flags: str, **settings: Any) -> ServerProcess:  # noqa: ANN401 - those of ``RealServer``
        monitor = self._ports.get_port(flags[flags.index("--server_name") + 1], "monitor")
        if self._binary == REFJS:
            return RefjsServer(*flags, "-m", str(monitor), **settings)
        return RealServer(*flags, "-m", str(monitor), binary=self._binary, **settings)

    async def start_server(self, config: str, name: str) -> ServerProcess:
        server = self._build_server("--server_name", name, config=config, port=self._ports.get_port(name, "clients"))
        self._stack.push_async_callback(asyncio.to_thread, server.close)
        await asyncio.to_thread(server.start)
        return server

    async def start_standalone(self, config: str = write_accounts()) -> None:
        self.server = await self.start_server(config, "solo")
        self.js = await self.open_jetstream(self.server)

    async def start_cluster(self, size: int = 3, config: str = write_accounts(), *, proxied: bool = False) -> None:
        self.cluster = ClusterProcesses(self._build_server, size, config=config, proxied=proxied)
        await asyncio.to_thread(self.cluster.__enter__)
        self._stack.push_async_callback(asyncio.to_thread, self._stop_cluster)
        self.server = self.rng.choice(list(self.cluster.servers.values()))
        self.js = await self.open_jetstream(self.server)
        # A new cluster refuses this until it has a metadata leader that knows all servers.
        await self.add_stream("ready", num_replicas=size)
        await self.js.delete_stream("ready")

    def _stop_cluster(self) -> None:
        for each in self.cluster.servers.values():
            each.kill()
        self.cluster.__exit__()

    async def start_either(self, config: str = write_accounts()) -> int:
        """Start a standalone server or a cluster, and return the number of replicas for its streams."""
        if self.rng.random() < 0.75:
            await self.start_standalone(config)
            return 1
        await self.start_cluster(config=config)
        return 3

    async def start_hub_with_leaves(self, *domains: str) -> dict[str, tuple[ServerProcess, JetStreamContext]]:
        address = self._ports.get_address("hub", "leaves")
        await self.start_standalone(
            f'{write_accounts()}jetstream {{ domain: hub }}\nleafnodes {{ listen: "{address}" }}'
        )
        leaves = {}
        for domain in domains:
            remote = f'leafnodes {{ remotes: [{{url: "nats://app:pw@{address}", account: APP}}] }}'
            config = f"{write_accounts()}jetstream {{ domain: {domain} }}\n{remote}"
            leaf = await self.start_server(config, f"leaf-{domain}")
            leaves[domain] = leaf, await self.open_jetstream(leaf)
            await retry((await self.connect(self.server)).jetstream(domain=domain).account_info)
        return leaves

    async def connect(self, server: ServerProcess, user: str = "app") -> Client:
        client = await nats.connect(login_url(server, user), error_cb=ignore_error, connect_timeout=30)
        self._stack.push_async_callback(close_quietly, client)
        return client

    async def open_jetstream(self, server: ServerProcess, user: str = "app") -> JetStreamContext:
        return (await self.connect(server, user)).jetstream(timeout=5)

    async def add_stream(self, name: str, **config: Any) -> Any:  # noqa: ANN401 - those of nats-py
        subjects = {} if config.keys() & {"mirror", "sources"} else {"subjects": [f"{name}.>"]}
        return await retry(lambda: self.js.add_stream(name=name, **subjects | config))

    async def add_consumer(self, stream: str, **config: Any) -> str:  # noqa: ANN401 - those of nats-py
        name = f"{stream}-{self.rng.choice(['worker', 'reader', 'sync'])}{self.rng.randrange(100)}"

        async def create() -> object:
            try:  # An attempt that timed out may have succeeded, and a work queue can refuse the repetition.
                return await self.js.consumer_info(stream, name)
            except nats.js.errors.NotFoundError:
                return await self.js.add_consumer(stream, durable_name=name, **config)

        await retry(create)
        return name

    async def call_api(self, endpoint: str, **body: object) -> Any:  # noqa: ANN401 - JSON
        """Send a request that nats-py has no method for. Return None if the release does not know it."""
        client = await self.connect(self.server)
        try:
            return json.loads((await client.request(f"$JS.API.{endpoint}", json.dumps(body).encode(), 10)).data)
        except nats.errors.NoRespondersError, TimeoutError:
            return None

    def repeat(self, step: Callable[[], Awaitable[object]], pause: float = 0.4) -> None:
        """Run a step again and again, as an application that survives errors does."""
        is_over = False

        async def run() -> None:
            while not is_over:  # nats-py can swallow a cancellation.
                with suppress(nats.errors.Error, TimeoutError):
                    await step()
                await asyncio.sleep(pause)

        def stop() -> None:
            nonlocal is_over
            is_over = True
            task.cancel()

        task = asyncio.create_task(run())
        self._stack.callback(stop)

    def keep_publishing(self, stream: str, js: JetStreamContext | None = None, pause: float = 0.4) -> None:
        self.repeat(lambda: (js or self.js).publish(f"{stream}.new", self.rng.randbytes(20), timeout=2), pause)

    async def keep_consuming(
        self, stream: str, name: str, handle: Callable[[Any], Awaitable[object]], pause: float = 0.4, user: str = "app"
    ) -> None:
        reader = await (await self.open_jetstream(self.server, user)).pull_subscribe_bind(name, stream)

        async def work() -> None:
            for each in await reader.fetch(5, timeout=2):
                await handle(each)

        self.repeat(work, pause)

    async def start_applications(self, replicas: int) -> None:
        """Start up to three healthy applications, which must add no problem to the situation."""
        for kind in self.rng.sample(["limits", "workqueue", "interest", "bucket", "mirror"], self.rng.randint(1, 3)):
            name, count = self.pick_name(), self.rng.choice([1, replicas, replicas])
            if kind == "bucket":
                bucket = await retry(partial(self.js.create_key_value, bucket=name, history=3, replicas=count))
                self.repeat(partial(bucket.put, "key", b"value"), 1)
                continue
            await self.add_stream(name, num_replicas=count, retention="limits" if kind == "mirror" else kind)
            if kind == "mirror":
                await self.add_stream(f"{name}-copy", num_replicas=count, mirror=nats.js.api.StreamSource(name))
            else:
                consumer = await self.add_consumer(name, max_ack_pending=self.rng.choice([1, 1000]))
                await self.keep_consuming(name, consumer, self._ack_most, 0.1)
            self.keep_publishing(name, pause=1)

    async def _ack_most(self, message: Any) -> None:  # noqa: ANN401 - a message of nats-py
        await (message.nak() if message.metadata.num_delivered == 1 and self.rng.random() < 0.1 else message.ack())

    async def examine(self) -> Report:
        """Examine ``server`` as the command does, with a connection of its own."""
        args = parse_flags("-s", login_url(self.server, self.user), *self.flags)

        def run() -> Report:
            with command.open_server_connections(args) as sources:
                if args.watch:
                    facts = listen_and_collect_facts(sources, self.question, args.watch, lambda: None)
                else:
                    facts = LiveFacts(sources, consumer=self.question.consumer)
                facts.observer = Observer(on_silent_servers=lambda _: setattr(self, "named_at", time.monotonic()))
                return answer_or_list_problems(facts, self.question)

        return await asyncio.to_thread(run)


async def run_suggested_command(line: str, nats_command: str) -> str:
    """Run a command in a shell, and return its output if it fails. ``--force`` stands for confirming each prompt."""
    program = shlex.quote(nats_command)
    wrapper = (
        f'nats() {{ case " $* " in *" add "*) command {program} "$@";; *) command {program} "$@" --force;; esac; }}'
    )
    process = await asyncio.create_subprocess_shell(
        f"{wrapper}\n{line}",
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        env={name: value for name, value in os.environ.items() if not name.startswith("NATS_")}
        | {"NATS_PASSWORD": "pw"},
    )
    output = (await process.communicate())[0].decode(errors="replace")
    return f"exit code {process.returncode}: {output}" if process.returncode else ""


async def close_quietly(client: Client) -> None:
    with suppress(nats.errors.Error, TimeoutError, OSError):
        await asyncio.wait_for(client.close(), 2)


async def retry(step: Callable[[], Awaitable[Any]]) -> Any:  # noqa: ANN401 - those of nats-py
    """Repeat a step of the set-up until the servers are ready for it."""
    deadline = time.monotonic() + _SETUP_SECONDS
    while True:
        try:
            return await step()
        except nats.errors.Error, TimeoutError:
            if time.monotonic() > deadline:
                raise
            await asyncio.sleep(0.5)
