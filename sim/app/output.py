"""Collects what an application prints and logs."""

import io
import logging
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from functools import wraps
from inspect import iscoroutinefunction, signature
from typing import Any, ClassVar, Final, TextIO, final
from unittest.mock import patch

from sim.app.scheduler import Scheduler

_LINE_MAX: Final = 4096


@final
class _Lines(io.RawIOBase):
    """Stands for standard output or standard error. A log handler from an earlier run may still write to it."""

    record: ClassVar[list[Callable[[str], None]]] = []
    name = "<application>"

    def __init__(self, real: TextIO) -> None:
        self._real = real
        self._rest = b""

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._real.fileno()

    def write(self, data: Any) -> int:  # noqa: ANN401 - any buffer
        if Scheduler.of_caller() is None:
            self._real.write(bytes(data).decode(errors="replace"))
            return len(data)
        *lines, rest = (self._rest + data).split(b"\n")
        self._rest = rest[:_LINE_MAX]
        for line in filter(None, lines):
            self.record[-1](line.decode(errors="replace"))
        return len(data)


def _list_loggers() -> list[logging.Logger]:
    named = logging.root.manager.loggerDict.values()
    return [logging.root, *(each for each in named if isinstance(each, logging.Logger))]


@contextmanager
def capture_output(on_line: Callable[[str], None], on_error: Callable[[BaseException], None]) -> Iterator[None]:
    """Send the application's log records and printed lines to ``on_line`` instead of the terminal."""

    class Records(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            if Scheduler.of_caller() is not None:
                error = record.exc_info[1] if record.exc_info else None
                try:
                    message = record.getMessage()
                except TypeError, ValueError, KeyError:  # Logging never raises for a wrong format.
                    message = str(record.msg)
                on_line(message.partition("\n")[0] + (f" ({error!r})" if error else ""))

    def create_record(*args: Any, **options: Any) -> logging.LogRecord:  # noqa: ANN401
        # nats-py and frameworks only log the exceptions of handlers, and not always through the root logger.
        record = factory(*args, **options)
        if record.exc_info and record.exc_info[1] is not None and Scheduler.of_caller() is not None:
            on_error(record.exc_info[1])
        return record

    root, factory = logging.getLogger(), logging.getLogRecordFactory()
    handlers, level = {logger: list(logger.handlers) for logger in _list_loggers()}, root.level
    root.handlers = [Records()]
    root.setLevel(logging.INFO)
    logging.setLogRecordFactory(create_record)
    _Lines.record.append(on_line)
    out, err = (
        io.TextIOWrapper(_Lines(each), "utf-8", "backslashreplace", write_through=True)
        for each in (sys.stdout, sys.stderr)
    )
    try:
        with redirect_stdout(out), redirect_stderr(err):
            yield
    finally:
        _Lines.record.pop()
        logging.setLogRecordFactory(factory)
        for logger in _list_loggers():  # FastStream, for example, adds a handler in every run.
            kept: list[logging.Handler] = [each for each in logger.handlers if isinstance(each, logging.NullHandler)]
            logger.handlers = handlers.get(logger, kept)
        root.setLevel(level)


@contextmanager
def capture_handler_errors(on_error: Callable[[BaseException], None]) -> Iterator[None]:
    """Pass a handler's exception to ``on_error`` even if nats-py gives it to the application's own ``error_cb``."""
    try:
        from nats.aio.client import Client  # noqa: PLC0415 - an application may use another library
    except ImportError:
        yield
        return
    connect = Client.connect

    @wraps(connect)
    def connect_and_watch(*args: Any, **options: Any) -> Any:  # noqa: ANN401
        bound = signature(connect).bind(*args, **options)
        callback = bound.arguments.get("error_cb")

        async def report(error: Exception) -> None:
            on_error(error)
            assert callback is not None, "only a callback is replaced"
            await callback(error)

        if iscoroutinefunction(callback):
            bound.arguments["error_cb"] = report
        return connect(*bound.args, **bound.kwargs)

    with patch.object(Client, "connect", connect_and_watch):
        yield
