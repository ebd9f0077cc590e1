"""The server log, in nats-server's line format (CFG-CLI-010)."""

import os
import re
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final, TextIO, final

from refjs.core.types.log_line import Level
from refjs.core.types.quoting import escape_unprintable
from refjs.server.log.json_lines import json_line
from refjs.support.redaction import redact_secrets

_MODE: Final = 0o640
_MICROSECONDS: Final = 1_000_000
_NANOSECONDS: Final = 1_000_000_000
_BACKUP: Final = re.compile(r"(?:[.][0-9]{2,4}){6}[.][0-9]{9}")


@final
class Log:
    """Writes ``[pid] date time [LVL] text``, or JSON (``refjs.server.log.json_lines``), to stderr or to a file.

    Debug and trace lines are written only if those levels are enabled. When the log file exceeds ``size_max`` bytes, it
    is renamed with a timestamp suffix. At most ``files_max`` log files are kept, including the current file (0 means no
    limit).
    """

    def __init__(  # noqa: PLR0913 - one argument per logging option
        self,
        path: str = "",
        *,
        debug: bool = False,
        trace: bool = False,
        with_time: bool = True,
        utc: bool = False,
        size_max: int = 0,
        files_max: int = 0,
        as_json: bool = False,
    ) -> None:
        self.debugging = debug
        self.tracing = trace
        self._path = path
        self._with_time = with_time
        self._utc = utc
        self._size_max = size_max
        self._files_max = files_max
        self._as_json = as_json
        self._pid = os.getpid()
        self._out = self._open_output()

    def write(self, level: Level, text: str) -> None:
        """Write one line if its log level is enabled.

        Unprintable characters are escaped, so text from a client cannot forge a log line or control a terminal.
        Recognizable secrets are redacted.
        """
        if (level is Level.DEBUG and not self.debugging) or (level is Level.TRACE and not self.tracing):
            return
        with suppress(OSError):  # Keep serving if the log pipe is closed or the disk is full.
            self._out.write(self._format_line(level, redact_secrets(text)))
            if self._size_max > 0 and self._path and self._out.tell() > self._size_max:
                self._rotate_file()

    def _format_line(self, level: Level, text: str) -> str:
        if self._as_json:
            return json_line(level, text, now=time.time_ns(), pid=self._pid)
        timestamp = f" {self._format_timestamp()}" if self._with_time else ""
        return f"[{self._pid}]{timestamp} [{level.value}] {escape_unprintable(text)}\n"

    def write_info(self, text: str) -> None:
        """Write a line at the INF level."""
        self.write(Level.INFO, text)

    def configure(self, path: str, *, debug: bool, trace: bool, with_time: bool, utc: bool) -> None:
        """Apply new log settings, switching files if ``path`` changed.

        Raise ``OSError`` if the file cannot be opened.
        """
        if path != self._path:
            before, self._path = self._path, path
            old = self._out
            try:
                self._out = self._open_output()
            except OSError:
                self._path = before
                raise
            if before:
                old.close()
        self.debugging, self.tracing, self._with_time, self._utc = debug, trace, with_time, utc

    def _rotate_file(self) -> None:
        """Rename the log file, start a new file, and delete the oldest backups that exceed the limit."""
        nanos = time.time_ns()
        moment = time.strftime("%Y.%m.%d.%H.%M.%S", time.localtime(nanos // _NANOSECONDS))
        backup = f"{self._path}.{moment}.{nanos % _NANOSECONDS:09d}"
        Path(self._path).rename(backup)  # If the rename fails, logging continues in the same file.
        former, self._out = self._out, self._open_output()
        limit, self._size_max = self._size_max, 0
        former.close()
        self.write_info(f'Rotated log, backup saved as "{backup}"')
        if self._files_max > 0:
            path = Path(self._path)
            found = sorted(each for each in path.parent.iterdir() if _is_rotated_log_file(path.name, each.name))
            for old in found[: max(0, len(found) - self._files_max + 1)]:
                old.unlink()
                self.write_info(f'Purged log file "{old}"')
        self._size_max = limit

    def reopen(self) -> bool:
        """Reopen the log file after an external log rotation. Return False if the log goes to stderr."""
        if not self._path:
            return False
        former, self._out = self._out, self._open_output()
        with suppress(OSError):
            former.close()
        return True

    def close(self) -> None:
        """Close the log file."""
        if self._path:
            with suppress(OSError):
                self._out.close()

    def _open_output(self) -> TextIO:
        if self._path:
            # With ``-V`` the log contains message payloads, so it must not be world-readable, whatever the umask.
            descriptor = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, _MODE)
            return os.fdopen(descriptor, "a", buffering=1, encoding="utf-8", errors="backslashreplace")
        return sys.stderr

    def _format_timestamp(self) -> str:
        seconds, rest = divmod(time.time_ns() // 1_000, _MICROSECONDS)
        parts = time.gmtime(seconds) if self._utc else time.localtime(seconds)
        return f"{time.strftime('%Y/%m/%d %H:%M:%S', parts)}.{rest:06d}"


def _is_rotated_log_file(name: str, other: str) -> bool:
    """Return whether ``other`` is the name of a rotated backup of the log file ``name``."""
    return other.startswith(name) and _BACKUP.fullmatch(other[len(name) :]) is not None
