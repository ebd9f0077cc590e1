"""The Python API that runs selected test vectors against a server and returns the verdicts."""

import secrets
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from refjs.conform import corpus
from refjs.conform.connections.inprocess import in_process
from refjs.conform.connections.link import Link, SocketLink, TargetError, parse_url
from refjs.conform.connections.redaction import redact_url, redacted_target_name
from refjs.conform.language.limits import MAX_JOBS
from refjs.conform.language.vector import VectorError
from refjs.conform.levels import Level
from refjs.conform.owned.server_pool import ServerPool
from refjs.conform.running.run import LinkFactory, Outcome, Report, run, with_deviations_as_failures
from refjs.conform.running.shared_server import delete_own_streams, refuse_capturing_streams
from refjs.conform.running.survey import Survey, run_basic_vectors
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.release_behaviour import profile as profile_of_release
from refjs.support.release_names import find_measured_release

IN_PROCESS: Final = "in-process"
"""The special URL that selects an in-process refjs broker, which uses no sockets and runs in virtual time."""


def run_vectors(  # noqa: PLR0913 (many independent options)
    url: str | None = None,
    *,
    vectors: Iterable[str] = (),
    requirements: Iterable[str] = (),
    files: Iterable[Path] | None = None,
    baseline: Mapping[str, str] | None = None,
    jobs: int = 8,
    start: str | None = None,
    release: str | None = None,
    strict: bool = False,
) -> Report:
    """Run test vectors against the server at ``url`` and return the verdicts.

    The special URL ``in-process`` runs the vectors against a refjs broker in the current process. The ``vectors``
    argument selects vectors by ID or path and accepts wildcards. The ``requirements`` argument selects vectors by the
    IDs of the rules that they check. If ``files`` is given, those vector files run instead of the built-in vectors.
    ``baseline`` maps the ID of each vector that is allowed to fail to the reason why the failure is accepted. ``jobs``
    is the number of vectors that run concurrently.

    ``release`` is the nats-server release or release line, such as ``2.12``, whose intended behaviour is expected. By
    default, the server is checked against the release that it reports, or against the newest release if the reported
    version is unknown.

    ``start`` is a command that starts the server, in the format that ``OwnedServer`` accepts. If ``start`` is given,
    the vectors that restart, kill or reconfigure a server also run. ``url`` is optional if the start command contains
    ``{port}``.

    A vector that differs from nats-server only in ways that no official client acts on, such as the wording of an
    error, gets the verdict ``deviates``. With ``strict``, it gets the verdict ``failed``.

    Raises ``TargetError`` if the server is unreachable, or has a stream that would store the messages of the tests.
    Raises ``VectorError`` if a vector file is invalid, no vector is selected, or the release is unknown.
    """
    if url is None and start is None:
        raise TargetError("Pass the server's URL, or a command that starts it.")
    if not 1 <= jobs <= MAX_JOBS:
        raise VectorError(f"jobs must be from 1 to {MAX_JOBS:,}.")
    globs, rules = list(vectors), list(requirements)
    entries = corpus.choose(corpus.load_vectors(files), globs, rules)
    if not entries:
        raise VectorError(f"No vector matches {' '.join([*globs, *rules])}.")
    shared = list_shared_servers([url], start)
    for each in shared:
        refuse_capturing_streams(each)
    try:
        report = check_server(url, entries, jobs=jobs, baseline=baseline, start=start, release=release)
    except KeyboardInterrupt:
        delete_own_streams(shared)
        raise
    return with_deviations_as_failures(report, baseline) if strict else report


def list_shared_servers(urls: Iterable[str | None], start: str | None) -> list[str]:
    """Return the URLs of the servers that the user runs, as opposed to those that the suite starts or embeds."""
    return [] if start else [url for url in urls if url and url.partition(":")[0] != IN_PROCESS]


def check_server(  # noqa: PLR0913 (many independent options)
    url: str | None,
    entries: list[corpus.Entry],
    *,
    jobs: int,
    baseline: Mapping[str, str] | None = None,
    name: str | None = None,
    start: str | None = None,
    release: str | None = None,
    more: Iterable[corpus.Entry] = (),
    on_done: Callable[[Outcome], None] = lambda _: None,
) -> Report:
    """Run the vectors in ``entries`` against the server at ``url``.

    If ``name`` is given, the report shows that name instead of the server's URL. ``start`` is a command that starts the
    server. ``release`` is the nats-server release or release line whose behaviour is expected. ``more`` yields
    additional vectors, which can be generated while the vectors in ``entries`` are running. ``on_done`` gets the
    outcome of each vector, and may be called from any thread.
    """
    salt = secrets.token_hex(8)
    judge_by = None if release is None else _parse_release(release)
    with open_target_server(url, start) as (connect, pool):
        return run(
            name or redacted_target_name(url, start),
            connect,
            entries,
            salt=salt,
            jobs=jobs,
            baseline=baseline,
            pool=pool,
            release=judge_by,
            more=more,
            on_done=on_done,
        )


def detect_server_levels(
    url: str | None,
    start: str | None,
    release: str | None,
    wanted: Collection[Level] = (),
    baseline: Mapping[str, str] | None = None,
) -> Survey:
    """Find out which levels the server has. ``wanted`` holds the levels that it must have."""
    judge_by = None if release is None else _parse_release(release)
    with open_target_server(url, start) as (connect, pool):
        return run_basic_vectors(connect, pool=pool, release=judge_by, wanted=wanted, baseline=baseline)


@contextmanager
def open_target_server(url: str | None, start: str | None) -> Iterator[tuple[LinkFactory, ServerPool | None]]:
    """Start the server if there is a start command. Yield a function that links to the server, and the server pool."""
    if start is None:
        assert url is not None, "a target has a URL or a start command"
        yield link_factory(url), None
        return
    with ServerPool(start, url) as pool:
        yield link_factory(pool.url), pool


def _parse_release(text: str) -> str:
    try:
        return find_measured_release(text)
    except ValueError as error:
        raise VectorError(f"{error}.") from error


def link_factory(url: str) -> LinkFactory:
    """Return a function that creates a ``Link`` to ``url``. Raise ``TargetError`` if the URL is invalid.

    The URL ``in-process`` gives each vector a new refjs broker that runs in virtual time. With the URL
    ``in-process:2.12.0``, each new broker behaves like nats-server 2.12.0.
    """
    kind, _, release = url.partition(":")
    if kind == IN_PROCESS and "@" not in url:
        try:
            profile = profile_of_release(find_measured_release(release or DEFAULT.release))
        except ValueError as error:
            raise TargetError(f"{redact_url(url)}: {error}.") from error
        return in_process(profile.release)
    parse_url(url)

    def connect() -> Link:
        return SocketLink(url)

    return connect
