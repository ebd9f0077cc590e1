"""Terminal output: control characters are escaped, and long jobs show progress."""

import io

import pytest
from rich.table import Table
from rich.text import Text

from refjs.support import terminal
from refjs.support.terminal import Progress, escape_control_chars, make_console
from tests.support.waiting import until

ODD = "[/dev] :smile: \x1b]0;x\x9b"
SHOWN = r"[/dev] :smile: \x1b]0;x\x9b"


def test_only_control_characters_are_escaped() -> None:
    """Only characters that act on a terminal change."""
    assert (
        escape_control_chars("a\x1b\x07\r\n\u202e\udc80 日本\u3000語") == "a\\x1b\\x07\\r\\n\\u202e\\udc80 日本\u3000語"
    )
    assert escape_control_chars("a\r\n\tb", multiline=True) == "a\\r\n\tb"


def test_a_console_prints_strings_texts_and_tables_literally() -> None:
    """Markup, emoji codes and escape codes are shown wherever they appear."""
    table = Table(ODD, title=ODD)
    table.add_row(ODD)
    file = io.StringIO()
    make_console(file=file).print(ODD, Text.assemble((ODD, "red")), table)
    assert file.getvalue().count(SHOWN) == 5


def test_a_console_escapes_what_its_encoding_lacks() -> None:
    """An ASCII output does not raise an error for other scripts."""
    raw = io.BytesIO()
    file = io.TextIOWrapper(raw, encoding="ascii", newline="\n")
    make_console(file=file).print("日")
    assert raw.getvalue() == b"\\u65e5\n"


def test_a_short_job_shows_no_progress(capsys: pytest.CaptureFixture[str]) -> None:
    """Nothing is printed before the quiet period ends."""
    with Progress("running", 2) as progress:
        progress.advance()
    assert capsys.readouterr() == ("", "")


@pytest.mark.parametrize("is_terminal", [False, True])
@pytest.mark.smoke
def test_a_long_job_shows_progress_on_stderr(monkeypatch: pytest.MonkeyPatch, *, is_terminal: bool) -> None:
    """A terminal gets a bar that is erased at the end, and a file gets plain lines."""
    stderr = io.StringIO()
    monkeypatch.setattr("sys.stderr", stderr)
    monkeypatch.setattr(stderr, "isatty", lambda: is_terminal)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(terminal, "QUIET_SECONDS", 0.0)
    monkeypatch.setattr(terminal, "LINE_SECONDS", 0.01)
    with Progress(ODD, 2000, completed=1, unit="runs") as progress:
        progress.advance()
        until(lambda: f"{SHOWN}: 2 of 2,000 runs (0:0" in stderr.getvalue(), seconds=10)
    assert stderr.getvalue().endswith("\x1b[2K" if is_terminal else ")\n")
    assert ("\x1b" in stderr.getvalue()) == is_terminal
