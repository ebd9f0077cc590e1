"""The log has nats-server's format."""

import json
import os
import re
import stat
from pathlib import Path

import pytest

from refjs.core.types.log_line import Level
from refjs.server.log.logs import Log


@pytest.mark.req("CFG-CLI-010")
def test_line_has_pid_time_level_and_text(tmp_path: Path) -> None:
    """A line is the process id, the time to the microsecond, the level and the text."""
    log = Log(str(tmp_path / "log"))
    log.write_info("Server is ready")
    log.close()
    line = (tmp_path / "log").read_text()
    assert re.fullmatch(r"\[\d+\] \d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d{6} \[INF\] Server is ready\n", line)


def test_line_has_no_timestamp_if_logtime_is_off(tmp_path: Path) -> None:
    """Without -T a line has no time."""
    log = Log(str(tmp_path / "log"), with_time=False)
    log.write(Level.ERROR, "x")
    log.close()
    assert re.fullmatch(r"\[\d+\] \[ERR\] x\n", (tmp_path / "log").read_text())


def test_debug_and_trace_lines_appear_only_if_enabled(tmp_path: Path) -> None:
    """Debug and trace lines appear only if their level is enabled."""
    for debug, trace in ((False, False), (True, False), (False, True)):
        path = tmp_path / f"{debug}{trace}"
        log = Log(str(path), debug=debug, trace=trace)
        log.write(Level.DEBUG, "d")
        log.write(Level.TRACE, "t")
        log.close()
        assert ("[DBG] d" in path.read_text(), "[TRC] t" in path.read_text()) == (debug, trace)


def test_reopen_follows_rotation(tmp_path: Path) -> None:
    """After the file was moved away, a reopened log writes to a new one."""
    path = tmp_path / "log"
    log = Log(str(path))
    log.write_info("old")
    path.rename(tmp_path / "rotated")
    assert log.reopen()
    log.write_info("new")
    log.close()
    assert "old" in (tmp_path / "rotated").read_text()
    assert "new" in path.read_text()
    assert "old" not in path.read_text()


@pytest.mark.req("CFG-TOP-001", "CFG-CLI-012")
def test_log_rotates_at_its_size_limit_and_purges_old_files(tmp_path: Path) -> None:
    """A file that exceeds its size limit is rotated, and the oldest files are deleted if there are too many."""
    path = tmp_path / "log"
    log = Log(str(path), size_max=500, files_max=3)
    for number in range(200):
        log.write_info(f"line {number}")
    log.close()
    files = sorted(tmp_path.iterdir())
    assert len(files) == 3
    assert all(re.fullmatch(r"log(\.\d{4}(\.\d\d){5}\.\d{9})?", file.name) for file in files)
    assert all(file.stat().st_size < 1_000 for file in files)
    text = "".join(file.read_text() for file in files)
    assert "line 199\n" in text
    assert '[INF] Rotated log, backup saved as "' in text
    assert '[INF] Purged log file "' in text


@pytest.mark.req("CFG-CLI-012")
def test_failed_rotation_loses_no_line(tmp_path: Path) -> None:
    """If the file cannot be renamed or reopened, logging continues in the same file."""
    path = tmp_path / "here" / ("n" * 240)  # With the timestamp suffix, the name is too long.
    path.parent.mkdir()
    log = Log(str(path), size_max=1)
    log.write_info("one")
    log.write_info("two")
    path.parent.rename(tmp_path / "there")
    with pytest.raises(OSError, match="No such file"):
        log.reopen()
    log.write_info("three")
    log.close()
    lines = (tmp_path / "there" / path.name).read_text().splitlines()
    assert [line.rpartition(" ")[2] for line in lines] == ["one", "two", "three"]


@pytest.mark.req("CFG-RLD-002")
def test_reconfigured_log_switches_files_unless_the_open_fails(tmp_path: Path) -> None:
    """A reconfigured log continues in the new file. If that cannot be opened, the log stays unchanged."""
    log = Log(str(tmp_path / "one"))
    log.configure(str(tmp_path / "two"), debug=True, trace=False, with_time=False, utc=False)
    log.write(Level.DEBUG, "x")
    with pytest.raises(OSError, match="No such file"):
        log.configure(str(tmp_path / "nowhere" / "three"), debug=False, trace=False, with_time=True, utc=False)
    log.write(Level.DEBUG, "y")
    log.close()
    assert (tmp_path / "one").read_text() == ""
    assert [line[-7:] for line in (tmp_path / "two").read_text().splitlines()] == ["[DBG] x", "[DBG] y"]


@pytest.mark.req("CFG-CLI-010")
@pytest.mark.parametrize(
    ("text", "members"),
    [
        ("Server is ready", {"message": "Server is ready"}),
        ('a "b"\n- c:1', {"message": 'a "b"\n- c:1'}),
        (
            "127.0.0.1:5 - cid:7 - Client connection created",
            {"address": "127.0.0.1:5", "kind": "cid", "connection": 7, "message": "Client connection created"},
        ),
        (
            '[::1]:5 - wid:8 - "v1:go:a \\"b\\"" - "A/user:x" - ->> [PING]',
            {
                "address": "[::1]:5",
                "kind": "wid",
                "connection": 8,
                "client": 'v1:go:a \\"b\\"',
                "user": "A/user:x",
                "message": "->> [PING]",
            },
        ),
    ],
)
def test_json_log_line_has_structured_fields(tmp_path: Path, text: str, members: dict[str, object]) -> None:
    """A JSON line has the time, level and process ID, and separate fields for the details of a connection."""
    log = Log(str(tmp_path / "log"), as_json=True)
    log.write(Level.WARN, text)
    log.close()
    lines = (tmp_path / "log").read_text().splitlines()
    assert len(lines) == 1
    line = json.loads(lines[0])
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z", line.pop("time"))
    assert (line.pop("level"), line.pop("pid")) == ("warn", os.getpid())
    assert line == members


def test_log_file_is_not_world_readable(tmp_path: Path) -> None:
    """Other users may not read the log, because a trace contains messages."""
    umask = os.umask(0)
    try:
        Log(str(tmp_path / "log")).close()
    finally:
        os.umask(umask)
    assert stat.S_IMODE((tmp_path / "log").stat().st_mode) == 0o640
