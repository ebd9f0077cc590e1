"""A hub and a leaf cluster with the settings of the official Helm chart are upgraded and restarted under load.

The hub runs in operator mode with a full resolver. Each server is stopped as the chart stops a pod, in lame duck mode,
and the next one follows after ``/healthz`` succeeds. The procedure is that of docs/run-the-server/upgrading.md.
"""

import asyncio
import json
import re
import subprocess
import time
import urllib.request
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

import nats
import pytest
from nats.aio.client import Client
from nats.errors import Error

from refjs.testing import identities
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.support.leaf_sites import page, stable_ports
from tests.support.released_refjs import check_out
from tests.support.waiting import until_async

pytestmark = [pytest.mark.slow, pytest.mark.req("LEAF-CLU-001", "LEAF-CLU-002")]

SECONDS: Final = 180.0
HUBS: Final = ("hub-0", "hub-1", "hub-2")
LEAVES: Final = ("leaf-0", "leaf-1", "leaf-2")
_TROUBLE: Final = re.compile(r".*(Protocol [Vv]iolation|Traceback|CorruptData|Loop detected|\[FTL\]).*")

Program = Callable[..., ServerProcess]


class Chart:
    """The configuration files, the credentials and the processes of both clusters."""

    def __init__(self, folder: Path) -> None:
        self.servers: dict[str, ServerProcess] = {}
        self.ended_logs: list[str] = []
        self._folder = folder
        ports = iter(stable_ports(4 * len(HUBS + LEAVES)))
        self._ports = {
            name: {use: next(ports) for use in ("client", "route", "leaf", "http")} for name in HUBS + LEAVES
        }
        operator, system, app = identities.operator_key(), identities.account_key(), identities.account_key()
        for name, account in (("system", system), ("app", app)):
            user = identities.user_key()
            (folder / f"{name}.creds").write_text(identities.credentials(identities.user_token(user, account), user))
        self.app_token = identities.account_token(app, operator, limits=identities.UNLIMITED | identities.JETSTREAM)
        self._operator_settings = {
            "operator": identities.operator_token(operator, system_account=system.public),
            "system_account": system.public,
            "resolver_preload": {system.public: identities.account_token(system, operator)},
        }

    def _config(self, name: str) -> str:
        """Return what the chart renders for one pod, with loopback ports in place of the pods' host names."""
        site, ports, home = name.partition("-")[0], self._ports[name], self._folder / name
        routes = [f"nats://127.0.0.1:{self._ports[each]['route']}" for each in (HUBS if site == "hub" else LEAVES)]
        leafnodes: dict[str, object] = {"host": "127.0.0.1", "no_advertise": True, "port": ports["leaf"]}
        config: dict[str, object] = {
            "cluster": {
                "host": "127.0.0.1",
                "name": site,
                "no_advertise": True,
                "port": ports["route"],
                "routes": routes,
            },
            "http_port": ports["http"],
            "jetstream": {"domain": site, "max_file_store": "SIZE", "max_memory_store": 0, "store_dir": f"{home}/data"},
            "lame_duck_duration": "30s",
            "lame_duck_grace_period": "10s",
            "leafnodes": leafnodes,
            "pid_file": f"{home}/nats.pid",
            "port": ports["client"],
            "server_name": name,
        }
        if site == "hub":
            config |= {"resolver": {"dir": f"{home}/resolver", "type": "full"}, **self._operator_settings}
        else:
            urls = [f"nats://localhost:{self._ports[each]['leaf']}" for each in HUBS]
            leafnodes["remotes"] = [{"urls": urls, "credentials": f"{self._folder}/app.creds"}]
        return json.dumps(config, indent=2, sort_keys=True).replace('"SIZE"', "10Gi")

    def launch(self, name: str, program: Program) -> None:
        """Start a server without waiting for it."""
        (self._folder / name).mkdir(exist_ok=True)
        self.servers[name] = program(config=self._config(name), port=self._ports[name]["client"], jetstream=False)
        self.servers[name].launch()

    def stop(self, name: str) -> None:
        """Run the chart's ``preStop`` command, and wait until the server has exited."""
        server = self.servers[name]
        command = [*server.program(), f"-sl=ldm={self._folder / name}/nats.pid"]
        subprocess.run(command, env=server.environment(), cwd=server.home, check=True, timeout=SECONDS)
        assert server.wait() == 0, server.log
        self.ended_logs.append(server.log)
        server.close()

    def close(self) -> None:
        """Kill all servers."""
        for server in self.servers.values():
            server.kill()
            server.close()

    def is_healthy(self, name: str) -> bool:
        """Return whether the chart's startup probe succeeds."""
        assert self.servers[name].running, self.servers[name].log
        with (
            suppress(OSError),
            urllib.request.urlopen(f"http://127.0.0.1:{self._ports[name]['http']}/healthz", timeout=5),
        ):
            return True
        return False

    def is_linked(self) -> bool:
        """Return whether each leaf server has a connection to the hub."""
        return all(page(self.servers[name], "leafz")["leafnodes"] == 1 for name in LEAVES)

    async def connect(self, names: tuple[str, ...], user: str = "app") -> Client:
        """Connect a client that moves between the servers ``names``, as through the chart's service."""

        async def ignore(_error: Exception) -> None:
            """Continue, because servers are meant to stop."""

        options: dict[str, Any] = {"user_credentials": f"{self._folder}/{user}.creds"} if names[0] in HUBS else {}
        urls = [f"nats://127.0.0.1:{self._ports[name]['client']}" for name in names]
        connecting = nats.connect(urls, max_reconnect_attempts=-1, reconnect_time_wait=0.1, error_cb=ignore, **options)
        return await asyncio.wait_for(connecting, SECONDS)

    async def push_account(self) -> None:
        """Upload the application's account through one hub server, as ``nsc push`` does."""
        client = await self.connect(HUBS[:1], "system")
        answer = await client.request("$SYS.REQ.CLAIMS.UPDATE", self.app_token.encode(), timeout=SECONDS)
        assert json.loads(answer.data)["data"]["code"] == 200
        await client.close()


async def _request(client: Client, subject: str, body: bytes, headers: dict[str, str] | None = None) -> tuple[Any, int]:
    """Repeat a JetStream request until it succeeds. Return the response and the number of failed attempts."""
    deadline, failures = time.monotonic() + SECONDS, 0
    while True:
        answer: Any = None
        with suppress(Error, OSError):
            answer = json.loads((await client.request(subject, body, timeout=2, headers=headers)).data)
            if "error" not in answer:
                return answer, failures
        assert time.monotonic() < deadline, f"{subject}: {answer}"
        failures += 1
        await asyncio.sleep(0.05)


async def _api(client: Client, site: str, endpoint: str, **body: object) -> Any:  # noqa: ANN401 - any JSON
    return (await _request(client, f"$JS.{site}.API.{endpoint}", json.dumps(body).encode()))[0]


@dataclass
class Writer:
    """Publishes numbered messages to the stream of ``site``, and repeats each one until it is acknowledged."""

    name: str
    site: str
    client: Client
    acked: list[int] = field(default_factory=list)
    retries: int = 0
    longest_wait: float = 0.0
    is_ended: bool = False

    async def run(self) -> None:
        while not self.is_ended:
            text, began = f"{self.name} {len(self.acked)}", time.monotonic()
            ack, failures = await _request(self.client, f"{self.site}.orders", text.encode(), {"Nats-Msg-Id": text})
            self.acked.append(ack["seq"])
            self.retries += failures
            self.longest_wait = max(self.longest_wait, time.monotonic() - began)
            await asyncio.sleep(0.02)


async def _read(client: Client, site: str, stream: str, count: int) -> dict[int, str]:
    """Wait until a stream has ``count`` messages, and return their texts by sequence."""
    deadline = time.monotonic() + SECONDS
    while (held := (await _api(client, site, f"STREAM.INFO.{stream}"))["state"]["messages"]) != count:
        assert time.monotonic() < deadline, f"{stream} in {site} has {held} of {count} messages"
        await asyncio.sleep(0.2)
    subscription = await client.jetstream(domain=site, timeout=SECONDS).pull_subscribe(">", stream=stream)
    found: dict[int, str] = {}
    while len(found) < count:
        for message in await subscription.fetch(min(500, count - len(found)), timeout=SECONDS):
            found[message.metadata.sequence.stream] = message.data.decode()
            await message.ack()
    return found


@asynccontextmanager
async def _load(chart: Chart) -> AsyncIterator[list[Writer]]:
    """Publish on both sides, and across the link.

    Afterwards, each side's stream and its mirror on the other side must hold every acknowledged message once.
    """
    clients = {"hub": await chart.connect(HUBS), "leaf": await chart.connect(LEAVES)}
    other = {"hub": "leaf", "leaf": "hub"}
    for site, client in clients.items():
        settings = {"num_replicas": 3, "duplicate_window": int(SECONDS * 10**9)}
        await _api(client, site, "STREAM.CREATE.ORDERS", name="ORDERS", subjects=[f"{site}.orders"], **settings)
    for site, client in clients.items():
        origin = {"name": "ORDERS", "external": {"api": f"$JS.{other[site]}.API"}}
        await _api(client, site, "STREAM.CREATE.COPY", name="COPY", mirror=origin, num_replicas=3)
    ways = [(side, site) for side in clients for site in clients]
    writers = [Writer(f"{side} to {site}", site, clients[side]) for side, site in ways]
    tasks = [asyncio.create_task(writer.run()) for writer in writers]
    try:
        await _progress(writers)
        yield writers
        for writer in writers:
            writer.is_ended = True
        await asyncio.gather(*tasks)
        for site, client in clients.items():
            sent = [
                (seq, f"{each.name} {n}") for each in writers if each.site == site for n, seq in enumerate(each.acked)
            ]
            assert sorted((await _read(client, site, "ORDERS", len(sent))).items()) == sorted(sent)
            assert sorted((await _read(clients[other[site]], other[site], "COPY", len(sent))).items()) == sorted(sent)
    finally:
        for each in writers:
            print(f"{each.name}: {len(each.acked)} acked, {each.retries} retries, slowest {each.longest_wait:.1f} s")
        for task in tasks:
            task.cancel()
        for client in clients.values():
            await client.close()


async def _progress(writers: list[Writer]) -> None:
    """Wait until each writer has had 20 more messages acknowledged."""
    goals = [(each, len(each.acked) + 20) for each in writers]
    await until_async(lambda: all(len(each.acked) >= goal for each, goal in goals), "all writers continue", SECONDS)


async def _start(chart: Chart, names: tuple[str, ...], program: Program) -> None:
    for name in names:
        chart.launch(name, program)
    for name in names:
        await until_async(partial(chart.is_healthy, name), f"{name} is healthy", SECONDS)


async def _roll(chart: Chart, names: tuple[str, ...], writers: list[Writer]) -> None:
    """Restart one server at a time on the version under test, beginning with the last, as Kubernetes does."""
    for name in reversed(names):
        await asyncio.to_thread(chart.stop, name)
        await _progress(writers)
        await _start(chart, (name,), RefjsServer)
        await _progress(writers)


@contextmanager
def _chart(folder: Path) -> Iterator[Chart]:
    """Provide the chart's servers, whose logs must show no protocol error, crash or loop."""
    chart = Chart(folder)
    try:
        yield chart
        logs = "\n".join([*chart.ended_logs, *(server.log for server in chart.servers.values())])
        assert [found[0] for found in _TROUBLE.finditer(logs)] == []
    finally:
        chart.close()


def test_a_rolling_restart_loses_no_acknowledged_message(tmp_path: Path) -> None:
    """All six servers run the version under test, and clients on both sides publish to both sides."""

    async def scenario(chart: Chart) -> None:
        await _start(chart, HUBS, RefjsServer)
        await chart.push_account()
        await _start(chart, LEAVES, RefjsServer)
        await until_async(chart.is_linked, "each leaf server is connected", SECONDS)
        async with _load(chart) as writers:
            await _roll(chart, HUBS, writers)
            await _roll(chart, LEAVES, writers)

    with _chart(tmp_path) as chart:
        asyncio.run(scenario(chart))


def test_both_clusters_are_upgraded_from_0_4_0(tmp_path: Path) -> None:
    """Clients on both sides publish to both sides while the hub and then the leaf cluster are upgraded."""
    old = partial(RefjsServer, package_root=check_out("0.4.0", tmp_path / "old"))

    async def scenario(chart: Chart) -> None:
        await _start(chart, HUBS, old)
        await chart.push_account()
        await _start(chart, LEAVES, old)
        await until_async(chart.is_linked, "each leaf server is connected", SECONDS)
        async with _load(chart) as writers:
            await _roll(chart, HUBS, writers)
            await _roll(chart, LEAVES, writers)
            await until_async(chart.is_linked, "each leaf server is connected", SECONDS)

    with _chart(tmp_path) as chart:
        asyncio.run(scenario(chart))


@pytest.mark.parametrize("leaf", [RefjsServer, pytest.param(RealServer, marks=pytest.mark.peer)])
def test_a_hub_of_0_4_0_is_upgraded_with_a_leaf_cluster_attached(leaf: Program, tmp_path: Path) -> None:
    """The leaf cluster runs the version under test or nats-server."""
    old = partial(RefjsServer, package_root=check_out("0.4.0", tmp_path / "old"))

    async def scenario(chart: Chart) -> None:
        await _start(chart, HUBS, old)
        await chart.push_account()
        await _start(chart, LEAVES, leaf)
        await until_async(chart.is_linked, "each leaf server is connected", SECONDS)
        async with _load(chart) as writers:
            await _roll(chart, HUBS, writers)

    with _chart(tmp_path) as chart:
        asyncio.run(scenario(chart))
