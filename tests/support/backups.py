"""Downloads, uploads and decodes stream backups."""

import json
import sys

from refjs.core.storage.s2 import NO_COMPRESSION, BlockCodec, S2Reader
from tests.support.requester import Json, Requester


def decode_s2(stream: bytes, codec: BlockCodec = NO_COMPRESSION) -> bytes:
    """Return the contents of the complete frames in ``stream``."""
    reader = S2Reader(codec)
    reader.add(stream)
    return reader.read(sys.maxsize)


def download(requester: Requester, name: str) -> bytes:
    """Return a backup of the stream ``name``, small enough for one window."""
    answer = requester.ask(f"STREAM.SNAPSHOT.{name}", {"deliver_subject": "_backup", "chunk_size": 1024})
    assert "error" not in answer, answer
    requester.listen("_backup")  # The server would wait two seconds for a subscription to exactly this subject.
    backup = b""
    while True:
        subject, body = requester.receive()
        if subject and (not body or body.startswith(b"NATS/1.0 ")):
            assert body in (b"", b"NATS/1.0 204\r\n\r\n"), body
            requester.stop_listening()
            return backup
        backup += body


def upload(requester: Requester, name: str, config: Json, backup: bytes, chunk: int = 500) -> dict[str, Json]:
    """Restore ``backup`` as the stream ``name``, and return the final response."""
    answer = requester.ask(f"STREAM.RESTORE.{name}", {"config": config, "state": {}})
    if "error" in answer:
        return answer
    target = answer.get("deliver_subject")
    assert isinstance(target, str), answer
    assert target.startswith(f"$JS.SNAPSHOT.RESTORE.{name}."), target
    for at in range(0, len(backup), chunk):
        reply = requester.request(target, backup[at : at + chunk])
        assert reply == b"", reply
    end: dict[str, Json] = json.loads(requester.request(target))
    return end
