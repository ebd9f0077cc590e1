"""Gives every run the same SQLite files, and makes SQLite wait for its locks in simulated time."""

import os
import re
import sqlite3
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from contextvars import ContextVar
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, ClassVar, Final, final
from urllib.parse import unquote, urlsplit
from weakref import WeakKeyDictionary

from sim.app.scheduler import Scheduler
from sim.app.services import PROCESS, Process

_REAL: Final = (sqlite3.connect,)
_REAL_CLASS: Final = sqlite3.Connection
_POSITIONAL: Final = ("timeout", "detect_types", "isolation_level", "check_same_thread", "factory")
_RETRY_SECONDS: Final = 0.01
_COPY_FUNCTION: Final = "refjs_copy_of"
_TOKEN: Final = re.compile(r"""'[^']*'|"[^"]*"|`[^`]*`|\[[^]]*]|--.*|(?s:/\*.*?\*/)|[:@$]?\w+|\s+|.""")
_IS_REDIRECTED: Final = ContextVar("is_redirected", default=False)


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


def _redirect_attachments(sql: str) -> str:
    """Return ``sql`` with the file name of each ``ATTACH`` passed through the function that returns its copy."""
    if "attach" not in str(sql).lower():
        return sql
    parts, previous, depth = list[str](), ";", None
    for token in _TOKEN.findall(sql):
        word, written = token.upper(), token
        if token.isspace() or token.startswith(("--", "/*")):
            parts.append(token)
            continue
        if previous == "ATTACH" and depth == 0 and word == "DATABASE":
            written = ""
        elif previous == ";" and word == "ATTACH":
            written, depth = f"{token} {_COPY_FUNCTION}(", 0
        elif depth == 0 and word == "AS":
            written, depth = f") {token}", None
        elif depth is not None:
            depth += (word == "(") - (word == ")")
        parts.append(written)
        previous = word
    return "".join(parts)


def _redirect_statement(method: Callable[..., Any]) -> Any:
    def call(self: Any, sql: str, /, *args: Any) -> Any:
        is_simulated = self.connection.databases is not None
        with _IS_REDIRECTED.set(True):
            return method(self, _redirect_attachments(sql) if is_simulated else sql, *args)

    return call


def _refuse_real_attachment(action: int, file: str | None, *_: str | None) -> int:
    """Refuse an ``ATTACH`` from an application's own cursor class, which would open the real file."""
    is_real = action == sqlite3.SQLITE_ATTACH and file not in ("", ":memory:") and not _IS_REDIRECTED.get()
    return sqlite3.SQLITE_DENY if is_real else sqlite3.SQLITE_OK


@final
class _Cursor(sqlite3.Cursor):
    execute = _retry_while_busy(_redirect_statement(sqlite3.Cursor.execute))
    executescript = _redirect_statement(sqlite3.Cursor.executescript)
    _execute_rows = _retry_while_busy(sqlite3.Cursor.executemany)

    def executemany(self, sql: str, rows: Any, /) -> Any:
        return self._execute_rows(sql, list(rows))  # A retry needs all rows again.


class _ConnectionBase(sqlite3.Connection):
    """Opens the copy of a file. It has no attributes of its own, so it can replace the base of an existing class."""

    __slots__ = ()
    running: ClassVar[list[Databases]] = []
    databases: Databases | None = None
    busy_seconds = 0.0
    commit = _retry_while_busy(sqlite3.Connection.commit)

    def __init__(self, database: Any, *args: Any, **options: Any) -> None:
        if not self.running or Scheduler.of_caller() is None:
            super().__init__(database, *args, **options)
            return
        options |= dict(zip(_POSITIONAL, args, strict=False))
        databases = self.running[-1]
        own: dict[str, Any] = {"timeout": 0, "check_same_thread": False}
        super().__init__(databases.find_copy(database), **options | own)
        vars(self).update(databases=databases, busy_seconds=options.get("timeout", 5))
        self.create_function(_COPY_FUNCTION, 1, databases.find_copy)
        self.set_authorizer(_refuse_real_attachment)
        databases.add_connection(self)

    def cursor(self, factory: Any = _Cursor) -> Any:
        return super().cursor(factory)

    def execute(self, *args: Any) -> Any:
        return self.cursor().execute(*args)

    def executemany(self, *args: Any) -> Any:
        return self.cursor().executemany(*args)

    def executescript(self, *args: Any) -> Any:
        return self.cursor().executescript(*args)


class SimulatedConnection(_ConnectionBase):
    """Stands for ``sqlite3.Connection`` during a run."""


@final
class Databases:
    """The SQLite connections of one run. The run gets a copy of an existing file, and a new file is deleted later."""

    def __init__(self, scheduler: Scheduler, cleanup: ExitStack) -> None:
        self._scheduler = scheduler
        self._cleanup = cleanup
        self._files: dict[Path, Path] = {}
        self._connections = WeakKeyDictionary[_ConnectionBase, Process | None]()

    def redirect_connections(self, stack: ExitStack) -> None:
        """Make this run's connections open copies, also those of classes that were defined before the run."""
        _ConnectionBase.running.append(self)
        stack.callback(_ConnectionBase.running.pop)
        for subclass in _REAL_CLASS.__subclasses__():
            if subclass is not _ConnectionBase and len(subclass.__bases__) == 1:
                stack.callback(setattr, subclass, "__bases__", subclass.__bases__)
                subclass.__bases__ = (_ConnectionBase,)

    def connect(self, database: Any, *args: Any, **options: Any) -> sqlite3.Connection:
        """Open a connection, as ``sqlite3.connect`` does."""
        options |= dict(zip(_POSITIONAL, args, strict=False))
        factory = options.pop("factory", SimulatedConnection)
        if not (isinstance(factory, type) and issubclass(factory, _ConnectionBase)):
            database = self.find_copy(database)
        connection: sqlite3.Connection = factory(database, **options)
        return connection

    def find_copy(self, database: Any) -> str:
        """Return the name that this run opens instead of a file name or a URI."""
        name = os.fsdecode(database)
        url = urlsplit(name) if name.startswith("file:") else None
        path = name if url is None else unquote(url.path)
        if path in ("", ":memory:") or "mode=memory" in name:
            return name
        with self._scheduler.outside():
            file = self._prepare_disposable_db_file(Path(path).resolve())
        return str(file) if url is None else f"{file.as_uri()}?{url.query}"

    def add_connection(self, connection: _ConnectionBase) -> None:
        """Note the service that has opened a connection."""
        worker = self._scheduler.worker
        self._connections[connection] = PROCESS.get() or (None if worker is None else worker.process)

    def roll_back(self, process: Process) -> None:
        """End the open transactions of a service that has crashed."""
        for connection, owner in list(self._connections.items()):
            if owner is process:
                with suppress(sqlite3.Error):
                    connection.rollback()

    def _prepare_disposable_db_file(self, path: Path) -> Path:
        if path in self._files.values():
            return path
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
