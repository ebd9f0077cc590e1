"""Protects a server that the user has started: its streams get no message, and the suite's streams do not stay."""

import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import product
from typing import Final

from refjs.conform.connections.link import SocketLink, TargetError, cut_off_all_links
from refjs.conform.connections.paired_link import list_name_prefix_starts
from refjs.conform.language.vector import Message, Request
from refjs.conform.running.leftovers import MOST_PAGES, delete_leftover_streams, send_requests
from refjs.conform.running.run import probe_version_and_features, take_issued_tokens
from refjs.core.subject.grammar import patterns_overlap
from refjs.core.types.units import SECOND
from refjs.support.frames import encode_utf8_lossless

SUITE_SUBJECTS: Final = (
    *(start + end for start in ("%", "$JS.API.*.*.%", "$JS.API.*.*.*.%", "$JS.EVENT.*.*.*.%") for end in ("", ".>")),
    *("_INBOX.%.>", "$KV.%.>", "$O.%.>", "$JS.*.%", "$JS.*.%.>", "$JS.SNAPSHOT.*.%.>", "$JS.EVENT.ADVISORY.API"),
    *("$JS.API.INFO", "$JS.API.STREAM.NAMES", "$JS.API.STREAM.LIST", "$JS.API.FOO.BAR", "$JS.API.STREAM.CREATE.A.B"),
    *("$JS.API.STREAM", "$JS.API.STREAM.INFO", "$JS.API.STREAM.MSG.GET"),  # These requests lack a stream name.
    *("$JS.M.*", "$JS.S.*", "$JSC.R.*"),  # Mirrors and sources use these.
)
"""The subjects on which the tests cause messages. ``%`` stands for any token that contains a test's unique prefix."""
_STREAMS: Final = Message(json={"total": {"$type": "int"}, "streams": {"$as": "streams"}})
_IN_FLIGHT_SECONDS: Final = 0.3
"""The time for the server to finish the requests of connections that were cut off."""


def refuse_capturing_streams(url: str) -> None:
    """Raise ``TargetError`` if a stream of the server would store messages of the tests.

    A server that cannot be reached or does not list its streams passes, because the tests report that.
    """
    captured = None
    with suppress(TargetError):
        captured = next((each for each in _list_stream_subjects(url) if _captures_tests(each[1])), None)
    if captured is not None:
        raise TargetError(
            f"The stream {captured[0]} on `{captured[1]}` would store messages of the tests: "
            "use another account or another server."
        )


def _captures_tests(subject: str) -> bool:
    return any(patterns_overlap(encode_utf8_lossless(subject), each.encode()) for each in SUITE_SUBJECTS)


def _list_stream_subjects(url: str) -> Iterator[tuple[str, str]]:
    """Yield each subject of each stream, after the stream's name."""
    connect, offset = partial(SocketLink, url), 0
    for _ in range(MOST_PAGES if "jetstream" in probe_version_and_features(connect).features else 0):
        request = Request(subject="$JS.API.STREAM.LIST", json={"offset": offset}, expect=_STREAMS)
        page = send_requests(connect, [request], 2 * SECOND).scope.get("streams")
        if not isinstance(page, list) or not page:
            return
        offset += len(page)
        for config in (each.get("config") for each in page if isinstance(each, dict)):
            if isinstance(config, dict) and isinstance(subjects := config.get("subjects"), list):
                yield from ((str(config.get("name")), str(subject)) for subject in subjects)


def delete_own_streams(urls: Sequence[str]) -> None:
    """Stop all tests of this process, and delete the streams that its vectors and traces have left on the servers."""
    if urls and cut_off_all_links():
        time.sleep(_IN_FLIGHT_SECONDS)
    for tokens, url in product(filter(None, (take_issued_tokens(), list_name_prefix_starts())), urls):
        with suppress(TargetError):  # The tests have reported a server that is gone.
            delete_leftover_streams(partial(SocketLink, url), tokens)
