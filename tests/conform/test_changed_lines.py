"""A hunt lists the changed lines that its candidate never ran, and does not pass if most did not."""

import difflib
import json
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Final

import pytest

from refjs.cli.main import main
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.owned import OwnedServer
from refjs.conform.reports.changed_lines import CoverageError, measure_change, read_profile
from refjs.conform.reports.coverage import Searched
from refjs.conform.reports.diffs import DiffError, read_changed_lines

_OLD: Final = """package main

import "os"

func main() {
\tn := len(os.Args)
\tos.Exit(n - n)
}
"""
_NEW: Final = """package main

import "os"

const limit = 1

func main() {
\tn := len(os.Args)
\t// An argument selects the second branch.
\tif n == limit {
\t\tn++
\t} else if n > limit {
\t\tn--
\t\tn *= 2
\t} else {
\t\tn = 0
\t}
\tos.Exit(n - n)
}
"""
_PROFILE: Final = """mode: set
example.com/m/v2/main.go:7.13,10.16 2 1
example.com/m/v2/main.go:10.16,12.3 1 1
example.com/m/v2/main.go:12.8,12.22 1 0
example.com/m/v2/main.go:12.22,15.3 2 0
example.com/m/v2/main.go:15.8,17.3 1 0
example.com/m/v2/main.go:18.2,18.16 1 1
example.com/m/v2/server/main.go:7.13,19.2 9 0
"""
"""The blocks include their braces, as in the profiles of earlier releases of Go."""
_SERVER: Final = """
import pathlib, signal, socket, sys
signal.signal(signal.SIGTERM, lambda *_: sys.exit(pathlib.Path(sys.argv[2]).touch()))
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
while True:
    listener.accept()[0].sendall(b"INFO")
"""


def _write_diff(folder: Path, old: str = _OLD, new: str = _NEW, name: str = "main.go") -> Path:
    lines = difflib.unified_diff(old.splitlines(keepends=True), new.splitlines(keepends=True), f"a/{name}", f"b/{name}")
    (folder / "diff").write_text("".join(lines))
    return folder / "diff"


def _list_gaps(folder: Path, diff: Path) -> list[str]:
    (folder / "profile").write_text(_PROFILE)
    return measure_change(read_changed_lines(diff), read_profile(folder / "profile")).list_gaps()


@pytest.mark.long
@pytest.mark.needs("go")
def test_hunt_is_inconclusive_until_most_changed_lines_have_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The program runs not at all, then without an argument, and then with one."""
    (tmp_path / "main.go").write_text(_NEW)
    (tmp_path / "go.mod").write_text("module example.com/m/v2\n")
    subprocess.run(["go", "build", "-cover", "-o", "program", "."], cwd=tmp_path, check=True)
    monkeypatch.setenv("GOCOVERDIR", "")
    names = ("json", "markdown", "html", "junit")

    def hunt(*command: str | Path) -> tuple[int, list[str]]:
        def run(self: Hunt, _seconds: float) -> None:
            subprocess.run(command, check=True)
            self.results.searches.append(Searched("without timers", 1, 1))

        monkeypatch.setattr(Hunt, "run", run)
        flags = [f"--diff={_write_diff(tmp_path)}", f"--coverage={tmp_path / 'a,b'}"]
        code = main(
            ["conform", "hunt", "--start=it {port}", *flags, *(f"--{name}={tmp_path / name}" for name in names)]
        )
        return code, [*((tmp_path / name).read_text().replace("\\", "") for name in names[1:]), capsys.readouterr().out]

    code, texts = hunt("true")
    assert (code, all("No server wrote its coverage" in text for text in texts)) == (6, True)
    code, texts = hunt(tmp_path / "program")
    assert (code, all("main.go: 12-14, 16" in text and "ran 2 of 6 changed" in text for text in texts)) == (6, True)
    code, texts = hunt(tmp_path / "program", "argument")
    assert (code, all("main.go: 16" in text for text in texts)) == (0, True)
    reported = json.loads((tmp_path / "json").read_text())["changed_lines"]
    assert reported == {"executable": 6, "not_run": {"main.go": [16]}, "absent": []}
    (tmp_path / "a,b" / "covmeta.other").touch()
    assert "2 different programs" in hunt("true")[1][0]


@pytest.mark.parametrize(
    ("name", "gaps"),
    [
        ("main.go", ["main.go: 12-14, 16"]),
        ("server/main.go", ["server/main.go: 10-14, 16"]),
        ("src/server/main.go", ["src/server/main.go: 10-14, 16"]),
        ("tools/main.go", ["tools/main.go: the candidate has no statement from this file"]),
        ("main_test.go", []),
        ("README.md", []),
    ],
)
def test_changed_file_is_matched_with_its_own_import_path(name: str, gaps: list[str], tmp_path: Path) -> None:
    """Several packages have a file of the same name."""
    assert _list_gaps(tmp_path, _write_diff(tmp_path, name=name)) == gaps


def test_removed_check_counts_as_a_change_of_the_next_line_in_its_function(tmp_path: Path) -> None:
    """A removed function has no such line."""
    checked = _NEW.replace("\t\tn--\n", "\t\tif n > 9 {\n\t\t\treturn\n\t\t}\n\t\tn--\n")
    assert _list_gaps(tmp_path, _write_diff(tmp_path, checked)) == ["main.go: 13"]
    assert not read_changed_lines(_write_diff(tmp_path, _NEW.replace("func main", "func f() {\n\tf()\n}\n\nfunc main")))


@pytest.mark.parametrize("end", ["\r\n", "\r"])
def test_line_that_looks_like_a_header_stays_in_its_hunk_and_a_quoted_name_is_decoded(end: str, tmp_path: Path) -> None:
    """The file also has other line ends and colours."""
    text = '\x1b[1m+++ "b/\\303\\251.go"\x1b[m\n@@ -0,0 +1,2 @@\n+++ b/other.go\n+f()\n\\ No newline at end of file\n'
    (tmp_path / "diff").write_text(text, newline=end)
    assert read_changed_lines(tmp_path / "diff") == {"é.go": {1: "++ b/other.go", 2: "f()"}}


@pytest.mark.parametrize(
    ("diff", "profile", "sentence"),
    [
        ("main.go | 2 +-\n", _PROFILE, "is not a unified diff"),
        ("+++ b/a.go\n@@ -1,2 +1,2 @@\n a\n", _PROFILE, "line 2: the hunk is invalid or incomplete"),
        ("diff --git a/a b/a\n" * 2, _PROFILE, "line 2: a file appears twice"),
        ("", _PROFILE, "is empty"),
        ("+++ b/a.go\n", "<html>\n", "line 1: this is not a Go coverage profile"),
        ("", None, "Pass both --diff and --coverage"),
    ],
)
def test_invalid_input_is_refused_before_the_hunt(
    diff: str, profile: str | None, sentence: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The start command would fail with another exit code."""
    (tmp_path / "diff").write_text(diff)
    (tmp_path / "profile").write_text(profile or "")
    flags = [f"--diff={tmp_path / 'diff'}", *([f"--coverage={tmp_path / 'profile'}"] if profile else [])]
    assert (main(["conform", "hunt", "--start=false {port}", *flags]), sentence in capsys.readouterr().err) == (2, True)


def test_damaged_diff_or_profile_raises_only_its_own_error(tmp_path: Path) -> None:
    """Bytes are replaced at random."""
    chance, diff = Random(1), _write_diff(tmp_path, name="é/main.go").read_bytes().replace(b"+++ b", b'+++ "b')
    for _ in range(150):
        for name, sound in (("diff", diff), ("profile", _PROFILE.encode())):
            at = chance.randrange(len(sound))
            noise = bytes(chance.choices(b'@+-\\"/ ,.:019x\n\xff', k=chance.randrange(3)))
            (tmp_path / name).write_bytes(sound[:at] + noise + sound[at + chance.randrange(9) :])
        with suppress(DiffError, CoverageError):
            change = measure_change(read_changed_lines(tmp_path / "diff"), read_profile(tmp_path / "profile"))
            assert sum(map(len, change.not_run.values())) <= change.executable


@pytest.mark.long
@pytest.mark.parametrize("is_measured", [True, False])
def test_discarded_server_may_exit_normally_only_if_its_coverage_is_measured(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_measured: bool
) -> None:
    """The servers of every cluster are discarded, so no line of cluster code would count as run."""
    monkeypatch.setenv("GOCOVERDIR", str(tmp_path) if is_measured else "")
    with OwnedServer(shlex.join([sys.executable, "-c", _SERVER, "{port}", str(tmp_path / "counters")])) as server:
        server.forget()
    assert (tmp_path / "counters").exists() is is_measured
