"""The longest pauses of a server whose stream has a million messages on 300,000 subjects.

``python -m benchmarks.pauses`` makes one large request after the other with the default settings, on the compiled core
if ``make compiled`` has built it. A second client sends one PING after the other. A pause is the CPU time that the
server's main thread has used between a PING and its PONG, so other programs and a slow disk do not add to it. This
needs Linux.
"""

import argparse
import json
import multiprocessing
import time
from collections.abc import Callable
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Final

from benchmarks.cases import targets
from benchmarks.client import Client
from benchmarks.large_stream import STREAM, Large
from refjs.testing.peer import ServerProcess

_REST_SECONDS: Final = 1.5
"""The pauses of a request include those of the checkpoint that follows it."""

Request = Callable[[Large, Client], object]


def _ask(endpoint: str, **body: object) -> Request:
    return lambda _large, client: client.request(endpoint.replace("%", STREAM), body)


def _update(**changes: object) -> Request:
    return lambda large, client: client.request(f"STREAM.UPDATE.{STREAM}", large.config | changes)


def _consume(name: str, **config: object) -> Request:
    whole = {"durable_name": name, "ack_policy": "all", "max_ack_pending": -1} | config
    return _ask(f"CONSUMER.CREATE.%.{name}", stream_name=STREAM, config=whole)


def _receive(subject: str, count: int, **body: object) -> Request:
    """Return a request that is answered with ``count`` messages."""

    def request(_large: Large, client: Client) -> None:
        payload, left, tail = json.dumps(body).encode(), count, b""
        head = f"SUB many 7\r\nPUB $JS.API.{subject.replace('%', STREAM)} many {len(payload)}\r\n"
        client.send(head.encode() + payload + b"\r\n")
        while left > 0:
            arrived = tail + client.receive()
            left, tail = left - arrived.count(b"MSG "), arrived[-3:]
        client.send(b"UNSUB 7\r\n")
        client.flush()

    return request


def _publish(subject: str, header: str = "") -> Request:
    def request(_large: Large, client: Client) -> None:
        block = f"NATS/1.0\r\n{header}\r\n\r\n" if header else "NATS/1.0\r\n\r\n"
        client.send(f"HPUB {subject} {len(block)} {len(block)}\r\n{block}\r\n".encode())
        client.request(f"STREAM.INFO.{STREAM}", {})

    return request


def _fill(large: Large, _client: Client) -> None:
    large.fill()


REQUESTS: Final[list[tuple[str, Request]]] = [
    ("publish a million messages", _fill),
    ("stream info with all subjects", lambda large, _client: large.info()),
    ("get the last message of a wildcard", _ask("STREAM.MSG.GET.%", last_by_subj="w.*.*")),
    ("get the next message of a rare wildcard", _ask("STREAM.MSG.GET.%", next_by_subj="w.*.299999", seq=2)),
    ("publish with an expected sequence of a wildcard", _publish(
        "w.0.0", "Nats-Expected-Last-Subject-Sequence: 1\r\nNats-Expected-Last-Subject-Sequence-Subject: w.*.*"
    )),
    ("allow direct gets and TTLs", _update(allow_direct=True, allow_rollup_hdrs=True, allow_msg_ttl=True)),
    ("direct get of 100,000 messages", _receive("DIRECT.GET.%", 100_000, seq=1, batch=100_000, next_by_subj="w.3.*")),
    ("create a last_per_subject consumer", lambda large, _client: large.last_per_subject()),
    ("create a filtered consumer in the middle", lambda large, _client: large.filtered()),
    ("create a consumer", _consume("ALL")),
    ("pull 200,000 messages", _receive("CONSUMER.MSG.NEXT.%.ALL", 200_000, batch=200_000)),
    ("change the consumer's filter", _consume("ALL", filter_subject="w.*.*", ack_wait=3600 * 10**9)),
    ("acknowledge 150,000 messages at once", _publish(f"$JS.ACK.{STREAM}.ALL.1.150000.150000.0.0")),
    ("back up the stream", lambda large, _client: large.backup()),
    ("erase a message", _ask("STREAM.MSG.DELETE.%", seq=999_999)),
    ("reset the consumer", _ask("CONSUMER.RESET.%.ALL", seq=400_000)),
    ("purge a tenth of the subjects", lambda large, _client: large.purge_subjects()),
    ("purge with a filter and keep", _ask("STREAM.PURGE.%", filter="w.4.*", keep=50_000)),
    ("stream info with the deleted messages", lambda large, _client: large.list_deleted()),
    ("change to interest retention", _update(retention="interest", allow_msg_ttl=True)),
    ("delete a consumer of the interest stream", _ask("CONSUMER.DELETE.%.ALL")),
    ("publish a million messages again", _fill),
    ("lower the limit of each subject", lambda large, _client: large.fit_subjects()),
    ("allow rollups", _update(allow_rollup_hdrs=True)),
    ("roll up the whole stream", _publish("w.0.0", "Nats-Rollup: all")),
    ("publish a million messages once more", _fill),
    ("lower the limit by half", lambda large, _client: large.shrink()),
    ("purge everything", lambda large, _client: large.purge()),
    ("delete the stream", lambda large, _client: large.delete()),
]  # fmt: skip


def _ping(port: int, pid: int, orders: Connection) -> None:
    """Ping for good. On each order, send the longest pause since the previous one, in milliseconds."""
    statistics, longest = Path(f"/proc/{pid}/task/{pid}/schedstat"), 0
    with Client(port) as client:
        while True:
            before = int(statistics.read_text().split()[0])
            client.flush()
            longest = max(longest, int(statistics.read_text().split()[0]) - before)
            if orders.poll(0.001):
                orders.recv()
                orders.send(longest / 1e6)
                longest = 0


def measure_pauses(server: ServerProcess, storage: str) -> list[tuple[float, str]]:
    """Print and return the longest pause of each request."""
    ours, theirs = multiprocessing.Pipe()
    pinger = multiprocessing.Process(target=_ping, args=(server.port, server.pid, theirs), daemon=True)
    pinger.start()
    pauses: list[tuple[float, str]] = []
    with Client(server.port) as client:
        large = Large(client, storage, 1_000_000, 300_000)
        for name, request in REQUESTS:
            started = time.perf_counter()
            request(large, client)
            taken = time.perf_counter() - started
            time.sleep(_REST_SECONDS)
            ours.send(None)
            pauses.append((ours.recv(), f"{name} ({storage})"))
            print(f"{pauses[-1][0]:5.0f} ms of {taken:5.1f} s  {pauses[-1][1]}", flush=True)
    pinger.kill()
    return pauses


def main() -> None:
    """Print the pauses, and then the five longest."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.pauses")
    parser.add_argument("--storage", choices=["file", "memory"], help="measure only this kind of stream")
    storage, target = parser.parse_args().storage, targets(None)[-1]
    pauses: list[tuple[float, str]] = []
    for each in [storage] if storage else ["file", "memory"]:
        with target.start("") as server:
            pauses += measure_pauses(server, each)
    print(f"\nThe longest pauses of {target.name}:")
    for pause, name in sorted(pauses, reverse=True)[:5]:
        print(f"{pause:5.0f} ms  {name}")


if __name__ == "__main__":
    main()
