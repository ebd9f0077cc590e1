"""Safe terminal output and progress reporting for ``refjs conform`` and ``refjs sim``.

``refjs conform`` and ``refjs sim`` print untrusted text that comes from servers and from users' files. Untrusted text
must never be interpreted as a terminal escape sequence or as markup for the rich library. Style terminal output with
``rich.text.Text`` or the ``style`` argument, never with rich markup.
"""

import re
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import IO, Any, Final, Self

from rich import progress
from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment
from rich.text import Span, Text

QUIET_SECONDS: Final = 3.0
"""Progress is shown only after a job has run for this many seconds."""
LINE_SECONDS: Final = 10.0
"""The interval between progress lines if stderr is not a terminal."""
_REDRAW_SECONDS: Final = 0.25
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""Matches C0 and C1 control characters, line separators, bidirectional overrides and unencodable surrogates."""


def escape_control_chars(text: str, *, multiline: bool = False) -> str:
    r"""Return ``text`` with each control character replaced by an escape, such as ``\x1b`` or ``\n``.

    With ``multiline``, line feeds and tabs are kept. The function is idempotent.
    """
    kept = "\n\t" if multiline else ""
    return _CONTROL.sub(lambda found: found[0] if found[0] in kept else ascii(found[0])[1:-1], text)


def make_console(*, stderr: bool = False, soft_wrap: bool = False, file: IO[str] | None = None) -> Console:
    """Return a console that prints text literally, without markup, emoji codes, highlighting or control characters.

    The console does not escape line feeds, so pass a value through ``escape_control_chars`` if the value must stay on
    one line.
    """
    return _LiteralConsole(
        stderr=stderr, soft_wrap=soft_wrap, file=file, markup=False, emoji=False, highlight=False, force_jupyter=False
    )


class _LiteralConsole(Console):
    """A console that escapes control characters and unencodable characters before rich lays out the text."""

    def render_str(self, text: str, **options: Any) -> Text:  # noqa: ANN401 - rich's keyword arguments
        return super().render_str(self._escape_text(text), **options)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        if isinstance(renderable, Text) and (escaped := self._escape_text(plain := renderable.plain)) != plain:
            spans = [
                Span(len(self._escape_text(plain[:start])), len(self._escape_text(plain[:end])), style)
                for start, end, style in renderable.spans
            ]
            renderable = renderable.blank_copy(escaped)
            renderable.spans = spans
        return super().render(renderable, options)

    def _escape_text(self, text: str) -> str:
        return (
            escape_control_chars(text, multiline=True).encode(self.encoding, "backslashreplace").decode(self.encoding)
        )


class Progress:
    """A context manager that shows a job's progress on stderr, after the job has run for ``QUIET_SECONDS``.

    On a terminal, a live progress bar is shown and erased when the job ends. If stderr is not a terminal, a plain
    progress line is printed every ``LINE_SECONDS``. A background thread updates the progress display, so the display
    stays live even if the job never calls ``advance``. ``advance`` and ``update`` may be called from any thread.
    """

    def __init__(self, description: str, total: int | None = None, *, completed: int = 0, unit: str = "") -> None:
        self._console = make_console(stderr=True, soft_wrap=True)
        self._description = description
        self._total = total
        self._completed = completed
        self._unit = unit
        self._started = time.monotonic()
        self._lock = threading.RLock()
        self._finished = threading.Event()
        self._thread = threading.Thread(target=self._run_display_loop, name="progress", daemon=True)
        self._bar: progress.Progress | None = None

    def __enter__(self) -> Self:
        self._started = time.monotonic()
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._finished.set()
        self._thread.join()
        self._erase_bar()

    @property
    def completed(self) -> int:
        """The number of completed steps."""
        return self._completed

    def advance(self, steps: int = 1) -> None:
        """Add ``steps`` to the number of completed steps."""
        with self._lock:
            self._completed += steps

    def update(self, *, description: str | None = None, completed: int | None = None, total: int | None = None) -> None:
        """Update the description, the completed count or the total. Omitted arguments are left unchanged."""
        with self._lock:
            self._description = self._description if description is None else description
            self._completed = self._completed if completed is None else completed
            self._total = self._total if total is None else total

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Hide the progress bar while the caller prints, so that the output does not overlap the bar."""
        with self._lock:
            self._erase_bar()
            yield

    def _run_display_loop(self) -> None:
        is_live = self._console.is_interactive
        delay = QUIET_SECONDS
        while not self._finished.wait(delay):
            with self._lock:
                if is_live:
                    self._draw_bar()
                else:
                    self._console.print(self._format_line())
            delay = _REDRAW_SECONDS if is_live else LINE_SECONDS

    def _format_line(self) -> str:
        minutes, seconds = divmod(int(time.monotonic() - self._started), 60)
        count = f"{self._completed:,}" if self._total is None else f"{self._completed:,} of {self._total:,}"
        counted = f": {count} {self._unit}".rstrip() if self._completed or self._total else ""
        return f"{escape_control_chars(self._description)}{counted} ({minutes}:{seconds:02})"

    def _draw_bar(self) -> None:
        if self._bar is None:
            self._bar = progress.Progress(
                progress.BarColumn(bar_width=20),
                progress.TextColumn("{task.description}", markup=False),
                console=make_console(stderr=True),
                auto_refresh=False,
                transient=True,
                redirect_stdout=False,
                redirect_stderr=False,
            )
            self._bar.add_task("", total=None)
            self._bar.start()
        task = self._bar.task_ids[0]
        self._bar.update(
            task, description=self._format_line(), completed=self._completed, total=self._total, refresh=True
        )

    def _erase_bar(self) -> None:
        if self._bar is not None:
            self._bar.stop()
            self._bar = None
