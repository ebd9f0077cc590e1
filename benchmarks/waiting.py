"""How long a client waits for its PONG while another one asks for something large.

``python -m benchmarks.waiting PORT STORAGE COUNT SUBJECTS ONLY`` fills a stream, does one large thing after the other
(of those whose name contains ``ONLY``), and prints as JSON the waits during each in milliseconds.

A ping is due every millisecond, and those that could not be sent because one before them was not answered count as
well: so the 99.9th percentile is that of all moments at which a client may ask.
"""

from __future__ import annotations

import json
import multiprocessing
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.cases import PERIODIC_FSYNC, Target
from benchmarks.client import Client, ServerGoneError
from refjs.testing.peer import ServerNotReadyError, ServerProcess

STREAM: Final = "WAITING"
_PAYLOAD: Final = b"x" * 128
_WINDOW: Final = 4096
_BLOCK: Final = 512
_BURST: Final = 110_000
_PACE: Final = 0.001
_REST: Final = 0.25
"""Seconds for which waits are taken before and after each thing: some is done when its answer is out."""
_ACKS: Final = b"_INBOX.bench.acks"
_TIMEOUT_SECONDS: Final = 60
"""So long one thing may take: nats-server's time for a limit of each subject in memory grows with the square of the
messages, and is half an hour here."""
_RUN_SECONDS: Final = 900
_COUNT: Final = 1_000_000
_SUBJECTS: Final = 10_000
_STORAGES: Final = {"memory": "in memory", "file": "on disk"}
_WITH_REPLY: Final = 5
"""How many words a frame begins with that wants an answer."""


class Waits(NamedTuple):
    """Milliseconds."""

    median: float
    nearly_all: float
    """The 99.9th percentile."""
    longest: float
    taken: float
    """How long the whole thing took."""


class Row(NamedTuple):
    """One large thing, and the waits by target; none where it could not be measured."""

    name: str
    figures: dict[str, Waits]


def measure_waits(found: list[Target], only: str, *, quick: bool) -> list[Row]:
    """Return the waits during each large thing whose name contains ``only``, with streams in memory and on disk."""
    rows: list[Row] = []
    for storage, where in _STORAGES.items():
        names = {name: f"{name}, {where}" for name in THINGS if only in f"{name}, {where}"}
        taken: dict[str, dict[str, Waits]] = {}
        for target in found if names else []:
            try:
                with target.start(PERIODIC_FSYNC) as server:
                    taken[target.name] = waits(server, storage, _COUNT // 20 if quick else _COUNT, _SUBJECTS, only)
            except (ServerNotReadyError, ServerGoneError, OSError) as error:
                print(f"{target.name}: {error}", file=sys.stderr)
        for name, shown in names.items():
            rows.append(Row(shown, {target: figures[name] for target, figures in taken.items() if name in figures}))
    return rows


def waits(server: ServerProcess, storage: str, count: int, subjects: int, only: str = "") -> dict[str, Waits]:
    """Fill a stream on ``server``, and return the waits during each large thing."""
    only = only if any(only in name for name in THINGS) else ""
    command = [sys.executable, "-m", "benchmarks.waiting", str(server.port), storage, str(count), str(subjects), only]
    ran = subprocess.run(
        command, cwd=Path(__file__).parents[1], capture_output=True, text=True, check=False, timeout=_RUN_SECONDS
    )
    if ran.returncode != 0:
        raise ServerGoneError((ran.stderr.strip() or "no word").splitlines()[-1])
    return {name: Waits(*figures) for name, figures in json.loads(ran.stdout).items()}


def _ping(port: int, orders: Connection) -> None:
    """Ping until told to stop; send the waits in seconds, sorted."""
    taken: list[float] = []
    with Client(port) as client:
        orders.send(None)
        due = time.perf_counter()
        while not orders.poll():
            time.sleep(max(0.0, due - time.perf_counter()))
            sent = time.perf_counter()
            client.flush()
            answered = time.perf_counter()
            taken.append(answered - sent)
            due = max(due, sent) + _PACE
            while due < answered:
                taken.append(answered - due)
                due += _PACE
    orders.send(sorted(taken))


def _while_pinging(port: int, work: Callable[[], None]) -> Waits:
    """Do ``work``, and return how long another client waited meanwhile."""
    ours, theirs = multiprocessing.Pipe()
    pinger = multiprocessing.Process(target=_ping, args=(port, theirs), daemon=True)
    pinger.start()
    ours.recv()
    time.sleep(_REST)
    started = time.perf_counter()
    with suppress(TimeoutError):  # what others waited so far counts all the same
        work()
    ended = time.perf_counter()
    time.sleep(_REST)
    ours.send(None)
    taken = [1000 * each for each in ours.recv()]
    pinger.join()
    return Waits(taken[len(taken) // 2], taken[len(taken) * 999 // 1000], taken[-1], 1000 * (ended - started))


class Large:
    """The large things, each done by one client on a stream with ``count`` messages."""

    def __init__(self, client: Client, storage: str, count: int, subjects: int) -> None:
        self._client = client
        self._storage = storage
        self._count = count
        self._subjects = subjects
        self._is_there = False
        self.config: dict[str, object] = {"name": STREAM, "subjects": ["w.>"], "storage": storage, "max_msgs": -1}

    def fill(self) -> None:
        """Begin a new stream and publish all messages, each subject in its turn."""
        if self._is_there:
            self.delete()
        self._is_there = True
        self._client.request(f"STREAM.CREATE.{STREAM}", self.config)
        frames = [
            b"PUB w.%d.%d %b %d\r\n%b\r\n" % (each % 10, each, _ACKS, len(_PAYLOAD), _PAYLOAD)
            for each in range(self._subjects)
        ]
        self._publish([frames[number % len(frames)] for number in range(self._count)], _WINDOW)

    def _publish(self, frames: list[bytes], window: int) -> None:
        client = self._client
        client.send(b"SUB %b 2\r\n" % _ACKS)
        sent = acknowledged = 0
        tail = b""
        while acknowledged < len(frames):
            while sent < len(frames) and sent - acknowledged <= window - _BLOCK:
                client.send(b"".join(frames[sent : sent + _BLOCK]))
                sent += _BLOCK
            arrived = tail + client.receive()
            acknowledged += arrived.count(b'"seq":')
            tail = arrived[-5:]
        client.send(b"UNSUB 2\r\n")
        client.flush()

    def nothing(self) -> None:
        """Let the other client be alone."""
        time.sleep(1)

    def burst(self) -> None:
        """Publish into another stream without waiting for acknowledgements."""
        self._client.request("STREAM.CREATE.BURST", {"name": "BURST", "subjects": ["b"], "storage": self._storage})
        frame = b"PUB b %b %d\r\n%b\r\n" % (_ACKS, len(_PAYLOAD), _PAYLOAD)
        self._client.send(frame * _BURST)
        while _messages(self._client.request("STREAM.INFO.BURST", {})) < _BURST:
            pass

    def info(self) -> None:
        """Ask for the subjects and their counts."""
        self._client.request(f"STREAM.INFO.{STREAM}", {"subjects_filter": ">"})

    def _consume(self, name: str, **config: object) -> None:
        whole = {"durable_name": name, "ack_policy": "explicit", **config}
        self._client.request(f"CONSUMER.CREATE.{STREAM}.{name}", {"stream_name": STREAM, "config": whole})

    def last_per_subject(self) -> None:
        """Make a consumer of the last message of each subject."""
        self._consume("LAST", deliver_policy="last_per_subject", filter_subjects=["w.>"])

    def filtered(self) -> None:
        """Make a consumer that begins in the middle, of a tenth of the subjects."""
        self._consume(
            "TENTH", deliver_policy="by_start_sequence", opt_start_seq=self._count // 2, filter_subject="w.3.*"
        )

    def backup(self) -> None:
        """Take a backup of the whole stream."""
        client = self._client
        client.send(b"SUB _INBOX.backup 5\r\n")
        body = b'{"deliver_subject":"_INBOX.backup"}'
        client.send(b"PUB $JS.API.STREAM.SNAPSHOT.%b _INBOX.none %d\r\n%b\r\n" % (STREAM.encode(), len(body), body))
        rest = b""
        while True:
            rest += client.receive()
            while (end := rest.find(b"\r\n")) >= 0:
                words = rest[:end].split(b" ")
                if words[0] not in {b"MSG", b"HMSG"}:
                    rest = rest[end + 2 :]
                    continue
                size = int(words[-1])
                if len(rest) < end + size + 4:
                    break
                rest = rest[end + size + 4 :]
                if words[0] == b"HMSG" or size == 0:
                    client.send(b"UNSUB 5\r\n")
                    return
                if len(words) == _WITH_REPLY:
                    client.send(b"PUB %b 0\r\n\r\n" % words[3])

    def purge_subjects(self) -> None:
        """Purge a tenth of the subjects."""
        self._client.request(f"STREAM.PURGE.{STREAM}", {"filter": "w.3.*"})

    def shrink(self) -> None:
        """Halve the stream by a limit."""
        config = {"name": STREAM, "subjects": ["w.>"], "storage": self._storage, "max_msgs": self._count // 2}
        self._client.request(f"STREAM.UPDATE.{STREAM}", config)

    def list_deleted(self) -> None:
        """Ask for the sequences that are missing."""
        self._client.request(f"STREAM.INFO.{STREAM}", {"deleted_details": True})

    def fit_subjects(self) -> None:
        """Leave one message in ten by a limit of each subject."""
        limit = max(self._count // self._subjects // 20, 1)
        config = {"name": STREAM, "subjects": ["w.>"], "storage": self._storage, "max_msgs_per_subject": limit}
        self._client.request(f"STREAM.UPDATE.{STREAM}", config)

    def purge(self) -> None:
        """Purge everything."""
        self._client.request(f"STREAM.PURGE.{STREAM}", {})

    def delete(self) -> None:
        """Delete the stream."""
        self._is_there = False
        self._client.request(f"STREAM.DELETE.{STREAM}", {})


def _messages(info: dict[str, object]) -> int:
    state = info["state"]
    assert isinstance(state, dict)
    return int(state["messages"])


THINGS: Final[dict[str, Callable[[Large], None]]] = {
    "nothing large": Large.nothing,
    "110,000 publishes without waiting": Large.burst,
    "info with all subjects": Large.info,
    "consumer with last_per_subject": Large.last_per_subject,
    "consumer of a tenth of the subjects": Large.filtered,
    "backup of the stream": Large.backup,
    "purge of a tenth of the subjects": Large.purge_subjects,
    "info with all deleted messages": Large.list_deleted,
    "update of a limit that removes half": Large.shrink,
    "purge of everything": Large.purge,
    "deletion of the stream": Large.delete,
    "update of a limit of each subject": Large.fit_subjects,  # the last one: not all servers get it done
}
_ON_A_FULL_STREAM: Final = ("deletion of the stream", "update of a limit of each subject")
"""What comes behind a thing that leaves little of the stream."""


def main() -> int:
    """Print the waits during each thing."""
    port, storage, count, subjects, only = (
        int(sys.argv[1]),
        sys.argv[2],
        int(sys.argv[3]),
        int(sys.argv[4]),
        sys.argv[5],
    )
    found: dict[str, Waits] = {}
    with Client(port) as client:
        client.socket.settimeout(_TIMEOUT_SECONDS)
        large = Large(client, storage, count, subjects)
        for name, work in THINGS.items():
            if only in name:
                if not found or name in _ON_A_FULL_STREAM:
                    large.fill()
                found[name] = _while_pinging(port, partial(work, large))
                if found[name].taken >= 1000 * _TIMEOUT_SECONDS:
                    break  # the server is still busy with it
    print(json.dumps(found))
    return 0


if __name__ == "__main__":
    sys.exit(main())
