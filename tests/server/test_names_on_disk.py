"""The files of a stream can be written and found again, whatever the stream's name."""

import json
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.server.machine.files import FileDisk
from refjs.testing.virtual import VirtualServer


def _ask(server: VirtualServer, subject: bytes, payload: bytes = b"") -> dict[str, object]:
    client = server.connect()
    client.send(wire.connect(b'{"verbose":false,"pedantic":false}') + wire.sub(b"inbox", b"1"))
    client.send(wire.pub(subject, payload, b"inbox"))
    (answer,) = [event for event in ClientParser().feed(client.receive()) if isinstance(event, MsgReceived)]
    found: dict[str, object] = json.loads(answer.payload)
    return found


@pytest.mark.req("STR-CFG-001")
@pytest.mark.parametrize("name", ["s" * 255, "\N{SNOWMAN}" * 85, "a\0b", "a\x01b", '"', "~", "-"], ids=ascii)
def test_long_or_unusual_stream_name_survives_a_restart(tmp_path: Path, name: str) -> None:
    """A stream with the longest or most unusual valid name keeps its messages across a restart."""
    server = VirtualServer(disk=FileDisk(tmp_path))
    config = json.dumps({"name": name, "subjects": ["s"]}).encode()

    assert "error" not in _ask(server, b"$JS.API.STREAM.CREATE." + name.encode(), config)
    assert _ask(server, b"s", b"m") == {"stream": name, "seq": 1}
    server.restart()
    assert _ask(server, b"s", b"m") == {"stream": name, "seq": 2}


def _looks_at_a_start(directory: Path, streams: int, monkeypatch: pytest.MonkeyPatch) -> int:
    """Return how many directories a server visits at startup after ``streams`` streams were created and deleted."""
    server = VirtualServer(disk=FileDisk(directory))
    for number in range(streams):
        name = f"S{number}"
        config = json.dumps({"name": name, "subjects": [name]}).encode()
        assert "error" not in _ask(server, f"$JS.API.STREAM.CREATE.{name}".encode(), config)
        assert "error" not in _ask(server, f"$JS.API.STREAM.DELETE.{name}".encode())
    seen, walk = list[object](), os.walk

    def counting(top: Path, topdown: bool = True, onerror: Callable[[OSError], None] | None = None) -> Iterator[object]:  # noqa: FBT001, FBT002 (as os.walk)
        for each in walk(top, topdown, onerror):
            seen.append(each)
            yield each

    with monkeypatch.context() as patched:
        patched.setattr(os, "walk", counting)
        server.restart()
    return len(seen)


@pytest.mark.req("STR-DEL-001")
def test_startup_is_linear_in_deleted_streams(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The startup time is linear, not quadratic, in the number of deleted streams."""
    few, many = (_looks_at_a_start(tmp_path / str(streams), streams, monkeypatch) for streams in (10, 40))
    assert many <= 4 * few


def test_empty_stream_directories_are_removed_at_startup(tmp_path: Path) -> None:
    """An empty directory is removed, and a directory that holds a stream is kept."""
    (tmp_path / "streams" / "$G" / "gone").mkdir(parents=True)
    kept = tmp_path / "streams" / "$G" / "kept" / "00000001.seg"
    kept.parent.mkdir()
    kept.write_bytes(b"x")
    FileDisk(tmp_path).close()
    assert [path.name for path in kept.parent.parent.iterdir()] == ["kept"]
