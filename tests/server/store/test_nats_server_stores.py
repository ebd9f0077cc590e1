"""A store that nats-server has written or visited never makes refjs look like an empty server."""

import json
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final
from zipfile import ZipFile

import pytest

from refjs.configuration.options import ServerOptions
from refjs.core.account.config import AccountConfig, SecurityConfig
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.segments import Segments
from refjs.core.storage.store_format import STANDALONE_META
from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.server.listen import StartError
from refjs.server.log.logs import Log
from refjs.server.machine.files import FileDisk
from refjs.server.store.opening import open_store
from refjs.testing.virtual import VirtualServer
from tests.release.stores import samples

_SAMPLES: Final = Path(samples.__file__).parent / "version_3"
_NATS_STREAM: Final = ("$G/streams/ORDERS/meta.inf", "$G/streams/ORDERS/msgs/1.blk")
_NATS_MEMBER: Final = ("$SYS/_js_/_meta_/peers.idx",)


@contextmanager
def _opened(home: Path) -> Iterator[FileDisk]:
    log = Log(str(home / "log"))
    try:
        disk = open_store(ServerOptions(store_dir=str(home)), log)
    finally:
        log.close()
    try:
        yield disk
    finally:
        disk.close()


def _request(server: VirtualServer, subject: bytes, body: object = None) -> Any:  # noqa: ANN401 - JSON
    client, payload = server.connect(), b"" if body is None else json.dumps(body).encode()
    client.send(wire.connect(b'{"verbose":false}') + wire.sub(b"r", b"1") + wire.pub(subject, payload, b"r"))
    [answer] = [each for each in ClientParser().feed(client.receive()) if isinstance(each, MsgReceived)]
    return json.loads(answer.payload)


def _write(home: Path, names: tuple[str, ...]) -> None:
    for name in names:
        (home / "jetstream" / name).parent.mkdir(parents=True, exist_ok=True)
        (home / "jetstream" / name).write_bytes(b"data")


def _files(home: Path) -> dict[Path, bytes]:
    return {each: each.read_bytes() for each in (home / "jetstream").rglob("[!.]*") if each.is_file()}


def _with_streams(home: Path, *names: str) -> None:
    with _opened(home) as disk:
        server = VirtualServer(disk=disk)
        for name in names:
            _request(server, b"$JS.API.STREAM.CREATE.%b" % name.encode(), {"name": name})


def _visit(home: Path) -> None:
    """Do what nats-server does if accounts are configured: delete the files at the top of the store."""
    for path in (home / "jetstream").iterdir():
        if path.is_file():
            path.unlink()


def _copy_stream(home: Path, source: str, target: str) -> None:
    """Write a stream's entries to another directory. A copy of the file would fail its checksums there."""
    with closing(FileDisk(home / "jetstream")) as disk:
        copy = Segments(disk, target)
        copy.roll_segment(b"")
        for index, data, _ in Segments(disk, source).open().entries:
            copy.append(index, data)
        copy.flush()


def _lose_metadata(home: Path) -> None:
    """Delete the metadata log, as nats-server does in a store of formats 1 to 4."""
    for path in (home / "jetstream" / STANDALONE_META).iterdir():
        path.unlink()


@pytest.mark.req("CFG-JS-011")
def test_starting_nats_server_on_a_refjs_store_deletes_no_data(tmp_path: Path) -> None:
    """Only the lock lies directly in the store's directory, so nothing has to be rebuilt."""
    _with_streams(tmp_path, "S")
    before = _files(tmp_path)
    _visit(tmp_path)
    assert _files(tmp_path) == before


@pytest.mark.req("CFG-JS-010")
@pytest.mark.parametrize(
    ("names", "found"),
    [
        (_NATS_STREAM, '1 stream of nats-server ("$G > ORDERS")'),
        (_NATS_MEMBER, "the metadata of a nats-server cluster"),
        (tuple(f"streams/streams/S{n}/meta.inf" for n in range(5)), '"streams > S2" and 2 more)'),
        (("A/streams/a\nb/meta.inf",), '("A > a\\nb")'),
    ],
)
def test_a_store_of_nats_server_is_refused(tmp_path: Path, names: tuple[str, ...], found: str) -> None:
    """The error names what was found and the commands that migrate it, and nothing is created or removed."""
    _write(tmp_path, names)
    before = sorted((tmp_path / "jetstream").rglob("*"))
    with (
        pytest.raises(StartError, match=r"nats backup account.*nats backup restore account") as refusal,
        _opened(tmp_path),
    ):
        pass
    assert found in str(refusal.value)
    assert sorted((tmp_path / "jetstream").rglob("*")) == before


@pytest.mark.req("CFG-JS-010")
def test_own_streams_are_served_beside_foreign_ones(tmp_path: Path) -> None:
    """An empty nats-server leaves no data behind. If both servers have streams, refjs warns and serves its own."""
    (tmp_path / "jetstream/$G/streams").mkdir(parents=True)
    _with_streams(tmp_path, "OURS")
    assert "nats-server" not in (tmp_path / "log").read_text()
    _write(tmp_path, _NATS_STREAM)
    with _opened(tmp_path) as disk:
        assert _request(VirtualServer(disk=disk), b"$JS.API.STREAM.NAMES")["streams"] == ["OURS"]
    assert '[WRN] JetStream store directory "' in (tmp_path / "log").read_text()


@pytest.mark.req("CFG-JS-011")
@pytest.mark.parametrize("kind", ["alone", "alone-encrypted"])
def test_the_metadata_is_rebuilt_from_the_streams(tmp_path: Path, kind: str) -> None:
    """Every stream of a released store, updated or checkpointed, has the same configuration and state afterwards."""

    def read_store() -> MemoryDisk:
        copy = MemoryDisk()
        with _opened(tmp_path) as disk:
            for name in disk.list(""):
                copy.append(name, disk.read(name))
        return copy

    def streams() -> object:
        listed = samples.api(samples.lone(read_store(), kind), "STREAM.LIST")["streams"]
        assert len(listed) > 5
        return listed

    with ZipFile(_SAMPLES / kind / "n1.zip") as sample:
        sample.extractall(tmp_path / "jetstream")
    before = streams()
    _visit(tmp_path)
    assert streams() == before
    server = VirtualServer(disk=read_store(), keys=samples.keys_of(kind))
    server.connect()
    assert any("it was rebuilt from the files of" in line.text for line in server.log)


@pytest.mark.req("CFG-JS-011")
def test_a_rebuilt_stream_can_be_updated(tmp_path: Path) -> None:
    """The rebuilt metadata has the stream's latest revision, so the next update takes effect."""
    _with_streams(tmp_path, "S")
    for limit in (1, 2, 3):
        with _opened(tmp_path) as disk:
            updated = _request(VirtualServer(disk=disk), b"$JS.API.STREAM.UPDATE.S", {"name": "S", "max_msgs": limit})
            assert updated["config"]["max_msgs"] == limit
        _lose_metadata(tmp_path)


@pytest.mark.req("CFG-JS-011")
@pytest.mark.parametrize(
    ("damage", "accounts", "reason"),
    [
        ("account", (), "no configured accounts match"),
        ("account", ("a b", "a/b"), "several configured accounts match"),
        ("key", (), "a key that is not configured"),
        ("content", (), "its configuration is damaged"),
        ("twin", (), "a newer stream has its name"),
    ],
)
def test_an_unidentified_stream_does_not_block_the_others(
    tmp_path: Path, damage: str, accounts: tuple[str, ...], reason: str
) -> None:
    """If one stream cannot be recovered, the server logs why, keeps its files and serves the other streams."""
    _with_streams(tmp_path, "GOOD", "BAD")
    _lose_metadata(tmp_path)
    [bad] = (tmp_path / "jetstream/streams/$G").glob("BAD-*")
    [segment] = bad.iterdir()
    if damage == "account":
        _copy_stream(tmp_path, f"streams/$G/{bad.name}", f"streams/a_b/{bad.name}")
        segment.unlink()
    elif damage == "key":
        bad.rename(f"{bad}~aes-0123")
    elif damage == "content":
        segment.write_bytes(segment.read_bytes().replace(b"BAD", b"MAD"))
    else:
        _copy_stream(tmp_path, f"streams/$G/{bad.name}", "streams/$G/BAD-00000000")
    before = _files(tmp_path)
    options = BrokerOptions(security=SecurityConfig(accounts=tuple(AccountConfig(name) for name in accounts)))
    with _opened(tmp_path) as disk:
        server = VirtualServer(options, disk=disk)
        names = _request(server, b"$JS.API.STREAM.NAMES")["streams"]
    assert names == (["BAD", "GOOD"] if damage == "twin" else ["GOOD"])
    assert any(reason in line.text for line in server.log)
    assert before.items() <= _files(tmp_path).items()
