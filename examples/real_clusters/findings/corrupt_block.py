"""At least one replica lost 20 acknowledged messages.

Usage: python3 SCRIPT ['nats-server -c {config}']

The script needs Python 3.11 or newer, and uses only loopback. It makes up to five attempts of 40 s each, or
as many as the environment variable ATTEMPTS says. The exit code is 3 if the failure occurred, and 0 if it did not.
"""

import asyncio
import json
import os
import random
import re
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing, suppress
from functools import cache
from pathlib import Path
from typing import Any


def schedule_steps() -> None:
    """The steps, with their times in seconds."""
    at(
        0.0,
        create(
            "ORDERS",
            {
                "name": "ORDERS",
                "storage": "file",
                "num_replicas": 3,
                "subjects": ["orders.>"],
                "allow_direct": True,
                "max_msgs_per_subject": 20,
            },
        ),
    )
    at(0.0, publish("p1", "orders.new", count=40, every=0.02, ids=True, repeat_one_in=0))
    at(2.0, api("STREAM.LEADER.STEPDOWN.ORDERS", {"placement": {"preferred": "n1"}}))
    at(2.0, api("META.LEADER.STEPDOWN", {"placement": {"preferred": "n1"}}))
    at(4.0, lame_duck("n2", seconds=0.7, grace=0.5))
    at(6.0, kill("n2", seconds=0.7, meanwhile=lambda name: flip_bits([("$G/streams/ORDERS/msgs/1.blk", -17, 4)], name)))
    at(8.0, publish("p2", "orders.new", count=60, every=0.02, ids=True, repeat_one_in=0))


SERVERS = ["n1", "n2", "n3"]
CONFIG = {
    "jetstream": {},
    "cluster": {"name": "test"},
    "accounts": {"$SYS": {"users": [{"user": "operator", "password": "secret"}]}},
}
STREAM = "ORDERS"
LATENCY = 0.001
MAY_REMOVE = ["ORDERS"]
COMMANDS = sys.argv[1:] or ["nats-server -c {config}"]
LOOPBACK = "127.0.0.1"
processes: dict[str, subprocess.Popen[bytes]] = {}
upgraded: set[str] = set()
held = Counter[object]()  # the number of faults that keep a server down or a link cut
tasks: list[asyncio.Future[None]] = []
taps: list[Callable[[str, object, bytes], None]] = []
route_ends: list[asyncio.StreamWriter] = []
assets: dict[str, dict[str, Any]] = {}  # the configuration of each STREAM and STREAM.CONSUMER
purged: list[tuple[str, float]] = []  # the stream of each purge, and the last sequence that it may remove
acked: list[tuple[str, int, str]] = []  # stream, sequence and payload
delivered: set[tuple[str, int]] = set()
exits: list[str] = []


@cache
def reserve_port(_server: str, _purpose: str) -> tuple[int, socket.socket]:
    """Return a free port, and the socket that keeps Linux from giving it away while its server is down."""
    holder = socket.socket()
    holder.bind((LOOPBACK, 0))
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    port = holder.getsockname()[1]
    if sys.platform != "linux":
        holder.close()
    return port, holder


def address(server: str, purpose: str) -> str:
    """Return one of a server's addresses."""
    return f"{LOOPBACK}:{reserve_port(server, purpose)[0]}"


@cache
def work_folder() -> Path:
    """Return the folder for the configurations, stores and logs."""
    return Path(tempfile.mkdtemp(prefix="cluster-", dir=".")).resolve()


def start_server(name: str) -> None:
    """Start a server whose routes pass through the proxy."""
    config = CONFIG | {"server_name": name, "listen": address(name, "client"), "http": address(name, "http")}
    config["jetstream"] = CONFIG["jetstream"] | {"store_dir": str(work_folder() / name)}
    config["cluster"] = CONFIG["cluster"] | {"listen": address(name, "route"), "advertise": address(name, "proxy")}
    config["cluster"]["routes"] = [f"nats://{address(each, 'proxy')}" for each in SERVERS]
    path = work_folder() / f"{name}.conf"
    path.write_text(json.dumps(config, indent=1))
    words = shlex.split(COMMANDS[-1 if name in upgraded else 0].replace("{name}", name))
    with path.with_suffix(".log").open("a") as log:
        processes[name] = subprocess.Popen([w.replace("{config}", str(path)) for w in words], stdout=log, stderr=log)


async def add_server(name: str) -> None:
    """Start a server and the proxy for its route port."""

    async def forward(source: asyncio.StreamReader, sink: asyncio.StreamWriter, ends: list[str], way: int) -> None:
        with closing(sink), suppress(OSError):
            while not held["routes"] and (data := await source.read(65536)):
                if way == 1 and not ends[0] and (found := re.search(rb'"server_name":\s*"(\w+)"', data)):
                    ends[0] = found[1].decode()
                for tap in taps:
                    tap(ends[::way][0], source, data)
                await asyncio.sleep(LATENCY)
                while held[tuple(ends[::way])]:
                    await asyncio.sleep(0.05)
                sink.write(data)

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, asyncio.CancelledError):
            (back, onward), ends = await asyncio.open_connection(*address(name, "route").split(":")), ["", name]
            route_ends.extend([writer, onward])
            await asyncio.gather(forward(reader, onward, ends, 1), forward(back, writer, ends, -1))

    SERVERS.extend({name} - set(SERVERS))
    await asyncio.start_server(relay, LOOPBACK, reserve_port(name, "proxy")[0])
    start_server(name)


async def exchange(messages: Sequence[tuple[str, str, str]], server: str = "", replies: int = 1) -> list[list[str]]:
    """Send (subject, headers, body) requests, and return the [reply subject, headers, body] of each response."""
    responses: list[list[str]] = []
    inbox, options = f"_INBOX.{random.getrandbits(60)}", {"verbose": False, "headers": True, "no_responders": True}
    is_system = re.match(r"\$JS.API.(SERVER|META|ACCOUNT)", messages[0][0])
    login = {"user": "operator", "pass": "secret"} if is_system else {}
    text = f"CONNECT {json.dumps(options | login)}\r\nSUB {inbox} 1\r\n"
    for subject, headers, body in messages:
        block = f"NATS/1.0\r\n{headers}\r\n" if headers else ""
        sizes = f"{len(block) or ''} {len(block + body)}"
        text += f"{'HPUB' if block else 'PUB'} {subject} {inbox} {sizes}\r\n{block}{body}\r\n"
    with suppress(OSError, EOFError):
        async with asyncio.timeout(2):
            target = address(server or random.choice(SERVERS), "client")
            reader, writer = await asyncio.open_connection(*target.split(":"))
            with closing(writer):
                writer.write(text.encode())
                while len(responses) < replies and not (responses and responses[-1][1].startswith("NATS/1.0 ")):
                    words = (await reader.readuntil(b"\n")).decode().split()
                    if words[0].endswith("MSG"):
                        data = (await reader.readexactly(int(words[-1]) + 2)).decode("latin-1")
                        split = int(words[-2]) if words[0] == "HMSG" else 0
                        responses.append([words[3], data[:split], data[split:-2]])
    return responses


async def api(request: str, body: object = None, tries: int = 1) -> Any:
    """Send a JetStream API request until it succeeds, and return the last response."""
    response: Any = {}
    for _ in range(tries):
        responses = await exchange([(f"$JS.API.{request}", "", json.dumps(body) if body else "")])
        response = json.loads(responses[0][2]) if responses and responses[0][2] else {"error": "no response"}
        if "error" not in response:
            break
        await asyncio.sleep(0.25)
    return response


async def read_jsz(server: str) -> Any:
    """Return a server's /jsz page, with its streams by name under "streams"."""
    page = {}
    with suppress(OSError, ValueError):
        async with asyncio.timeout(1):
            reader, writer = await asyncio.open_connection(*address(server, "http").split(":"))
            with closing(writer):
                writer.write(b"GET /jsz?accounts=1&streams=1&consumers=1 HTTP/1.0\r\n\r\n")
                page = json.loads((await reader.read()).partition(b"\r\n\r\n")[2])
    streams = [each for account in page.get("account_details", []) for each in account.get("stream_detail", [])]
    return page | {"streams": {each["name"]: each for each in streams}}


async def resolve(target: str) -> str:
    """Return a server's name. The target "leader" is the leader of the first stream."""
    for name in [each for each in processes if not held["paused", each]] if target == "leader" else ():
        if (await read_jsz(name))["streams"].get(STREAM, {}).get("cluster", {}).get("leader") == name:
            return name
    return min(processes, default=SERVERS[0]) if target == "leader" else target


def at(seconds: float, step: Awaitable[object]) -> None:
    """Run a step after a delay, beside all other steps."""

    async def run_step() -> None:
        await asyncio.sleep(seconds)
        await step

    tasks.append(asyncio.ensure_future(run_step()))


async def create(name: str, config: dict[str, Any]) -> None:
    """Create a STREAM or a STREAM.CONSUMER."""
    kind, stream = "CONSUMER.DURABLE" if "." in name else "STREAM", name.partition(".")[0]
    while stream != name and stream not in assets:
        await asyncio.sleep(0.01)
    body = config if stream == name else {"stream_name": stream, "config": config}
    if "error" not in await api(f"{kind}.CREATE.{name}", body, tries=200):
        assets[name] = config


async def store(subject: str, headers: str, value: str) -> bool:
    """Publish one message, and record its acknowledgement."""
    acks = [json.loads(body) for _, _, body in await exchange([(subject, headers, value)]) if body]
    acked.extend((ack["stream"], ack["seq"], value) for ack in acks if "error" not in ack)
    return any("error" not in ack for ack in acks)


async def publish(client: str, subject: str, *, count: int, every: float, ids: bool, repeat_one_in: int = 0) -> None:
    """Publish messages one at a time. A message with an ID is retried, and may be repeated as a duplicate."""
    for number in range(1, count + 1):
        value = f"{client}-{number}"
        for _ in range(2 if repeat_one_in and number % repeat_one_in == 0 else 1):
            while not held["writes"] and not await store(subject, f"Nats-Msg-Id: {value}\r\n" * ids, value):
                await asyncio.sleep(0.25)
                if not ids:
                    break
            await asyncio.sleep(every)


async def kill(target: str, seconds: float, meanwhile: Callable[[str], object] = str) -> None:
    """Kill a server with SIGKILL, and restart it later."""
    name = await resolve(target)
    held[name] += 1
    if process := processes.pop(name, None):
        exits.extend([name] * bool(process.poll()))
        process.kill()
        process.wait()
    meanwhile(name)
    await asyncio.sleep(seconds)
    held[name] -= 1
    if not held[name] and name in SERVERS:
        start_server(name)


def send_signal(name: str, number: int) -> None:
    """Send a signal to a server, unless it is down."""
    if name in processes:
        processes[name].send_signal(number)


async def lame_duck(target: str, seconds: float, grace: float) -> None:
    """Put a server into lame duck mode, kill it after the grace period, and restart it."""
    send_signal(name := await resolve(target), signal.SIGUSR2)
    await asyncio.sleep(grace)
    await kill(name, seconds - grace)


def flip_bits(flips: list[tuple[str, int, int]], name: str) -> None:
    """Apply (file pattern, offset, XOR mask) flips to a store. A negative offset counts from the end of the file."""
    for pattern, offset, mask in flips:
        for path in (work_folder() / name / "jetstream").glob(pattern):
            if data := bytearray(path.read_bytes()):
                data[offset % len(data)] ^= mask
                path.write_bytes(data)


async def read_replicas() -> dict[str, dict[str, dict[int, str | None]]]:
    """Return the payloads by stream, server and sequence. The routes are closed, so no peer answers for a server."""
    for name, config in assets.items():
        if "." not in name and not config.get("allow_direct"):
            await api(f"STREAM.UPDATE.{name}", config | {"allow_direct": True}, tries=5)
            await asyncio.sleep(4)
    held["routes"] = 1
    for end in route_ends:
        end.close()
    await asyncio.sleep(0.5)
    streams: dict[str, dict[str, dict[int, str | None]]] = {}
    for server in SERVERS:
        for name, detail in (await read_jsz(server))["streams"].items():
            replica = streams.setdefault(name, {}).setdefault(server, {})
            for seq in range(1, detail["state"]["last_seq"] + 1):
                for _, head, body in await exchange([(f"$JS.API.DIRECT.GET.{name}", "", f'{{"seq":{seq}}}')], server):
                    if not head.startswith("NATS/1.0 503"):
                        replica[seq] = body or None
    return streams


async def find_lost() -> list[str]:
    """List the acknowledged messages that a replica lacks, unless a limit, a purge or an ack may have removed them."""
    streams, found = await read_replicas(), []
    ends = [(name, each) for server in SERVERS for name, each in (await read_jsz(server))["streams"].items()]
    for stream, seq, value in dict.fromkeys(each for each in acked if each[0] in assets):
        copies = {server: each[seq] for server, each in streams.get(stream, {}).items() if seq in each}
        consumers = [(name, seq) for name in assets if name.startswith(f"{stream}.")]
        retention = assets[stream].get("retention")
        is_consumed = (retention == "interest" or (retention and consumers)) and delivered.issuperset(consumers)
        is_removable = stream in MAY_REMOVE or any(name == stream and seq <= last for name, last in purged)
        allowed = {value, None} if is_consumed or (is_removable and value not in copies.values()) else {value}
        if set(copies.values()) - allowed or all(e["state"]["last_seq"] < seq for name, e in ends if name == stream):
            found.append(f"{value} was acknowledged as {stream} sequence {seq}, but the replicas hold {copies}")
    return found


def reproduce(schedule: Callable[[], None], seconds: float, check: Callable[[], Awaitable[list[str]]]) -> None:
    """Play the steps on a new cluster, run the check at the end, and start over if it finds nothing."""

    async def attempt() -> list[str]:
        await asyncio.gather(*map(add_server, SERVERS))
        if "error" in await api("STREAM.NAMES", tries=200):
            raise OSError(f"the cluster did not start; see {work_folder()}")
        schedule()
        await asyncio.sleep(seconds - 15)
        held["writes"] = 1
        await asyncio.sleep(15)
        violations = await check()
        for process in processes.values():  # A running server would reconnect while the event loop is closing.
            process.kill()
        await asyncio.sleep(0.5)
        return violations

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        found = asyncio.run(attempt())
    except (OSError, KeyboardInterrupt) as error:
        sys.exit(str(error) or "interrupted")
    finally:
        for process in processes.values():
            process.kill()
    print(*found[:5], f"{len(found)} violations; the logs and stores are in {work_folder()}", sep="\n", flush=True)
    if not found and (left := int(os.environ.get("ATTEMPTS", "5")) - 1) > 0:
        os.execve(sys.executable, [sys.executable, *sys.argv], os.environ | {"ATTEMPTS": str(left)})
    sys.exit(3 if found else 0)


reproduce(schedule_steps, 40.0, find_lost)
