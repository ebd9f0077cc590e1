"""Reproduces bugs of nats-server 2.15.4 that random traces have found. This file needs only the standard library.

Start ``nats-server -js -a 127.0.0.1 -p 4333 -sd DIR`` with an empty store, and run ``python upstream_bugs.py 4333``.
The exit code is 1 if the server shows a bug. ``--crash`` also restores backups while other streams are created.
To see the bugs that need a restart, kill the server, start it again, and run the script with ``--restarted``.
"""

import argparse
import json
import socket
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

_CRASH_SECONDS: Final = 60
_CLIENTS: Final = 4
_HOUR: Final = 3_600_000_000_000
_SETTLE_SECONDS: Final = 1


class Client:
    """A connection that sends one request at a time."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=10)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # A second write would wait for 40 ms.
        self._lines = self._socket.makefile("rb")
        self.inbox = f"inbox{self._socket.getsockname()[1]}"
        self._socket.sendall(f'CONNECT {{"verbose":false,"headers":true}}\r\nSUB {self.inbox} 1\r\n'.encode())

    def close(self) -> None:
        """Close the connection."""
        self._lines.close()
        self._socket.close()

    def send(self, subject: str, payload: bytes, header: str = "", reply: str = "") -> None:
        """Publish a message with at most one header line."""
        block = f"NATS/1.0\r\n{header}\r\n\r\n".encode() if header else b""
        line = f"{'HPUB' if block else 'PUB'} {subject} {reply} {len(block) or ''} {len(block + payload)}\r\n"
        self._socket.sendall(line.encode() + block + payload + b"\r\n")

    def receive(self) -> bytes:
        """Return the header block and the payload of the next message."""
        while line := self._lines.readline():
            if line.startswith((b"MSG", b"HMSG")):
                return self._lines.read(int(line.split()[-1]) + 2)[:-2]
            if line.startswith(b"PING"):
                self._socket.sendall(b"PONG\r\n")
        raise ConnectionError("the server closed the connection")

    def ask(self, subject: str, payload: bytes = b"", header: str = "") -> bytes:
        """Send a request, and return the first reply."""
        self.send(subject, payload, header, self.inbox)
        return self.receive()

    def api(self, endpoint: str, **body: object) -> dict[str, Any]:
        """Send a JetStream API request, and return the response."""
        return json.loads(self.ask(f"$JS.API.{endpoint}", json.dumps(body).encode() if body else b""))

    def create(self, name: str, **config: object) -> dict[str, Any]:
        """Create a file stream on the subjects ``<name>.>``."""
        return self.api(f"STREAM.CREATE.{name}", name=name, subjects=[f"{name}.>"], **config)

    def copy(self, name: str, **config: object) -> dict[str, Any]:
        """Create a file stream with a mirror or sources, and return its info after it has had time to copy."""
        self.api(f"STREAM.CREATE.{name}", name=name, **config)
        time.sleep(_SETTLE_SECONDS)
        return self.api(f"STREAM.INFO.{name}")

    def update(self, name: str, **changes: object) -> dict[str, Any]:
        """Change some settings of a stream."""
        return self.api(f"STREAM.UPDATE.{name}", **self.api(f"STREAM.INFO.{name}")["config"] | changes)

    def consume(self, stream: str, **config: object) -> dict[str, Any]:
        """Create the durable pull consumer C."""
        config = {"durable_name": "C", "ack_policy": "explicit", **config}
        return self.api(f"CONSUMER.CREATE.{stream}.C", stream_name=stream, config=config)

    def restore(self, name: str, **changes: object) -> dict[str, Any]:
        """Back up and delete a small stream, and restore it with some other settings."""
        reader, config = Client(self._socket.getpeername()[1]), self.api(f"STREAM.INFO.{name}")["config"]
        reader.api("INFO")  # The subscription must exist before the backup starts.
        self.api(f"STREAM.SNAPSHOT.{name}", deliver_subject=reader.inbox)
        archive = reader.receive()
        reader.close()
        self.api(f"STREAM.DELETE.{name}")
        subject = self.api(f"STREAM.RESTORE.{name}", config=config | changes, state={})["deliver_subject"]
        self.ask(subject, archive)
        return json.loads(self.ask(subject))


def overflow_expected_sequence(client: Client) -> tuple[object, object]:
    """A publish that expects the last sequence 2^64 must be refused."""
    client.create("A")
    return "error" in json.loads(client.ask("A.a", b"x", f"Nats-Expected-Last-Sequence: {1 << 64}")), True


def read_high_sequence(client: Client) -> tuple[object, object]:
    """The third message after the first sequence 2^63 - 1 must get the sequence 2^63 + 1."""
    client.create("B", first_seq=(1 << 63) - 1, allow_rollup_hdrs=True)
    client.ask("B.a", b"x")
    client.ask("B.a", b"x", "Nats-Rollup: sub")
    time.sleep(_SETTLE_SECONDS)  # The server loses the sequence in the background, after it has sent the ack.
    return json.loads(client.ask("B.a", b"x"))["seq"], (1 << 63) + 1


def repeat_create_without_sources(client: Client) -> tuple[object, object]:
    """A create request that omits an empty list of sources must be idempotent."""
    client.create("C", sources=[])
    return client.create("C").get("error"), None


def read_last_beyond_end(client: Client) -> tuple[object, object]:
    """``multi_last`` must return the last message even if ``up_to_seq`` is beyond the end of the stream."""
    client.create("D", allow_direct=True)
    client.ask("D.a", b"x")
    reply = client.ask("$JS.API.DIRECT.GET.D", b'{"multi_last":["D.a","D.b"],"up_to_seq":5}')
    return reply.partition(b"\r\n")[0], b"NATS/1.0"


def break_counter(client: Client) -> tuple[object, object]:
    """An increment with an invalid ``Nats-Counter-Sources`` must not make the next increment fail."""
    client.create("E", allow_msg_counter=True)
    client.ask("E.a", header="Nats-Incr: 1\r\nNats-Counter-Sources: 1.5")
    return json.loads(client.ask("E.a", header="Nats-Incr: 1")).get("error"), None


def republish_without_destination(client: Client) -> tuple[object, object]:
    """An update must accept the republish setting that a create request accepts."""
    client.create("F")
    return client.update("F", republish={"src": "F.a"}).get("error"), client.create("F2", republish={}).get("error")


def pull_negative_batch(client: Client) -> tuple[object, object]:
    """A waiting request for -2 messages must not make a ``no_wait`` request see more requests than messages."""
    client.create("G")
    client.consume("G", max_waiting=1, pause_until="2090-01-01T00:00:00Z")
    client.ask("G.a", b"x")
    client.send("$JS.API.CONSUMER.MSG.NEXT.G.C", b'{"batch":-2}', reply=client.inbox)
    return client.ask("$JS.API.CONSUMER.MSG.NEXT.G.C", b'{"no_wait":true}')[:12], b"NATS/1.0 409"


def consume_from_time_after_skip(client: Client) -> tuple[object, object]:
    """A ``by_start_time`` consumer must find a stored message, although the stream has dropped the next message."""
    pending = []
    for name in (f"TIME{number}" for number in range(20)):  # The bug is absent if a 100 ms clock ticks between the two.
        client.create(name, retention="interest")
        client.consume(name, filter_subject=f"{name}.wanted")
        client.send(f"{name}.wanted", b"x")
        client.ask(f"{name}.unwanted", b"x")
        start = client.api(f"STREAM.MSG.GET.{name}", seq=1)["message"]["time"]
        config = {"deliver_policy": "by_start_time", "opt_start_time": start}
        pending.append(client.api(f"CONSUMER.CREATE.{name}.D", stream_name=name, config=config)["num_pending"])
    return min(pending), 1


def redeliver_after_zero_backoff(client: Client) -> tuple[object, object]:
    """A message without an ack must be redelivered if the consumer's first ``backoff`` value is 0."""
    client.create("U")
    client.consume("U", backoff=[0])
    client.ask("U.a", b"x")
    client.ask("$JS.API.CONSUMER.MSG.NEXT.U.C")
    return client.ask("$JS.API.CONSUMER.MSG.NEXT.U.C", b'{"expires":1000000000}')[:12], b"x"


def ack_all_after_max_deliver(client: Client) -> tuple[object, object]:
    """With the ack policy ``all``, an ack must move the ack floor even if its message has reached the limit."""
    client.create("V")
    client.consume("V", ack_policy="all", max_deliver=1)
    for _ in range(2):
        client.ask("V.a", b"x")
        client.ask("$JS.API.CONSUMER.MSG.NEXT.V.C")
    client.ask("$JS.ACK.V.C.1.2.2.1.0", b"-NAK")
    client.ask("$JS.API.CONSUMER.MSG.NEXT.V.C", b'{"expires":100000000}')
    client.send("$JS.ACK.V.C.1.2.2.1.0", b"+ACK")
    time.sleep(_SETTLE_SECONDS)
    return client.api("CONSUMER.INFO.V.C")["ack_floor"]["stream_seq"], 2


def deliver_after_switch_to_interest(client: Client) -> tuple[object, object]:
    """After an update to interest retention, a delivery without acks must remove the message."""
    client.create("Z1")
    client.update("Z1", retention="interest")
    client.consume("Z1", ack_policy="none")
    client.ask("Z1.a", b"x")
    client.ask("$JS.API.CONSUMER.MSG.NEXT.Z1.C")
    time.sleep(_SETTLE_SECONDS)
    return client.api("STREAM.INFO.Z1")["state"]["messages"], 0


def ack_after_removing_sample_freq(client: Client) -> tuple[object, object]:
    """After an update removes ``sample_freq``, an ack must not produce a metric."""
    client.api("STREAM.CREATE.Z3", name="Z3", subjects=["$JS.EVENT.METRIC.CONSUMER.ACK.Z2.C"])
    client.create("Z2")
    client.consume("Z2", sample_freq="100")
    client.consume("Z2")
    client.ask("Z2.a", b"x")
    client.ask("$JS.API.CONSUMER.MSG.NEXT.Z2.C")
    client.ask("$JS.ACK.Z2.C.1.1.1.1.0", b"+ACK")
    time.sleep(_SETTLE_SECONDS)
    return client.api("STREAM.INFO.Z3")["state"]["messages"], 0


def expect_sequence_after_refused_batch(client: Client) -> tuple[object, object]:
    """A refused atomic batch must not change the last sequence that a fast batch can expect."""
    client.create("Z4", allow_atomic=True, allow_batched=True)
    client.ask("Z4.a", b"x", "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 1")
    commit = "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 2\r\nNats-Batch-Commit: 1"
    client.ask("Z4.a", b"x", f"{commit}\r\nNats-Expected-Stream: other")
    client.send("Z4.a", b"x", "Nats-Expected-Last-Sequence: 0", reply="nobody.f.10.fail.1.2.$FI")
    time.sleep(_SETTLE_SECONDS)
    return client.api("STREAM.INFO.Z4")["state"]["messages"], 1


def pull_last_outside_filter(client: Client) -> tuple[object, object]:
    """A ``last_per_subject`` consumer must not get a message that a transform has moved outside its filter."""
    client.create("Z5", storage="memory", subject_transform={"src": "Z5.a", "dest": "elsewhere"})
    client.ask("Z5.a", b"x")
    client.consume("Z5", filter_subject="Z5.>", deliver_policy="last_per_subject")
    return client.ask("$JS.API.CONSUMER.MSG.NEXT.Z5.C", b'{"expires":500000000}')[:12], b"NATS/1.0 408"


def create_after_restore(client: Client) -> tuple[object, object]:
    """A create request must succeed if the stream was restored with that configuration and empty ``metadata``."""
    client.create("W")
    client.restore("W", metadata={})
    return client.create("W").get("error"), None


def copy_without_api_prefix(client: Client) -> tuple[object, object]:
    """A source that is accepted with an ``external`` setting without ``api`` must copy its origin."""
    client.create("H")
    client.ask("H.a", b"x")
    return client.copy("H2", sources=[{"name": "H", "external": {}}])["state"]["messages"], 1


def copy_with_null_transform(client: Client) -> tuple[object, object]:
    """A source that is accepted with null in its ``subject_transforms`` must copy its origin."""
    client.create("I")
    client.ask("I.a", b"x")
    return client.copy("I2", sources=[{"name": "I", "subject_transforms": [None]}])["state"]["messages"], 1


def mirror_beyond_end(client: Client) -> tuple[object, object]:
    """A mirror that starts beyond the end of its origin must report no lag after it has caught up."""
    names = [f"J{number}" for number in range(8)]  # The bug is absent if the mirror's consumer wakes between publishes.
    for name in names:
        client.create(name)
        client.api(f"STREAM.CREATE.{name}M", name=f"{name}M", mirror={"name": name, "opt_start_seq": 3})
    time.sleep(_SETTLE_SECONDS)
    for name in names:
        for _ in range(3):
            client.ask(f"{name}.a", b"x")
    time.sleep(_SETTLE_SECONDS)
    return max(client.api(f"STREAM.INFO.{name}M")["mirror"]["lag"] for name in names), 0


def restore_lowered_size(client: Client) -> tuple[object, object]:
    """A stream's own backup must be restorable after an update has lowered ``max_msg_size``."""
    client.create("K")
    client.ask("K.a", b"a long message")
    client.update("K", max_msg_size=4)
    return client.restore("K").get("error"), None


def restore_raised_first_seq(client: Client) -> tuple[object, object]:
    """A stream's own backup must be restorable after an update has raised ``first_seq``."""
    client.create("L")
    client.ask("L.a", b"x")
    client.update("L", first_seq=10)
    return client.restore("L").get("error"), None


def restore_refused_consumer(client: Client) -> tuple[object, object]:
    """A restore that fails because a consumer exceeds the new limits must leave no stream."""
    client.create("X")
    client.consume("X")
    failed = "error" in client.restore("X", consumer_limits={"max_ack_pending": 3})
    return (failed, "error" in client.api("STREAM.INFO.X")), (True, True)


def restore_low_ack_floor(client: Client) -> tuple[object, object]:
    """A consumer must keep its pending message in a restore, although the message before it was deleted."""
    client.create("Y", storage="memory")
    client.ask("Y.a", b"x")
    client.ask("Y.b", b"x")
    client.consume("Y", filter_subject="Y.b")
    client.ask("$JS.API.CONSUMER.MSG.NEXT.Y.C")
    client.api("STREAM.MSG.DELETE.Y", seq=1)
    client.restore("Y")
    return client.api("CONSUMER.INFO.Y.C")["num_ack_pending"], 1


def recover_counters(client: Client, *, is_restarted: bool) -> object:
    """A sealed counter stream and a counter stream with delete markers must exist after a restart."""
    if not is_restarted:
        client.create("M", allow_msg_counter=True)
        client.update("M", sealed=True)
        client.create("M2", allow_msg_counter=True, subject_delete_marker_ttl=_HOUR)
    return [client.api(f"STREAM.INFO.{name}").get("error") for name in ("M", "M2")]


def recover_sealed_markers(client: Client, *, is_restarted: bool) -> object:
    """A sealed stream with delete markers must keep ``deny_purge`` after a restart."""
    if not is_restarted:
        client.create("N", subject_delete_marker_ttl=_HOUR)
        client.update("N", sealed=True)
    return client.api("STREAM.INFO.N")["config"]["deny_purge"]


def recover_mirror_window(client: Client, *, is_restarted: bool) -> object:
    """A mirror must keep its ``duplicate_window`` after a restart."""
    if not is_restarted:
        client.copy("O", mirror={"name": "N"}, duplicate_window=_HOUR)
    return client.api("STREAM.INFO.O")["config"].get("duplicate_window")


def recover_start_beyond_end(client: Client, *, is_restarted: bool) -> object:
    """A consumer that starts at sequence 10 of a shorter stream must keep its position after a restart."""
    if not is_restarted:
        client.create("P")
        client.ask("P.a", b"x")
        client.consume("P", deliver_policy="by_start_sequence", opt_start_seq=10)
    return client.api("CONSUMER.INFO.P.C")["ack_floor"]["stream_seq"]


def recover_mirrored_work_queue(client: Client, *, is_restarted: bool) -> object:
    """A work queue must keep the unacknowledged messages that precede the start sequence of its mirror."""
    if not is_restarted:
        client.create("Z5", retention="workqueue")
        for _ in range(3):
            client.ask("Z5.a", b"x")
        client.copy("Z6", mirror={"name": "Z5", "opt_start_seq": 3})
    time.sleep(2 * _SETTLE_SECONDS)
    return client.api("STREAM.INFO.Z5")["state"]["messages"]


def recover_consumer_limits(client: Client, *, is_restarted: bool) -> object:
    """A durable consumer must not get an ``inactive_threshold`` from a restart."""
    if not is_restarted:
        client.create("T")
        client.consume("T")
        client.update("T", consumer_limits={"inactive_threshold": _HOUR})
    return client.api("CONSUMER.INFO.T.C")["config"].get("inactive_threshold")


def recover_empty_stream(client: Client, *, is_restarted: bool) -> object:
    """An empty stream with ``first_seq`` must have no ``last_ts`` after a kill."""
    if not is_restarted:
        client.create("Q", first_seq=2)
    return client.api("STREAM.INFO.Q")["state"]["last_ts"]


BUGS: Final[tuple[Callable[[Client], tuple[object, object]], ...]] = (
    overflow_expected_sequence,
    read_high_sequence,
    repeat_create_without_sources,
    read_last_beyond_end,
    break_counter,
    republish_without_destination,
    pull_negative_batch,
    consume_from_time_after_skip,
    redeliver_after_zero_backoff,
    ack_all_after_max_deliver,
    deliver_after_switch_to_interest,
    ack_after_removing_sample_freq,
    expect_sequence_after_refused_batch,
    pull_last_outside_filter,
    create_after_restore,
    copy_without_api_prefix,
    copy_with_null_transform,
    mirror_beyond_end,
    restore_lowered_size,
    restore_raised_first_seq,
    restore_refused_consumer,
    restore_low_ack_floor,
)
"""Each function returns the actual and the expected result."""
RACES: Final = (read_high_sequence, consume_from_time_after_skip, mirror_beyond_end)
"""The bugs that depend on the timing of the server's goroutines, and are therefore absent in some runs."""

RESTART_BUGS: Final[dict[Callable[..., object], object]] = {
    recover_counters: [None, None],
    recover_sealed_markers: True,
    recover_mirror_window: _HOUR,
    recover_start_beyond_end: 9,
    recover_mirrored_work_queue: 2,
    recover_consumer_limits: None,
    recover_empty_stream: "0001-01-01T00:00:00Z",
}
"""Each function must return the same result before and after a restart."""


def restore_repeatedly(port: int, name: str) -> None:
    """Delete and restore a stream until the time is up. A restore reads the account's streams without their lock."""
    client, reader, end = Client(port), Client(port), time.monotonic() + _CRASH_SECONDS
    for number in range(50):  # More streams make the unprotected loop longer.
        client.create(f"{name}-{number}", storage="memory")
    config = client.create(name, storage="memory")["config"]
    client.api(f"STREAM.SNAPSHOT.{name}", deliver_subject=reader.inbox)
    archive = reader.receive()
    while time.monotonic() < end:
        client.api(f"STREAM.DELETE.{name}")
        subject = client.api(f"STREAM.RESTORE.{name}", config=config, state={})["deliver_subject"]
        client.ask(subject, archive)
        client.ask(subject)


def main() -> int:
    """Run the reproductions, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("port", type=int)
    parser.add_argument("--crash", action="store_true", help="try for a minute to crash the server")
    parser.add_argument("--restarted", action="store_true", help="check the streams that an earlier run created")
    args, shown = parser.parse_args(), 0
    results = {} if args.restarted else {bug: bug(Client(args.port)) for bug in BUGS}
    for bug, expected in RESTART_BUGS.items():
        results[bug] = bug(Client(args.port), is_restarted=args.restarted), expected
    for bug, (actual, expected) in results.items():
        shown += actual != expected
        print("ok " if actual == expected else "BUG", bug.__doc__, "" if actual == expected else f"Got: {actual}")
    try:
        with ThreadPoolExecutor(_CLIENTS) as pool:
            list(pool.map(lambda number: restore_repeatedly(args.port, f"R{number}"), range(_CLIENTS * args.crash)))
    except ConnectionError:
        shown += 1
        print("BUG The server crashed during concurrent restores. Its log has the stack.")
    return int(shown > 0)


if __name__ == "__main__":
    sys.exit(main())
