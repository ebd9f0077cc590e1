"""The erasure checker finds a payload in compressed, encrypted and partly written files."""

from hashlib import sha256
from typing import Final

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.cipher import Keyring, NoKeys
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.server.machine.encryption import CHACHA, ConfiguredKeys
from refjs.testing.virtual import VirtualServer
from sim.checkers.online.leaks import find_unerased_texts
from sim.checkers.online.plain_files import read_raw_and_decoded_bytes
from tests.support.cluster_net import cluster
from tests.support.virtual_api import ask, connect

_PAYLOADS: Final = [sha256(b"%d" % number).hexdigest() * 8 for number in range(150)]
_CONFIG: Final = {"name": "S", "subjects": ["s"], "compression": "s2", "description": "a text in the checkpoint"}
_KEYS: Final = pytest.mark.parametrize("keys", [NoKeys(), ConfiguredKeys(CHACHA, "k")], ids=["plain", "encrypted"])


def _read_files(disk: MemoryDisk) -> dict[str, bytes]:
    return {name: disk.read(name) for name in disk.list("")}


def _fill_standalone(keys: Keyring) -> tuple[VirtualServer, MemoryDisk]:
    disk = MemoryDisk()
    server = VirtualServer(BrokerOptions(sizes=Sizes(segment_bytes=32 << 10)), disk=disk, keys=keys)
    client = connect(server)
    ask(client, "STREAM.CREATE.S", _CONFIG)
    for payload in _PAYLOADS:
        client.send(wire.pub(b"s", payload.encode()))
    return server, disk


def _count_found(files: dict[str, bytes]) -> int:
    whole = b"".join(files.values())
    return sum(payload.encode() in whole for payload in _PAYLOADS)


@_KEYS
def test_no_erase_delete_leaves_a_payload_that_the_checker_finds(keys: Keyring) -> None:
    """A search of the raw bytes misses the message, the checker finds it, and a secure delete passes."""
    server, disk = _fill_standalone(keys)
    ask(connect(server), "STREAM.MSG.DELETE.S", {"seq": 1, "no_erase": True})
    ask(connect(server), "STREAM.MSG.DELETE.S", {"seq": 2})
    server.advance(SECOND)
    files = _read_files(disk)
    assert not any(_PAYLOADS[0].encode() in data for data in files.values())
    [finding] = find_unerased_texts(files, keys, _PAYLOADS[:2])
    assert _PAYLOADS[0] in finding
    assert finding.endswith(".segz")


@_KEYS
def test_checker_decodes_every_payload_and_checkpoint_of_a_stream(keys: Keyring) -> None:
    """Compressed segments, the open segment, the metadata log and temporary copies of them are all readable."""
    files = _read_files(_fill_standalone(keys)[1])
    plain = read_raw_and_decoded_bytes({f"{name}.tmp": data for name, data in files.items()}, keys)
    assert _count_found(plain) == len(_PAYLOADS)
    assert all(b"a text in the checkpoint" in data for name, data in plain.items() if "format" not in name)


@_KEYS
def test_checker_decodes_every_payload_of_a_replica(keys: Keyring) -> None:
    """Raft logs are readable, also after they have become compressed segments."""
    net = cluster(keys=keys, compact_entries=50)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {**_CONFIG, "num_replicas": 3})
    for payload in _PAYLOADS:
        client.store("s", payload.encode())
    files = _read_files(net.disks["n2"])
    assert any(name.endswith(".segz") for name in files)
    assert _count_found(read_raw_and_decoded_bytes(files, keys)) == len(_PAYLOADS)


def test_checker_decodes_a_torn_or_damaged_compressed_file() -> None:
    """The intact beginning of a block is decompressed, although the file has no table and the block no end."""
    files = _read_files(_fill_standalone(NoKeys())[1])
    name = min(name for name in files if name.endswith(".segz"))
    half = bytes(37) + files[name][37 : len(files[name]) // 2]
    for data in (half, half + bytes(4096), half + b"\xff" * 64 + files[name][len(half) + 64 :]):
        assert _PAYLOADS[0].encode() not in data
        assert _PAYLOADS[0].encode() in read_raw_and_decoded_bytes({name: data})[name]
