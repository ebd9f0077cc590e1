"""``refjs conform`` with bad input: odd text from a target, secrets on the command line, and huge numbers."""

import html
import json
import shlex
import socketserver
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import permutations
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.cli.main import main
from refjs.conform import OwnedServer, TargetError, VectorError, run_vectors
from refjs.conform.connections.redaction import Secrets, redact_command
from refjs.conform.deviation import Deviation
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.language.matching import pair_patterns_to_values
from refjs.conform.owned.server_pool import ServerPool

SECRET: Final = "hunter2"
ODD: Final = "[/dev] :smile: \x1b]0;x\x07\x9b\nforged"
SHOWN: Final = r"[/dev] :smile: \x1b]0;x\x07\x9b\nforged"
FILES: Final = ("json", "junit", "html", "write-baseline")


@contextmanager
def _server(version: str, payload: bytes | None = None) -> Iterator[str]:
    """Yield the address of a server that responds to every request with ``payload``, or with the CONNECT it got."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            with suppress(OSError):
                self.wfile.write(b"INFO %s\r\n" % json.dumps({"version": version}).encode())
                response = b""
                for line in self.rfile:
                    if line.startswith(b"CONNECT"):
                        response = line[8:-2] if payload is None else payload
                    elif line.startswith(b"PING"):
                        self.wfile.write(b"PONG\r\n")
                    elif line.startswith(b"PUB"):
                        self.wfile.write(b"MSG a 1 %d\r\n%s\r\n" % (len(response), response))

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def _vector(folder: Path, title: str = "A request gets a response", facet: str = "text") -> list[str]:
    steps = [{"op": "connect"}, {"op": "request", "subject": "a", "expect": {facet: "right"}}]
    path = folder / "vector.json"
    path.write_text(
        json.dumps({"id": "PRO-OPS-008/9", "title": title, "requirements": ["PRO-OPS-008"], "steps": steps})
    )
    return ["--file", str(path)]


def _report_flags(folder: Path) -> list[str]:
    return [word for name in FILES for word in (f"--{name}", str(folder / name))]


def _reports(folder: Path) -> str:
    """Return the text of all report files, after checking that they parse."""
    ET.parse(folder / "junit")
    json.loads((folder / "json").read_text())
    json.loads((folder / "write-baseline").read_text())
    return html.unescape("".join((folder / name).read_text() for name in FILES))


def _is_plain(text: str) -> bool:
    return "\nforged" not in text and text.replace("\n", "").isprintable()


def test_markup_and_control_characters_are_shown_literally(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Markup and control characters in a version, a response and a title are shown literally by every command."""
    vector = _vector(tmp_path, f"100% {ODD}")
    with _server(ODD, ODD.encode() + b"\xff") as address:
        assert main(["conform", "run", address, *vector, *_report_flags(tmp_path)]) == 1
        shown = capsys.readouterr().out
        assert main(["conform", "compare", f"[/a]={address}", "in-process", *vector]) == 1
    assert main(["conform", "run", "--list", *vector]) == 0
    assert main(["conform", "validate", str(tmp_path / ODD.replace("/", ""))]) == 2
    assert main(["conform", "run", "in-process", f"--{ODD}"]) == 2
    for line in (f"version {SHOWN}", f"got       {SHOWN}", f"100% {SHOWN}"):
        assert line in shown
    rest = "".join(capsys.readouterr())
    assert "[/a]" in rest
    assert _is_plain(shown + rest)
    assert "\x1b" not in _reports(tmp_path)


@pytest.mark.parametrize(
    ("version", "payload"),
    [
        ("2.15." + "9" * 5000, b"9" * 5000),
        ("\ud800", b"[" * 100_000),
        ("1", b"[" * 600 + b"]" * 600),
        ("1", b'"\\ud800"'),
    ],
    ids=["digits", "unclosed", "nested", "surrogate"],
)
def test_unparsable_response_fails_vector_and_reports_are_written(tmp_path: Path, version: str, payload: bytes) -> None:
    """Text that Python cannot convert or encode fails the vector, and the reports are still written."""
    with _server(version, payload) as address:
        assert main(["conform", "run", address, *_vector(tmp_path, facet="json"), *_report_flags(tmp_path)]) == 1
    assert "PRO-OPS-008/9" in _reports(tmp_path)


@pytest.mark.parametrize("login", [f"user:{SECRET}", SECRET, f"user:{SECRET}=%22x", f"{SECRET}=="])
def test_no_report_contains_the_login(tmp_path: Path, login: str, capsys: pytest.CaptureFixture[str]) -> None:
    """A password or token appears in no output, even if the server sends it back."""
    with _server("1.0.0") as address:
        assert main(["conform", "run", f"nats://{login}@{address}", *_vector(tmp_path), *_report_flags(tmp_path)]) == 1
        assert main(["conform", "compare", f"nats://{login}@{address}", f"{login}@{address}", *_vector(tmp_path)]) == 1
    assert "[REDACTED]" in _reports(tmp_path)
    assert SECRET not in _reports(tmp_path) + "".join(capsys.readouterr())


def test_a_hunt_reports_neither_secrets_nor_control_characters(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A deviation is redacted and escaped both when it is found and in the final reports."""

    def find(hunt: Hunt, _seconds: float) -> None:
        said = f"{SECRET} {ODD}"
        hunt.results.failures.append(Deviation(rules=[], title="", lane="-ERR", came=said, answer=[said]))
        hunt.report(hunt.results.failures[0])

    monkeypatch.setattr(Hunt, "run", find)
    assert main(["conform", "hunt", "--start", f"server --auth {SECRET} -p {{port}}", *_report_flags(tmp_path)]) == 1
    shown = capsys.readouterr().out
    assert shown.count('protocol errors ["[REDACTED] ') == 2
    assert f"got       [REDACTED] {SHOWN}" in shown
    assert _is_plain(shown)
    assert SECRET not in shown + _reports(tmp_path)


@pytest.mark.parametrize(
    "words",
    [
        [f"nats://u:{SECRET}@127.0.0.1:1"],
        ["run", f"tls://u:{SECRET}@127.0.0.1:1"],
        ["run", f"nats://u:{SECRET}/x@127.0.0.1:1"],
        ["run", f"nats://u:{SECRET}://x@127.0.0.1:1"],
        ["run", f"ws://127.0.0.1:1?token={SECRET}"],
        ["run", "in-process", f"nats://u:{SECRET}@127.0.0.1:1", "--pass", SECRET],
        ["run", "--start", f"no-such-server --pass {SECRET}"],
        ["run", "--start", f"no-such-server --pass={SECRET} -p {{port}}"],
        ["run", "--start", f"no-such-server --pass 'a {SECRET}"],
        ["run", "--start", f"{shlex.quote(sys.executable)} -c 'import sys; print(sys.argv)' {{port}} --auth {SECRET}"],
        ["hunt", f"nats://u:{SECRET}@127.0.0.1:x"],
        ["trace", "--streams", "1", "--server", f"nats://u:{SECRET}@127.0.0.1:x"],
    ],
    ids=lambda words: " ".join(words)[-50:],
)
@pytest.mark.long
def test_no_error_contains_a_secret(words: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    """Errors that quote a URL, a start command or a server's log leave the secrets out."""
    assert main(["conform", *words]) in {2, 3}
    output = capsys.readouterr()
    assert output.err
    assert SECRET not in output.out + output.err


@pytest.mark.parametrize(
    ("command", "shown"),
    [
        ("s  -c '{config}' --no-auth -js", "s  -c '{config}' --no-auth -js"),
        ("s 日本\u3000語 image@sha256:0a", "s 日本\u3000語 image@sha256:0a"),
        ("s --user u -pass 'a b' -p {port}", "s --user u -pass [REDACTED] -p {port}"),
        ("env 'NATS_PASSWORD=a b' JS_KEY=k s", "env NATS_PASSWORD=[REDACTED] JS_KEY=[REDACTED] s"),
        ("sh -c 'TOKEN=t s --auth-token=t'", "sh -c 'TOKEN=[REDACTED] s --auth-token=[REDACTED]'"),
        ("s --routes=nats://u:p@h:1 'nats://u:a b@h:2' u:p@h:3", "s --routes=nats://h:1 nats://h:2 h:3"),
    ],
)
def test_a_start_command_is_shown_without_its_secrets(command: str, shown: str) -> None:
    """Secret options and URL logins are removed, and a command without them is unchanged."""
    assert redact_command(command) == shown


def test_a_short_password_does_not_garble_other_words() -> None:
    """A password such as ``nats`` is replaced only as a whole word."""
    assert Secrets(["nats"]).redact('"nats" io.nats.x nats-server') == '"[REDACTED]" io.nats.x nats-server'


def test_server_pool_keeps_credentials_from_url() -> None:
    """With a start command, connections still log in as the URL says."""
    bench = ServerPool("server", f"nats://u:{SECRET}@127.0.0.1:1")
    bench.close()
    assert SECRET in bench.url


@pytest.mark.parametrize(
    "words",
    [
        "run in-process --jobs 10000000000",
        "run in-process --jobs 0",
        "compare in-process --jobs 1001",
        "hunt in-process --budget 169h",
        f"hunt in-process --budget {'9' * 400}h",
        f"hunt in-process --seed {2**64}",
    ],
    ids=lambda words: words[:40],
)
def test_a_number_beyond_its_limit_is_refused(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    """The error names the flag and the limit."""
    assert main(["conform", *words.split()]) == 2
    assert f"argument {words.split()[-2]}: must be a" in capsys.readouterr().err


def test_run_vectors_refuses_zero_jobs() -> None:
    """Zero jobs would run nothing and report no failure."""
    with pytest.raises(VectorError, match="jobs must be from 1"):
        run_vectors("in-process", jobs=0)


def test_a_hunt_refuses_a_bad_baseline_before_it_starts(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """A typo in the baseline's name does not cost the whole budget."""
    monkeypatch.delattr(Hunt, "run")
    assert main(["conform", "hunt", "in-process", "--baseline", str(tmp_path / "missing.json")]) == 2


def test_starting_a_server_without_unix_signals_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """On Windows, the error says to pass a URL instead."""
    monkeypatch.delattr("os.killpg")
    with pytest.raises(TargetError, match="needs Unix signals"):
        OwnedServer("server -p {port}")


def test_many_unordered_patterns_are_matched_quickly() -> None:
    """Patterns that are all alike except the last do not make the matcher try every permutation."""
    assert pair_patterns_to_values(300, 300, lambda pattern, _value: pattern < 299) is None
    assert pair_patterns_to_values(300, 300, lambda pattern, value: pattern < 299 or value == 0) is not None


@given(st.sets(st.tuples(st.integers(0, 3), st.integers(0, 3))))
def test_an_unordered_match_is_found_if_one_exists(pairs: set[tuple[int, int]]) -> None:
    """The matcher agrees with a search through all permutations."""
    solutions = [list(order) for order in permutations(range(4)) if set(enumerate(order)) <= pairs]
    assert pair_patterns_to_values(4, 4, lambda pattern, value: (pattern, value) in pairs) in (solutions or [None])
