"""A server compresses its backups, and its libraries agree with the core's own decoder."""

import pytest
from cramjam import snappy
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.storage import s2
from refjs.server.machine.compression import LibraryCompression
from refjs.testing.peer import RefjsServer
from tests.support.backups import decode_s2, download, upload
from tests.support.real_backup import TAR_BACKUP
from tests.support.requester import Requester

_TEXTS = st.lists(st.tuples(st.binary(max_size=9), st.integers(1, 300))).map(
    lambda runs: b"".join(a * n for a, n in runs)
)


@pytest.mark.req("STR-SNAP-004")
@given(_TEXTS)
def test_core_reads_what_the_library_writes(data: bytes) -> None:
    """A core without the libraries restores a compressed backup."""
    assert decode_s2(s2.MARK + LibraryCompression().encode_frames(data)) == data


@given(st.integers(0, 400), st.binary(max_size=3))
def test_library_and_core_agree_on_damaged_blocks(at: int, new: bytes) -> None:
    """If the library accepts a block, the core's decoder gives the same bytes."""
    intact = bytes(snappy.compress_raw(decode_s2(TAR_BACKUP)))
    block = intact[:at] + new + intact[at + len(new) :]
    data = LibraryCompression().decompress(block, s2.READ_MAX)
    assert data is not None or block != intact
    assert data is None or s2.decompress_block(block) == data


@pytest.mark.req("STR-SNAP-004")
def test_backup_of_repetitive_text_is_small() -> None:
    """A real server's backup takes less than a tenth of the stream's size, and restores."""
    with RefjsServer() as server, Requester((server.host, server.port)) as client:
        config = client.ask("STREAM.CREATE.S", {"name": "S"})["config"]
        for _ in range(100):
            client.request("S", b"the same words " * 200)
        backup = download(client, "S")
        assert len(backup) < 30_000
        state = client.ask("STREAM.INFO.S")["state"]
        client.ask("STREAM.DELETE.S")
        assert upload(client, "S", config, backup)["state"] == state
