"""The functions from which ``script`` assembles a reproduction. A script gets only the definitions that it uses.

This code must run without refjs, so it uses only the standard library. It is never called from this package.
"""

from __future__ import annotations

import asyncio
import json
import os
import random
import re
import shlex
import shutil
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

from sim.real.nats_routes import consume_route_events

# A script replaces these five values.
SERVERS = ["n1", "n2", "n3"]
CONFIG: dict[str, Any] = {}
STREAM = "ORDERS"
LATENCY = 0.001
MAY_REMOVE: list[str] = []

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
revisions: list[tuple[str, int]] = []  # the key and the expected revision of each accepted write
delivered: set[tuple[str, int]] = set()
confirmed: set[tuple[str, int]] = set()
redelivered: list[tuple[str, int]] = []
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
    routes = [f"nats://{address(each, 'proxy')}" for each in SERVERS]
    cluster = {"listen": address(name, "route"), "advertise": address(name, "proxy"), "routes": routes}
    config["cluster"] = CONFIG["cluster"] | cluster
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


async def scale(stream: str, replicas: int) -> None:
    """Change a stream's replica count, and retry until that succeeds."""
    assets[stream]["num_replicas"] = replicas
    await api(f"STREAM.UPDATE.{stream}", assets[stream], tries=200)


async def delete(name: str) -> None:
    """Delete a STREAM or a STREAM.CONSUMER."""
    assets.pop(name, None)
    acked[:] = [each for each in acked if each[0] != name]
    await api(f"{'CONSUMER' if '.' in name else 'STREAM'}.DELETE.{name}", tries=30)


async def purge(stream: str, options: dict[str, Any]) -> None:
    """Purge a stream through the first server, and retry through any. A message that is stored later must stay."""
    request, unlimited = f"STREAM.PURGE.{stream}", (stream, float("inf"))
    purged.append(unlimited)
    first = await exchange([(f"$JS.API.{request}", "", json.dumps(options))], SERVERS[0])
    if '"success":true' in str(first) or "error" not in await api(request, options, tries=30):
        info = await api(f"STREAM.INFO.{stream}", tries=30)
        if info.get("cluster", {}).get("leader"):
            purged[purged.index(unlimited)] = stream, info["state"]["last_seq"]


async def delete_messages(stream: str, sequences: range) -> None:
    """Request the deletion of some messages once. A message that is acknowledged later must stay."""
    for seq in sequences:
        await api(f"STREAM.MSG.DELETE.{stream}", {"seq": seq})
        acked[:] = [each for each in acked if each[:2] != (stream, seq)]


async def store(subject: str, headers: str, value: str) -> bool:
    """Publish one message, and record its acknowledgement."""
    acks = [json.loads(body) for _, _, body in await exchange([(subject, headers, value)]) if body]
    acked.extend((ack["stream"], ack["seq"], value) for ack in acks if "error" not in ack)
    return any("error" not in ack for ack in acks)


async def publish(client: str, subject: str, *, count: int, every: float, ids: bool, repeat_one_in: int = 0) -> None:
    """Publish messages one at a time. A message with an ID is retried, and may be repeated as a duplicate."""
    for number in range(1, count + 1):
        value = f"{client}-{number}"
        headers = f"Nats-Msg-Id: {value}\r\n" if ids else ""
        for _ in range(2 if repeat_one_in and number % repeat_one_in == 0 else 1):
            while not held["writes"] and not await store(subject, headers, value):
                await asyncio.sleep(0.25)
                if not ids:
                    break
            await asyncio.sleep(every)


async def publish_bursts(client: str, subject: str, *, count: int, every: float, size: int, atomic: bool) -> None:
    """Publish several messages at once, as an atomic batch or independently."""

    async def commit(batch: str) -> None:
        values = [f"{batch}.{n}/{size}" for n in range(1, size + 1)]
        headers = [f"Nats-Batch-Id: {batch}\r\nNats-Batch-Sequence: {n}\r\n" for n in range(1, size + 1)]
        headers[-1] += "Nats-Batch-Commit: 1\r\n"
        for _, _, body in await exchange([(subject, *each) for each in zip(headers, values, strict=True)], "", size):
            if "count" in (ack := json.loads(body or "{}")):
                acked.extend((ack["stream"], *each) for each in enumerate(values, ack["seq"] - size + 1))

    for number in range(count):
        for part in range(0 if held["writes"] else 1 if atomic else size):
            at(0, commit(f"{client}-{number}") if atomic else store(subject, "", f"{client}-{number}.{part}"))
        await asyncio.sleep(every)


async def compare_and_set(client: str, stream: str, *, count: int, every: float, keys: int, purges: bool) -> None:
    """Read a key's revision, and write the key only if that revision is still the latest."""
    for number in range(1, count + 1):
        key = f"{stream.lower()}.k{number % keys}"
        revision = (await api(f"STREAM.MSG.GET.{stream}", {"last_by_subj": key})).get("message", {}).get("seq", 0)
        headers = f"Nats-Expected-Last-Subject-Sequence: {revision}\r\n"
        if purges and number % 5 == 0:
            headers += "Nats-Rollup: sub\r\n"
        if not held["writes"] and await store(key, headers, f"{client}-{number}"):
            revisions.append((key, revision))
        await asyncio.sleep(every)


async def consume(consumer: str, *, batch: int, work: float) -> None:
    """Pull messages, and acknowledge each with a request that the server confirms."""

    async def acknowledge(reply: str, message: tuple[str, int]) -> None:
        confirmed.update(message for _, status, _ in await exchange([(reply, "", "+ACK")]) if not status)

    pull = f"$JS.API.CONSUMER.MSG.NEXT.{consumer}", "", json.dumps({"batch": batch, "expires": 200_000_000})
    held["pulled", consumer] = 1
    while True:
        done = set(confirmed)
        replies = [reply for reply, _, _ in await exchange([pull], replies=batch) if reply.startswith("$JS.ACK")]
        for reply in replies:
            delivered.add(message := (consumer, int(reply.split(".")[-4])))
            redelivered.extend({message} & done)
            await asyncio.sleep(work)
            at(0, acknowledge(reply, message))
        await asyncio.sleep(0 if replies else 0.1)


async def kill(target: str, seconds: float, meanwhile: Callable[[str], object] = str) -> None:
    """Kill a server with SIGKILL, and restart it later."""
    name = await resolve(target)
    held[name] += 1
    if process := processes.pop(name, None):
        if process.poll():
            exits.append(name)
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


async def pause(target: str, seconds: float) -> None:
    """Suspend a server's process."""
    send_signal(name := await resolve(target), signal.SIGSTOP)
    held["paused", name] += 1
    await asyncio.sleep(seconds)
    held["paused", name] -= 1
    send_signal(name, signal.SIGSTOP if held["paused", name] else signal.SIGCONT)


async def partition(targets: str, seconds: float, *, inbound: bool = True, outbound: bool = True) -> None:
    """Hold back the route traffic between some servers and the others. The connections stay open."""
    inside = {await resolve(each) for each in targets.split()}
    pairs = [(one, other) for one in inside for other in set(SERVERS) - inside]
    links = []
    if outbound:
        links += pairs
    if inbound:
        links += [(other, one) for one, other in pairs]
    held.update(links)
    await asyncio.sleep(seconds)
    held.subtract(links)


def erase_store(name: str) -> None:
    """Delete a stopped server's store."""
    shutil.rmtree(work_folder() / name, ignore_errors=True)


def flip_bits(flips: list[tuple[str, int, int]], name: str) -> None:
    """Apply (file pattern, offset, XOR mask) flips to a store. A negative offset counts from the end of the file."""
    for pattern, offset, mask in flips:
        for path in (work_folder() / name / "jetstream").glob(pattern):
            if data := bytearray(path.read_bytes()):
                data[offset % len(data)] ^= mask
                path.write_bytes(data)


async def move(stream: str, target: str) -> None:
    """Move a stream's replica to another server."""
    await api(f"ACCOUNT.STREAM.MOVE.$G.{stream}", {"server": await resolve(target)})


async def ambush(
    event: str, fault: Callable[[str], Awaitable[None]], victim: str, window: tuple[float, float], **options: float
) -> None:
    """Inject a fault when a route shows an event within the window. The options are times, skip and delay."""
    buffers: dict[object, bytearray] = {}
    groups: dict[bytes, tuple[int, int]] = {}
    senders: list[str] = []
    clock, seen = asyncio.get_running_loop().time, set[object]()
    begin, end = (clock() + each for each in window)

    async def inject(sender: str) -> None:
        named = {"itself": [sender], "leader": ["leader"], "all": SERVERS}
        await asyncio.gather(*map(fault, named.get(victim, [each for each in SERVERS if each != sender])))
        senders.clear()

    def tap(sender: str, route: object, data: bytes) -> None:
        buffers.setdefault(route, bytearray()).extend(data)
        events = list(consume_route_events(buffers[route], groups))
        if processes.get(sender) not in seen:
            events.append("starts")
        seen.update([processes.get(sender), None])
        for _ in range(events.count(event) if begin <= clock() < end else 0):
            senders.append(sender)
            if options["times"] and len(senders) == options["skip"] + 1:
                options["times"] -= 1
                at(options["delay"], inject(sender))

    taps.append(tap)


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


async def find_exits() -> list[str]:
    """List the servers that exited on their own."""
    return [f"{name} exited" for name in exits + [name for name, each in processes.items() if each.poll()]]


async def find_missing_assets() -> list[str]:
    """List the streams and consumers that have fewer replicas than they should."""
    streams = [each for server in SERVERS for each in (await read_jsz(server))["streams"].values()]
    names = [f"{each['name']}.{one['name']}" for each in streams for one in each.get("consumer_detail", [])]
    found = Counter(names + [each["name"] for each in streams])
    return [
        f"{name} is on {found[name]} servers" for name in assets if found[name] < assets[name].get("num_replicas", 1)
    ]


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


async def find_reused_sequences() -> list[str]:
    """List the sequences that were acknowledged for two different messages."""
    uses = Counter((stream, seq) for stream, seq, _ in set(acked))
    return [f"{place} was acknowledged for {count} messages" for place, count in uses.items() if count > 1]


async def find_differences() -> list[str]:
    """List the sequences at which a stream's replicas differ."""
    return [
        f"{stream} sequence {seq}: {copies}"
        for stream, replicas in (await read_replicas()).items()
        for seq in max(replicas.values(), key=len)
        if len({*(copies := {name: each[seq] for name, each in replicas.items() if seq in each}).values()}) > 1
    ]


async def find_partial_batches() -> list[str]:
    """List the atomic batches of which a replica holds only some messages."""
    return [
        f"{server} holds {count} messages of the batch {batch}"
        for server, replica in (await read_replicas()).get(STREAM, {}).items()
        for batch, count in Counter(re.sub(r"\.\d+/", "/", v) for v in replica.values() if v and "/" in v).items()
        if not batch.endswith(f"/{count}")
    ]


async def find_lost_updates() -> list[str]:
    """List the revisions that more than one conditional write replaced."""
    return [f"{count} writes replaced {each}" for each, count in Counter(revisions).items() if count > 1 and each[1]]


async def find_duplicates() -> list[str]:
    """List the messages that have more than one sequence."""
    replicas = (await read_replicas()).get(STREAM, {}).values()
    stored = {(STREAM, seq, value) for replica in replicas for seq, value in replica.items() if value}
    uses = Counter(value for _, _, value in stored.union(acked))
    return [f"{value} has {count} sequences" for value, count in uses.items() if count > 1]


async def find_bad_copies() -> list[str]:
    """List the replicas of a mirror or source that lack, repeat or reorder messages of the origin."""
    streams = await read_replicas()
    origin = [value for value in max(streams[STREAM].values(), key=len).values() if value]
    return [
        f"{name} on {server} has {len(copied)} messages that should be the {len(origin)} of {STREAM}"
        for name in assets
        if assets[name].keys() & {"mirror", "sources"}
        for server, replica in streams.get(name, {}).items()
        if replica and (copied := [value for value in replica.values() if value in origin]) != origin
    ]


async def find_redeliveries() -> list[str]:
    """List the messages that were pulled again after the server had confirmed their ack."""
    return [f"{consumer} delivered sequence {seq} after its confirmed ack" for consumer, seq in redelivered]


async def find_leaderless() -> list[str]:
    """List the Raft groups that no server claims to lead."""
    led = set()
    for server in SERVERS:
        page = await read_jsz(server)
        groups = {"meta": page.get("meta_cluster")} | {n: each.get("cluster") for n, each in page["streams"].items()}
        led |= {name for name, group in groups.items() if group and group.get("leader") == server}
    return [f"{name} has no leader" for name in ("meta", *assets) if "." not in name and name not in led]


async def find_lagging() -> list[str]:
    """List the streams whose replicas end at different sequences."""
    ends: dict[str, dict[str, int]] = {}
    for server in SERVERS:
        for name, detail in (await read_jsz(server))["streams"].items():
            ends.setdefault(name, {})[server] = detail["state"]["last_seq"]
    return [f"the last sequences of {name} are {each}" for name, each in ends.items() if len(set(each.values())) > 1]


async def find_undelivered() -> list[str]:
    """List the acknowledged messages that a consumer never delivered."""
    streams = await read_replicas() if MAY_REMOVE else {}
    return [
        f"{name} never delivered sequence {seq}"
        for stream, seq, _ in dict.fromkeys(acked)
        if stream not in MAY_REMOVE or any(each.get(seq) for each in streams.get(stream, {}).values())
        for name in assets
        if name.startswith(f"{stream}.") and held["pulled", name] and (name, seq) not in delivered
    ]


async def find_unserved() -> list[str]:
    """List the consumers that report no info, and the first stream if it accepts no message."""
    infos = {name: await api(f"CONSUMER.INFO.{name}", tries=5) for name in assets if "." in name}
    found = [f"the info of {name} fails: {info['error']}" for name, info in infos.items() if "error" in info]
    stored = [await store(f"{STREAM.lower()}.a", "", "probe") for _ in range(5)]
    if not any(stored):
        found.append(f"{STREAM} acknowledges no publish")
    return found


async def find_retained() -> list[str]:
    """List the messages that a replica keeps although every consumer's ack was confirmed."""
    consumers = [name for name in assets if name.startswith(f"{STREAM}.")]
    return [
        f"{server} still holds sequence {seq}"
        for server, replica in (await read_replicas()).get(STREAM, {}).items()
        for seq, value in replica.items()
        if value and consumers and all((name, seq) in confirmed for name in consumers)
    ]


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
    except KeyboardInterrupt:
        sys.exit(130)
    except Exception as error:  # noqa: BLE001 - Python's exit code 1 would look like the failure
        print(f"The steps could not be played: {type(error).__name__}: {error}", file=sys.stderr)
        sys.exit(3)
    finally:
        for process in processes.values():
            process.kill()
    print(*found[:5], f"{len(found)} violations; the logs and stores are in {work_folder()}", sep="\n", flush=True)
    if not found and (left := int(os.environ.get("ATTEMPTS", "5")) - 1) > 0:
        os.execve(sys.executable, [sys.executable, *sys.argv], os.environ | {"ATTEMPTS": str(left)})
    sys.exit(1 if found else 0)
