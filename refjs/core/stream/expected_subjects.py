"""The last sequence of the subject that a publish expects (STR-EXP). A wildcard can take a long search."""

from collections.abc import Callable
from typing import Final, final

from refjs.core.stream.entries import Publish
from refjs.core.stream.publish_headers import parse_publish_conditions
from refjs.core.stream.search import find_last_message, last_matching_message
from refjs.core.stream.store import MessageStore
from refjs.core.subject.grammar import has_wildcards
from refjs.core.types.steps import Steps
from refjs.core.types.units import Seq, Subject

_EXPECTS_ON_SUBJECT: Final = b"Nats-Expected-Last-Subject-Sequence"


def find_expected_wildcard(entry: Publish) -> Subject:
    """Return the subject whose last sequence ``entry`` expects if it has wildcards, and otherwise empty bytes."""
    if not entry.header_size or entry.body.find(_EXPECTS_ON_SUBJECT, 0, entry.header_size) < 0:
        return b""
    wanted = parse_publish_conditions(entry.body[: entry.header_size])
    pattern = b"" if wanted is None else wanted.expected_subject or entry.subject
    return pattern if has_wildcards(pattern) else b""


@final
class ExpectedSubjects:
    """Answers the checks of one stream, from an earlier search in steps if there was one."""

    def __init__(self, store: MessageStore) -> None:
        self._store = store
        self._searched: dict[Subject, Seq] = {}

    def find_last_seq(self, pattern: Subject) -> Seq:
        """Return the sequence of the last message on ``pattern``, or 0."""
        chain = self._store.subjects.get(pattern)
        if chain is not None:
            return chain.newest_seq
        if pattern in self._searched:
            return self._searched[pattern]
        message = last_matching_message(self._store, pattern)
        return 0 if message is None else message.seq

    def search_and_check[T](self, messages: list[Publish], check: Callable[[], T]) -> Steps[T]:
        """Search in steps for the wildcards that ``messages`` expect, and then return the result of ``check``."""
        searched: dict[Subject, Seq] = {}
        for message in messages:
            if (pattern := find_expected_wildcard(message)) and pattern not in searched:
                last = yield from find_last_message(self._store, pattern)
                searched[pattern] = 0 if last is None else last.seq
        self._searched = searched
        try:
            return check()
        finally:
            self._searched = {}


def has_long_publish(messages: list[Publish]) -> bool:
    """Return whether one of the messages may be a rollup, or expects the last sequence of a wildcard."""
    for each in messages:
        size = each.header_size
        if size and (each.body.find(b"Nats-Rollup", 0, size) >= 0 or find_expected_wildcard(each)):
            return True
    return False
