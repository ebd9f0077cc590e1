"""The Python clients of the control API. Each has one method for each operation in the table."""

from __future__ import annotations

import asyncio
import base64
import inspect
import os
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, Self, final

from refjs.control.fields import ControlError, Json
from refjs.control.operations import OPERATIONS, ROOT, TOKEN_VARIABLE, Operation
from refjs.control.remote import Remote
from refjs.support.input_files import FileTooLargeError, read_input_file


class Transport(Protocol):
    """A way to reach the test servers of one process."""

    def send(self, name: str, request: Json) -> Future[Json]:
        """Start a control request, and return the future of its reply."""


def _to_json(value: object) -> object:
    if isinstance(value, timedelta):
        return f"{value // timedelta(microseconds=1)}us"
    if isinstance(value, datetime):
        return value.astimezone().isoformat()
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value


def _raise_on_error(reply: Json) -> Json:
    if "error" in reply:
        raise ControlError(reply["error"]["description"], reply["error"]["code"])
    return reply


def _is_in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


def read_snapshot_file(path: str | os.PathLike[str]) -> bytes:
    """Return the content of a snapshot file. Raise ``ControlError`` if the file cannot be read."""
    limit = 384 << 20  # In base64, this fills the largest HTTP request that the server accepts.
    try:
        return read_input_file(path, limit)
    except FileTooLargeError:
        too_large = f"is larger than {limit >> 20} MiB, which is the limit for a snapshot file"
        raise ControlError(f"{os.fspath(path)} {too_large}") from None
    except OSError as error:
        raise ControlError(f"cannot read {os.fspath(path)}: {error.strerror}") from None


def write_snapshot_file(path: str | os.PathLike[str], reply: Json) -> Json:
    """Write the snapshot in a reply to ``save``, and return the rest of the reply."""
    try:
        Path(path).write_bytes(base64.b64decode(reply.pop("data")))
    except OSError as error:
        raise ControlError(f"cannot write {os.fspath(path)}: {error.strerror}") from None
    return reply


class _Client:
    """The addresses of one test server, and the means to send it requests."""

    def __init__(self, transport: Transport, status: Json) -> None:
        self._transport = transport
        self._status = _raise_on_error(status)
        self.id: str = status["server"]
        self.url: str = status["url"]
        """The URL for NATS clients. ``urls`` has the URL of each server in a cluster."""
        self.urls: list[str] = status["urls"]
        self.http_url: str = status["http_url"]

    def __repr__(self) -> str:
        return f"<test server {self.id} at {self.url}>"

    def _send_request(self, name: str, fields: Json) -> Future[Json]:
        return self._transport.send(name, {"server": self.id} | {key: _to_json(each) for key, each in fields.items()})


@final
class Control(_Client):
    """A blocking client for one test server. In a coroutine, use ``aio``, so that NATS clients can react meanwhile.

    Each operation is a method that takes the request's fields and returns the reply as a dictionary. A duration is a
    string such as ``"30s"`` or a ``timedelta``. A failed request raises ``ControlError``. As a context manager, a
    client from ``create`` deletes its test server on exit.
    """

    if TYPE_CHECKING:

        def __getattr__(self, name: str) -> Callable[..., Json]: ...

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exc: object) -> None:
        if self.id != ROOT:
            self.call("delete")

    @property
    def aio(self) -> AsyncControl:
        """An awaitable client for the same test server."""
        return AsyncControl(self._transport, self._status)

    def call(self, operation: str, /, **fields: object) -> Json:
        """Perform an operation and return its reply."""
        if operation in ("advance", "next") and _is_in_event_loop():
            how = f"use the fixture refjs_async, or write await server.aio.{operation}(...)"
            raise ControlError(f"a blocking {operation} would stop the event loop that the NATS clients need; {how}")
        return _raise_on_error(self._send_request(operation, fields).result())

    def create(self, **fields: object) -> Control:
        """Start a new test server or cluster, and return its client."""
        return Control(self._transport, self.call("create", **fields))

    def now(self) -> datetime:
        """Return the time on the test server's clock."""
        return datetime.fromisoformat(self.call("status")["now"])

    def save(self, name: str, path: str | os.PathLike[str]) -> Json:
        """Write the snapshot ``name`` to a file."""
        return write_snapshot_file(path, self.call("save", name=name))

    def load(self, name: str, path: str | os.PathLike[str]) -> Json:
        """Read a file as the snapshot ``name``."""
        return self.call("load", name=name, data=read_snapshot_file(path))


@final
class AsyncControl(_Client):
    """An asyncio client for one test server. It has the methods of ``Control``, but each must be awaited."""

    if TYPE_CHECKING:

        def __getattr__(self, name: str) -> Callable[..., Awaitable[Json]]: ...

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_exc: object) -> None:
        if self.id != ROOT:
            await self.call("delete")

    async def call(self, operation: str, /, **fields: object) -> Json:
        """Perform an operation and return its reply."""
        return _raise_on_error(await asyncio.wrap_future(self._send_request(operation, fields)))

    async def create(self, **fields: object) -> AsyncControl:
        """Start a new test server or cluster, and return its client."""
        return AsyncControl(self._transport, await self.call("create", **fields))

    async def now(self) -> datetime:
        """Return the time on the test server's clock."""
        return datetime.fromisoformat((await self.call("status"))["now"])

    async def save(self, name: str, path: str | os.PathLike[str]) -> Json:
        """Write the snapshot ``name`` to a file."""
        return write_snapshot_file(path, await self.call("save", name=name))

    async def load(self, name: str, path: str | os.PathLike[str]) -> Json:
        """Read a file as the snapshot ``name``."""
        return await self.call("load", name=name, data=read_snapshot_file(path))


def connect(url: str, token: str | None = None) -> Control:
    """Return a client for the ``refjs serve --testing`` at a ``nats://`` or ``http://`` URL.

    ``token`` defaults to the environment variable ``REFJS_TESTING_TOKEN``.
    """
    remote = Remote(url, os.environ.get(TOKEN_VARIABLE, "") if token is None else token)
    status = _raise_on_error(remote.send_control_request("status", {}))
    # The HTTP port stays open while a fault keeps the server down.
    return Control(remote.http_endpoint_from_status(status), status)


def _make_operation_method(operation: Operation) -> Callable[..., Any]:
    """Return the method for an operation. The method is awaitable if its class's ``call`` is."""
    parameter = inspect.Parameter
    parameters = [parameter("self", parameter.POSITIONAL_ONLY)] + [
        parameter(
            each.name,
            parameter.POSITIONAL_OR_KEYWORD if each.positional else parameter.KEYWORD_ONLY,
            default=parameter.empty if each.required else each.default,
        )
        for each in sorted(operation.fields, key=lambda each: not each.positional)
    ]
    signature = inspect.Signature(parameters)

    def method(self: Control | AsyncControl, /, *values: object, **fields: object) -> object:
        bound = signature.bind(self, *values, **fields).arguments
        del bound["self"]
        return self.call(operation.name, **bound)

    lines = [f"``{each.name}``: {each.help}" for each in operation.fields]
    method.__name__ = method.__qualname__ = operation.name
    method.__doc__ = "\n".join([f"{operation.summary.capitalize()}.", "", *lines]).strip()
    method.__signature__ = signature  # type: ignore[attr-defined] # read by ``help`` and by editors
    return method


for _operation in OPERATIONS.values():
    for _client in (Control, AsyncControl):
        if _operation.name not in vars(_client):
            setattr(_client, _operation.name, _make_operation_method(_operation))
