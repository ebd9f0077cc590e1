"""Finds the streams that the vectors of a run have left on a server, and tries once more to delete them."""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Final

from refjs.conform.connections.link import Link, TargetError
from refjs.conform.language.vector import Connect, Message, Request, Vector
from refjs.conform.running.interpreter import TIMEOUT, VectorRun
from refjs.core.types.units import Nanos

_API: Final = "$JS.API.STREAM."
MOST_PAGES: Final = 100
_NAMES: Final = Message(json={"total": {"$type": "int"}, "streams": {"$as": "names"}})


def delete_leftover_streams(connect: Callable[[], Link], tokens: Collection[str]) -> list[str] | None:
    """Delete the streams whose names contain one of ``tokens``, and return the names of those that remain.

    All tokens have the same length. Returns None if the server does not list its streams.
    """
    names = _list_leftover_streams(connect, tokens)
    if names:
        send_requests(connect, [Request(subject=f"{_API}DELETE.{name}") for name in names])
        return _list_leftover_streams(connect, tokens)
    return names


def _list_leftover_streams(connect: Callable[[], Link], tokens: Collection[str]) -> list[str] | None:
    names: dict[str, None] = {}
    for _ in range(MOST_PAGES):
        asked = send_requests(connect, [Request(subject=f"{_API}NAMES", json={"offset": len(names)}, expect=_NAMES)])
        if asked.failures:
            return None
        page, known = asked.scope.get("names"), len(names)
        names |= dict.fromkeys(map(str, page if isinstance(page, list) else ()))
        if len(names) == known:
            break
    size = len(next(iter(tokens), ""))
    ours = (name for name in names if any(name[at : at + size] in tokens for at in range(len(name))))
    return [name for name in ours if name.isprintable() and not {*name} & {*" {}"}]


def send_requests(connect: Callable[[], Link], requests: Sequence[Request], timeout: Nanos = TIMEOUT) -> VectorRun:
    """Send the requests on a new connection, and return the run with its failures and variables."""
    link = connect()
    asking = VectorRun(link, {"u": f"sweep{link.now()}"}, timeout)
    try:
        asking.run(Vector(id="", title="", requirements=[], steps=[Connect(), *requests]))
    finally:
        with suppress(TargetError):
            link.close_all()
    return asking
