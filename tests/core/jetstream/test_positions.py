"""The position of a mirror or source in its origin after a restore."""

import pytest

from refjs.core.replica.entries import GroupCodec, RestorePart
from refjs.core.replica.replica import Replica
from refjs.core.stream.copied import MIRROR, Copied, Unexpected
from refjs.core.stream.entries import Publish
from refjs.core.stream.origins import source_key, with_source_header
from refjs.core.types.config import StreamConfig, StreamSource, SubjectTransform
from refjs.core.types.release_behaviour import DEFAULT

SOURCES = [
    StreamSource("O"),
    StreamSource("O", subject_transforms=[SubjectTransform("a.*", "b.$1"), SubjectTransform("c", "")]),
]


def copied(key: str, previous: int, seq: int) -> Copied:
    """Return the log entry for a message of an origin, after encoding and decoding it."""
    body = with_source_header(key, seq, b"a.b", b"id", 0, b"x") if key else (0, b"x")
    codec = GroupCodec()
    entry = codec.decode(codec.encode(Copied(key, previous, seq, b"id" if key else b"", Publish(b"a.b", *body, seq))))
    assert isinstance(entry, Copied)
    return entry


@pytest.mark.req("STR-SRC-007", "STR-RST-003")
@pytest.mark.parametrize("config", [StreamConfig("M", mirror=StreamSource("O")), StreamConfig("S", sources=SOURCES)])
def test_restored_mirror_or_source_resumes_from_its_position(config: StreamConfig) -> None:
    """Messages in the backup are not copied again, and later messages are copied."""
    replica, restored = Replica(config, 0, DEFAULT), Replica(config, 0, DEFAULT)
    keys = [MIRROR] if config.mirror else [source_key(source) for source in SOURCES]
    for key in keys:
        replica.apply(copied(key, 0, 3))
        replica.apply(copied(key, 3, 8))
    store = replica.stream.store
    restored.apply(RestorePart(list(store.messages()), store.last_seq, [], 5, more=False))
    for key in keys:
        assert isinstance(restored.apply(copied(key, 0, 3)), Unexpected)
        assert isinstance(restored.apply(copied(key, 3, 8)), Unexpected)
        assert not isinstance(restored.apply(copied(key, 8, 9)), Unexpected)
