"""Judging a server from a program: a URL and a choice of vectors in, verdicts out."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Mapping
from contextlib import nullcontext
from pathlib import Path
from typing import Final

from refjs.conform import corpus
from refjs.conform.inprocess import in_process
from refjs.conform.limits import MAX_JOBS
from refjs.conform.link import Link, SocketLink, TargetError, parse_url
from refjs.conform.owned.server_pool import ServerPool
from refjs.conform.redaction import public_target, public_url
from refjs.conform.releases import named
from refjs.conform.run import LinkFactory, Report, run
from refjs.conform.vector import VectorError
from refjs.types.profile import DEFAULT
from refjs.types.profile import profile as profile_of_release

IN_PROCESS: Final = "in-process"
"""The URL of refjs itself, without sockets and without waiting."""


def run_vectors(  # noqa: PLR0913 (what a run depends on)
    url: str | None = None,
    *,
    vectors: Iterable[str] = (),
    requirements: Iterable[str] = (),
    files: Iterable[Path] | None = None,
    baseline: Mapping[str, str] | None = None,
    jobs: int = 8,
    start: str | None = None,
    release: str | None = None,
) -> Report:
    """Run vectors against the server at ``url`` (``in-process``: refjs itself) and return the verdicts.

    ``vectors`` chooses by id or path, with wildcards, and ``requirements`` by rule; ``files`` takes the place of the
    vectors that come with refjs; ``baseline`` maps ids that may fail to the reason; ``jobs`` run at a time.

    ``release`` is the release of nats-server, or the line, such as ``2.12``, by whose intentions the server is judged;
    without it that is the one which the server says it is, and the newest one where it is no nats-server.

    ``start`` is a command that starts the server, as ``OwnedServer`` takes it: then vectors that restart, kill or
    configure servers are judged, too, and a command with ``{port}`` needs no ``url``.  Raises ``TargetError`` where no
    server answers, ``VectorError`` where a file is no vector, nothing is chosen, or the release is unknown.
    """
    if url is None and start is None:
        raise TargetError("Pass the server's URL, or a command that starts it.")
    if not 1 <= jobs <= MAX_JOBS:
        raise VectorError(f"jobs must be from 1 to {MAX_JOBS:,}.")
    globs, rules = list(vectors), list(requirements)
    entries = corpus.choose(corpus.read(files), globs, rules)
    if not entries:
        raise VectorError(f"No vector matches {' '.join([*globs, *rules])}.")
    return check_server(url, entries, jobs=jobs, baseline=baseline, start=start, release=release)


def check_server(  # noqa: PLR0913 (what a run depends on)
    url: str | None,
    entries: list[corpus.Entry],
    *,
    jobs: int,
    baseline: Mapping[str, str] | None = None,
    name: str | None = None,
    start: str | None = None,
    release: str | None = None,
    more: Iterable[corpus.Entry] = (),
    on_done: Callable[[], None] = lambda: None,
) -> Report:
    """Run ``entries`` against the server at ``url``; ``name`` replaces the URL in the report.

    ``start`` is a command that starts the server, and ``release`` is the release or release line to check against.
    ``more`` may be generated while ``entries`` run.  ``on_done`` is called once for each vector, from any thread.
    """
    salt = secrets.token_hex(8)
    judge_by = None if release is None else _release(release)
    with nullcontext() if start is None else ServerPool(start, url) as pool:
        address = url if pool is None else pool.url
        assert address is not None, "a target has a URL or a start command"
        return run(
            name or public_target(url, start),
            link_factory(address),
            entries,
            salt=salt,
            jobs=jobs,
            baseline=baseline,
            pool=pool,
            release=judge_by,
            more=more,
            on_done=on_done,
        )


def _release(text: str) -> str:
    try:
        return named(text)
    except ValueError as error:
        raise VectorError(f"{error}.") from error


def link_factory(url: str) -> LinkFactory:
    """Return what opens links to ``url``; raise ``TargetError`` where it is no address.

    ``in-process`` is refjs itself, a fresh server for each vector, in virtual time; ``in-process:2.12.0`` behaves as
    that release.
    """
    kind, _, release = url.partition(":")
    if kind == IN_PROCESS and "@" not in url:
        try:
            profile = profile_of_release(release or DEFAULT.release)
        except ValueError as error:
            raise TargetError(f"{public_url(url)}: {error}.") from error
        return in_process(profile.release)
    parse_url(url)

    def connect() -> Link:
        return SocketLink(url)

    return connect
