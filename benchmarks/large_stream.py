"""Fills a large stream, and makes the requests to it that ``benchmarks.pauses`` measures."""

from typing import Final

from benchmarks.client import Client

STREAM: Final = "WAITING"
_PAYLOAD: Final = b"x" * 128
_WINDOW: Final = 4096
_BLOCK: Final = 512
_ACKS: Final = b"_INBOX.bench.acks"
_WITH_REPLY: Final = 5
"""The number of words in the control line of a message that has a reply subject."""


class Large:
    """Makes large requests with one client to a stream with ``count`` messages."""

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
