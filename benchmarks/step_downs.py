"""Counts the requests that get no response while leaders step down: ``python -m benchmarks.step_downs``.

A cluster of refjs and a cluster of nats-server run at the same time, with three servers each, and get the same load.
Clients on every server send requests of several kinds at fixed rates, without waiting for earlier responses and without
retries. Meanwhile the leaders of the stream, of its consumer and of the meta group step down in turn. The program fails
if refjs leaves more requests unanswered than nats-server, or if an acknowledged publish is not stored exactly once.
"""

import argparse
import asyncio
import json
import os
import sys
from collections import Counter
from collections.abc import Callable, Coroutine
from concurrent.futures import ProcessPoolExecutor
from datetime import UTC, datetime
from itertools import cycle
from time import monotonic
from typing import Final, final

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg

from benchmarks.cases import ROOT
from benchmarks.generated import put
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess

KINDS: Final[dict[str, Callable[..., ServerProcess]]] = {"refjs": RefjsServer, "nats-server": RealServer}
PAGE: Final = ROOT / "docs" / "evidence" / "benchmarks.md"
OUTCOMES: Final = ("served", "refused", "unanswered")
_RATE: Final = 295
"""The default number of requests per second. It includes one acknowledgement for each pull request."""
_TIMEOUT_SECONDS: Final = 5.0
_BACKLOG_SECONDS: Final = 0.05
_START_SECONDS: Final = 60.0
_SECOND: Final = 10**9
_CONFIG: Final = """
accounts {
  A { jetstream: enabled, users: [{user: app, password: app}] }
  SYS { users: [{user: admin, password: admin}] }
}
system_account: SYS
"""
_STREAM: Final = {"name": "S", "subjects": ["s"], "num_replicas": 3, "allow_direct": True}
_WORKER: Final = {"durable_name": "worker", "ack_policy": "explicit", "deliver_policy": "new", "max_ack_pending": -1}
_HEAD: Final = """Measured on {date} on {cores} cores, with a load average of {load:.0f}. refjs and nats-server
{release} each had {count} step-downs, while clients sent {rate} requests per second.

| request | refjs: served | refused | unanswered | nats-server: served | refused | unanswered |
| --- | ---: | ---: | ---: | ---: | ---: | ---: |
"""

Send = Callable[[Client], Coroutine[None, None, object]]


@final
class Load:
    """The clients of one cluster. ``outcomes`` counts their requests by kind and outcome."""

    def __init__(self, urls: list[str], rate: int) -> None:
        self.outcomes: Counter[tuple[str, str]] = Counter()
        self.release = ""
        self._urls = urls
        self._rate = rate
        self._clients: list[Client] = []
        self._consumers = 0
        self._sequences: list[int] = []
        self._is_running = True

    def unanswered(self) -> int:
        """Return the number of requests of all kinds that got no response."""
        return sum(number for (_, outcome), number in self.outcomes.items() if outcome == "unanswered")

    async def run(self, step_downs: int, interval_seconds: float) -> None:
        """Apply the load while ``step_downs`` leaders step down, and then check the stream."""
        app, admin = await self._connect(0, "app"), await self._connect(0, "admin")
        version = app.connected_server_version
        self.release = f"{version.major}.{version.minor}.{version.patch}"
        await _insist(app, "STREAM.CREATE.S", _STREAM)
        await _insist(app, "CONSUMER.CREATE.S.worker", {"stream_name": "S", "config": _WORKER})
        await self._publish(app)
        shares: list[tuple[Send, int]] = [
            (self._publish, 170),
            (self._get, 30),
            (self._pull, 30),
            (self._create_consumer, 5),
            (lambda client: self._ask("stream info", client, "$JS.API.STREAM.INFO.S"), 10),
            (lambda client: self._ask("consumer info", client, "$JS.API.CONSUMER.INFO.S.worker"), 10),
            (lambda client: self._ask("stream list", client, "$JS.API.STREAM.LIST"), 10),
        ]
        leaders = cycle([(app, "STREAM.LEADER.STEPDOWN.S"), (app, "CONSUMER.LEADER.STEPDOWN.S.worker"),
                         (admin, "META.LEADER.STEPDOWN")])  # fmt: skip
        servers = range(len(self._urls))
        senders = [[await self._connect(index, "app") for index in servers] for _ in shares]
        async with asyncio.TaskGroup() as tasks:
            for (send, share), clients in zip(shares, senders, strict=True):
                tasks.create_task(self._repeat(tasks, send, self._rate * share / _RATE, clients))
            for _ in range(step_downs):
                await asyncio.sleep(interval_seconds)
                await _insist(*next(leaders))
            await asyncio.sleep(interval_seconds)
            self._is_running = False
        self._check(json.loads(await _insist(app, "STREAM.INFO.S"))["state"]["messages"])
        while self._clients:
            await self._clients.pop().close()

    def _check(self, stored: int) -> None:
        acknowledged, unknown = len(self._sequences), self.outcomes["publish", "unanswered"]
        if len(set(self._sequences)) != acknowledged or not acknowledged <= stored <= acknowledged + unknown:
            raise AssertionError(f"{stored} messages are stored, {acknowledged} acknowledged and {unknown} unknown")

    async def _connect(self, index: int, user: str) -> Client:
        client = await nats.connect(self._urls[index], user=user, password=user, allow_reconnect=False)
        self._clients.append(client)
        return client

    async def _repeat(self, tasks: asyncio.TaskGroup, send: Send, rate: float, clients: list[Client]) -> None:
        """Send ``rate`` requests per second, through each of ``clients`` in turn.

        If this process falls behind, it sends fewer requests. Its own backlog would otherwise cause timeouts.
        """
        due = monotonic()
        for client in cycle(clients):
            due = max(due + 1 / rate, monotonic() - _BACKLOG_SECONDS)
            if due > monotonic():
                await asyncio.sleep(due - monotonic())
            if not self._is_running:
                return
            tasks.create_task(send(client))

    async def _ask(self, kind: str, client: Client, subject: str, body: object = None) -> Msg | None:
        """Send a request and count its outcome. Return the response if the request was served."""
        try:
            response = await client.request(subject, _encode(body), timeout=_TIMEOUT_SECONDS)
        except nats.errors.NoRespondersError:
            self.outcomes[kind, "refused"] += 1
        except nats.errors.TimeoutError:
            self.outcomes[kind, "unanswered"] += 1
        else:
            is_refused = b'"error":' in response.data or "Status" in (response.headers or {})
            self.outcomes[kind, "refused" if is_refused else "served"] += 1
            return None if is_refused else response
        return None

    async def _publish(self, client: Client) -> None:
        response = await self._ask("publish", client, "s", "x")
        if response is not None:
            self._sequences.append(json.loads(response.data)["seq"])

    async def _get(self, client: Client) -> None:
        await self._ask("direct get", client, "$JS.API.DIRECT.GET.S", {"seq": 1})

    async def _create_consumer(self, client: Client) -> None:
        self._consumers += 1
        name = f"c{self._consumers}"
        body = {"stream_name": "S", "config": {"name": name, "inactive_threshold": _SECOND}}
        await self._ask("consumer create", client, f"$JS.API.CONSUMER.CREATE.S.{name}", body)

    async def _pull(self, client: Client) -> None:
        """Pull one message and acknowledge it. A status such as ``409 Leadership Change`` counts as a refusal."""
        inbox = await client.subscribe(client.new_inbox())
        body = _encode({"batch": 1, "expires": _SECOND})
        await client.publish("$JS.API.CONSUMER.MSG.NEXT.S.worker", body, reply=inbox.subject)
        try:
            message = await inbox.next_msg(_TIMEOUT_SECONDS)
        except nats.errors.TimeoutError:
            self.outcomes["pull", "unanswered"] += 1
        else:
            self.outcomes["pull", "served" if message.reply else "refused"] += 1
            if message.reply:
                await self._ask("acknowledgement", client, message.reply)
        await inbox.unsubscribe()


def _encode(body: object) -> bytes:
    return b"" if body is None else json.dumps(body).encode()


async def _insist(client: Client, endpoint: str, body: object = None) -> bytes:
    """Repeat an API request until it succeeds, and return the response. These requests are not counted."""
    deadline = monotonic() + _START_SECONDS
    while monotonic() < deadline:
        try:
            response = await client.request(f"$JS.API.{endpoint}", _encode(body), timeout=_TIMEOUT_SECONDS)
        except nats.errors.NoRespondersError, nats.errors.TimeoutError:
            pass
        else:
            if b'"error":' not in response.data:
                return response.data
        await asyncio.sleep(0.2)
    raise TimeoutError(f"{endpoint} did not succeed within {_START_SECONDS:.0f} s")


def _measure_one(kind: str, rate: int, step_downs: int, interval_seconds: float) -> Load:
    with ClusterProcesses(KINDS[kind], config=_CONFIG) as cluster:
        load = Load(cluster.urls, rate)
        asyncio.run(load.run(step_downs, interval_seconds))
    return load


def measure(rate: int, step_downs: int, interval_seconds: float) -> dict[str, Load]:
    """Run both clusters at the same time, each with its own client process, and return the load of each."""
    with ProcessPoolExecutor(len(KINDS)) as pool:
        runs = {kind: pool.submit(_measure_one, kind, rate, step_downs, interval_seconds) for kind in KINDS}
        return {kind: run.result() for kind, run in runs.items()}


def table(loads: dict[str, Load]) -> str:
    """Return one table row for each kind of request, and a row of totals."""
    kinds = sorted({kind for load in loads.values() for kind, _ in load.outcomes})
    rows = {kind: [load.outcomes[kind, each] for load in loads.values() for each in OUTCOMES] for kind in kinds}
    rows["**all**"] = [sum(column) for column in zip(*rows.values(), strict=True)]
    return "".join(f"| {kind} | {' | '.join(f'{each:,}' for each in row)} |\n" for kind, row in rows.items())


def main() -> int:
    """Measure, print the table, and return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.step_downs", description=__doc__)
    parser.add_argument("--count", type=int, default=100, help="the number of step-downs (default: 100)")
    parser.add_argument("--interval", type=float, default=1.0, help="the seconds between step-downs (default: 1)")
    parser.add_argument("--rate", type=int, default=_RATE, help=f"the requests per second (default: {_RATE})")
    parser.add_argument("--write", action="store_true", help="also write the table to docs/evidence/benchmarks.md")
    options = parser.parse_args()
    loads = measure(options.rate, options.count, options.interval)
    head = _HEAD.format(
        date=datetime.now(UTC).date(),
        release=loads["nats-server"].release,
        count=options.count,
        rate=options.rate,
        cores=os.cpu_count(),
        load=os.getloadavg()[0],
    )
    print(head + table(loads), end="")
    if options.write:
        PAGE.write_text(put(PAGE.read_text(), "step-downs", head + table(loads)))
    return int(loads["refjs"].unanswered() > loads["nats-server"].unanswered())


if __name__ == "__main__":
    sys.exit(main())
