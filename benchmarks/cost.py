"""What one operation costs when little is stored and when much is: the two should hardly differ.

Measured on a broker in this process, without sockets, so that nothing but the operation is in the figure.  Operations
go to ten places, spread over all that there is: with few as with many, so that memory is as near to the processor.
"""

from __future__ import annotations

import gc
import json
import statistics
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from refjs.testing.virtual import VirtualClient, VirtualServer

_CONNECT: Final = b'CONNECT {"verbose":false,"pedantic":false,"headers":true,"no_responders":true}\r\n'
_API: Final = b"PUB $JS.API.%b answer %d\r\n%b\r\n"
_BLOCK: Final = 1000
_TIMES: Final = 300
_QUICK_DIVISOR: Final = 10
_FEW: Final = 10
_MESSAGES: Final = 1_000_000
_SUBJECTS: Final = 100_000
_CONSUMERS: Final = 10_000
_PENDING: Final = 100_000
_REQUESTS: Final = 10_000


class Cost(NamedTuple):
    """One row: microseconds an operation takes with few and with many of what it is named for."""

    name: str
    few: float
    many: float

    @property
    def ratio(self) -> float:
        """How many times dearer many make it."""
        return self.many / self.few


class Stream:
    """A memory stream of a broker, and a client that asks one thing after the other."""

    def __init__(self) -> None:
        self.client: VirtualClient = VirtualServer().connect()
        self.client.send(_CONNECT + b"SUB answer 1\r\nSUB pull 2\r\n")
        config = {"name": "COST", "subjects": ["cost.>"], "storage": "memory", "max_consumers": _CONSUMERS}
        self.ask(b"STREAM.CREATE.COST", config)

    def ask(self, subject: bytes, value: object) -> None:
        """Ask the API; the answer is checked, and dropped."""
        self.client.send(request(subject, value))
        answer = self.client.receive()
        assert b'"error"' not in answer, answer

    def store(self, subjects: list[bytes]) -> None:
        """Publish a message on each subject."""
        for at in range(0, len(subjects), _BLOCK):
            self.client.send(b"".join([publish(subject) for subject in subjects[at : at + _BLOCK]]))
        self.client.receive()

    def microseconds(self, operations: list[bytes]) -> float:
        """Return the median time of an operation."""
        gc.collect()
        gc.freeze()
        times = []
        for operation in operations:
            started = time.perf_counter()
            self.client.send(operation)
            times.append(time.perf_counter() - started)
            answer = self.client.receive()
            assert b'"error"' not in answer, answer
        return statistics.median(times) * 1_000_000


def request(subject: bytes, value: object) -> bytes:
    """Return a request to the API."""
    body = json.dumps(value).encode()
    return _API % (subject, len(body), body)


def spread(count: int) -> list[int]:
    """Return ten numbers below ``count``, far from one another, again and again."""
    return [number % _FEW * count // _FEW for number in range(_TIMES)]


def publish(subject: bytes) -> bytes:
    """Return a publish."""
    return b"PUB cost.%b 5\r\nhello\r\n" % subject


def costs(only: str, *, quick: bool) -> list[Cost]:
    """Return every row whose name contains ``only``."""
    scale = _QUICK_DIVISOR if quick else 1
    found = []
    rows: list[tuple[str, int, Callable[[int], dict[str, float]]]] = [
        ("stored messages", _MESSAGES // scale, _with_messages),
        ("consumers", _CONSUMERS // scale, _with_consumers),
        ("unacknowledged messages", _PENDING // scale, _with_pending),
        ("requests in a priority group", _REQUESTS // scale, _with_requests),
    ]
    for what, many, measure in rows:
        if only in f"cost with many {what}":
            few, much = measure(_FEW), measure(many)
            found += [Cost(f"{name}, {_FEW} and {many:,} {what}", few[name], much[name]) for name in few]
    return found


def _with_messages(count: int) -> dict[str, float]:
    """Measure on a stream of ``count`` messages, ten to a subject."""
    stream = Stream()
    subjects = [b"%d.some" % number for number in range(max(count // _FEW, 1))]
    stream.store(subjects * min(count, _FEW))
    purged = [b"purged.%d" % number for number in range(_TIMES)]
    stream.store(purged)
    chosen = [subjects[number] for number in spread(len(subjects))]
    names = [f"cost.{subject.decode()}" for subject in chosen]
    get, info = b"STREAM.MSG.GET.COST", b"STREAM.INFO.COST"
    return {
        "publish": stream.microseconds([publish(subject) for subject in chosen]),
        "get by sequence": stream.microseconds([request(get, {"seq": 1 + number}) for number in spread(count)]),
        "get the last of a subject": stream.microseconds([request(get, {"last_by_subj": name}) for name in names]),
        "list the subjects of a filter": stream.microseconds([request(info, {"subjects_filter": n}) for n in names]),
        "purge a subject": stream.microseconds(
            [request(b"STREAM.PURGE.COST", {"filter": f"cost.{subject.decode()}"}) for subject in purged]
        ),
    }


def _with_consumers(count: int) -> dict[str, float]:
    """Measure on a stream with ``count`` consumers, each of another subject."""
    stream = Stream()
    for number in range(count):
        config = {"durable_name": f"C{number}", "filter_subject": f"cost.{number}", "ack_policy": "explicit"}
        stream.ask(b"CONSUMER.CREATE.COST.C%d.cost.%d" % (number, number), {"stream_name": "COST", "config": config})
    pull = b"PUB $JS.API.CONSUMER.MSG.NEXT.COST.C%d pull 1\r\n1\r\n"
    chosen = spread(count)
    return {
        "publish": stream.microseconds([publish(b"%d" % number) for number in chosen]),
        "pull": stream.microseconds([pull % number for number in chosen]),
    }


def _with_pending(count: int) -> dict[str, float]:
    """Measure on a consumer that waits to hear about ``count`` messages."""
    stream = Stream()
    stream.store([b"a"] * (count + _TIMES))
    config = {"durable_name": "C", "ack_policy": "explicit", "max_ack_pending": -1}
    stream.ask(b"CONSUMER.CREATE.COST.C", {"stream_name": "COST", "config": config})
    pull = b"PUB $JS.API.CONSUMER.MSG.NEXT.COST.C pull %d\r\n%d\r\n"
    stream.client.send(pull % (len(b"%d" % count), count))
    stream.client.receive()
    refuse = b"PUB $JS.ACK.COST.C.1.%d.%d.1700000000000000000.0 4\r\n-NAK\r\n"
    ack = b"PUB $JS.ACK.COST.C.1.%d.%d.1700000000000000000.0 4\r\n+ACK\r\n"
    chosen = list(dict.fromkeys(1 + number * 7919 % count for number in range(_TIMES)))
    return {
        "pull": stream.microseconds([pull % (1, 1)] * (_TIMES // 2)),
        "refuse": stream.microseconds([refuse % (number, number) for number in chosen]),
        "acknowledge": stream.microseconds([ack % (number, number) for number in chosen]),
    }


def _with_requests(count: int) -> dict[str, float]:
    """Measure on consumers with ``count`` requests that are passed over, and one that is served."""
    passed_over: dict[str, dict[str, int]] = {
        "overflow": {"min_pending": 1 << 30},
        "pinned_client": {},
        "prioritized": {"priority": 9},
    }
    found: dict[str, float] = {}
    for policy, wish in passed_over.items():
        stream = Stream()
        config = {"durable_name": "C", "ack_policy": "none", "max_waiting": count + 1}
        config |= {"priority_policy": policy, "priority_groups": ["g"]}
        stream.ask(b"CONSUMER.CREATE.COST.C", {"stream_name": "COST", "config": config})
        for asked in [{}, *[wish] * count]:
            body = json.dumps({"group": "g", "batch": 1 << 20, **asked}).encode()
            stream.client.send(b"PUB $JS.API.CONSUMER.MSG.NEXT.COST.C pull %d\r\n%b\r\n" % (len(body), body))
        found[f"publish, {policy}"] = stream.microseconds([publish(b"a")] * _TIMES)
    return found
