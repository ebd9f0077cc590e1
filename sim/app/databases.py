"""Gives every run the same SQLite files, and makes SQLite wait for its locks in simulated time."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, final
from urllib.parse import unquote, urlsplit
from weakref import WeakKeyDictionary

from sim.app.scheduler import Scheduler
from sim.app.services import PROCESS, Process

_REAL: Final = (sqlite3.connect,)
_POSITIONAL: Final = ("timeout", "detect_types", "isolation_level", "check_same_thread", "factory")
_RETRY_SECONDS: Final = 0.01


def _retry_while_busy(method: Callable[..., Any]) -> Any:
    """Wrap a method that may need a lock. SQLite's own wait would keep the thread that has the lock from running."""

    def call(self: Any, /, *args: Any) -> Any:
        left = getattr(self, "connection", self).busy_seconds
        while True:
            try:
                return method(self, *args)
            except sqlite3.OperationalError as error:
                scheduler = Scheduler.of_caller()
                if scheduler is None or left <= 0 or getattr(error, "sqlite_errorcode", 0) != sqlite3.SQLITE_BUSY:
                    raise
            left -= _RETRY_SECONDS
            scheduler.sleep(_RETRY_SECONDS)

    return call


@final
class _Cursor(sqlite3.Cursor):
    execute = _retry_while_busy(sqlite3.Cursor.execute)
    _execute_rows = _retry_while_busy(sqlite3.Cursor.executemany)

    def executemany(self, sql: str, rows: Any, /) -> Any:
        return self._execute_rows(sql, list(rows))  # A retry needs all rows again.


@final
class _Connection(sqlite3.Connection):
    busy_seconds = 0.0
    commit = _retry_while_busy(sqlite3.Connection.commit)

    def cursor(self, factory: Any = _Cursor) -> Any:
        return super().cursor(factory)

    def execute(self, *args: Any) -> Any:
        return self.cursor().execute(*args)

    def executemany(self, *args: Any) -> Any:
        return self.cursor().executemany(*args)


@final
class Databases:
    """The SQLite connections of one run. The run gets a copy of an existing file, and a new file is deleted later."""

    def __init__(self, scheduler: Scheduler, cleanup: ExitStack) -> None:
        self._scheduler = scheduler
        self._cleanup = cleanup
        self._files: dict[Path, Path] = {}
        self._connections = WeakKeyDictionary[_Connection, Process | None]()

    def connect(self, database: Any, *args: Any, **options: Any) -> sqlite3.Connection:
        """Open a connection, as ``sqlite3.connect`` does."""
        options |= dict(zip(_POSITIONAL, args, strict=False))
        name = os.fsdecode(database)
        url = urlsplit(name) if name.startswith("file:") else None
        path = name if url is None else unquote(url.path)
        if path not in ("", ":memory:") and "mode=memory" not in name:
            with self._scheduler.outside():
                file = self._prepare_disposable_db_file(Path(path).resolve())
            name = str(file) if url is None else f"{file.as_uri()}?{url.query}"
        own: dict[str, Any] = {"factory": _Connection, "timeout": 0, "check_same_thread": False}
        connection: sqlite3.Connection = _REAL[0](name, **(options if "factory" in options else options | own))
        if isinstance(connection, _Connection):
            worker, connection.busy_seconds = self._scheduler.worker, options.get("timeout", 5)
            self._connections[connection] = PROCESS.get() or (None if worker is None else worker.process)
        return connection

    def roll_back(self, process: Process) -> None:
        """End the open transactions of a service that has crashed."""
        for connection, owner in list(self._connections.items()):
            if owner is process:
                with suppress(sqlite3.Error):
                    connection.rollback()

    def _prepare_disposable_db_file(self, path: Path) -> Path:
        if not path.exists():
            self._files[path] = path
            for suffix in ("", "-journal", "-wal", "-shm"):
                self._cleanup.callback(Path(f"{path}{suffix}").unlink, missing_ok=True)
            self._cleanup.callback(self._close_connections)
        elif path not in self._files:
            copy = Path(self._cleanup.enter_context(TemporaryDirectory(prefix="refjs-sqlite-"))) / path.name
            self._cleanup.callback(self._close_connections)
            with closing(_REAL[0](path)) as source, closing(_REAL[0](copy)) as target:
                source.backup(target)
            self._files[path] = copy
        return self._files[path]

    def _close_connections(self) -> None:
        for connection in list(self._connections):
            connection.close()
