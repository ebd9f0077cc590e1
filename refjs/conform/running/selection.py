"""Selects the generated tests that apply to a server, and removes from random traces the features that it lacks."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from refjs.conform.generator.draft import Option
from refjs.conform.language.vector import Pub, Send, Sub, Vector
from refjs.conform.language.vector import Request as VectorRequest
from refjs.conform.levels import Level, highest_level, levels_needed_by_trace, needs_global_subjects
from refjs.conform.traces.builder import Case
from refjs.conform.traces.stripping import strip_request
from refjs.conform.traces.trace import Request, Step, Subscribe, Trace
from refjs.core.subject.grammar import has_wildcards, matches
from refjs.support.frames import encode_utf8_lossless

_RAW_OPERATION: Final = re.compile(r"^(sub|h?pub)[ \t]+(\S+)", re.IGNORECASE | re.MULTILINE)
_NOT_GENERATED: Final = frozenset({Level.CORE, Level.HEADERS, Level.AUTHENTICATION, Level.CLUSTERING})
"""The levels to which no generated test belongs."""


class Selection(NamedTuple):
    """The levels that generated tests may use. By default, every test is selected."""

    unusable: frozenset[Level] = frozenset()
    """The levels that the server lacks, or whose basic operations are broken."""
    wanted: frozenset[Level] = frozenset()
    """The levels that the user asked for, or an empty set for all levels."""
    avoided: frozenset[str] = frozenset()
    """The kinds of subscription that do not work on the server, as keys of ``SUBSCRIPTIONS``."""

    @property
    def includes_jetstream(self) -> bool:
        """Whether a level of JetStream is selected."""
        return Level.STREAMS not in self.unusable and bool((self.wanted or set(Level)) - self.unusable - _NOT_GENERATED)

    @property
    def includes_clustering(self) -> bool:
        """Whether the server has JetStream and clustering, and the level of clustering is selected."""
        is_wanted = not self.wanted or Level.CLUSTERING in self.wanted
        return is_wanted and self.unusable.isdisjoint({Level.STREAMS, Level.PULL_CONSUMERS, Level.CLUSTERING})

    @property
    def _includes_core_nats(self) -> bool:
        return Level.CORE not in self.unusable and not self.avoided and (not self.wanted or Level.CORE in self.wanted)

    @property
    def is_empty(self) -> bool:
        """Whether no generated case and no random trace is selected."""
        return not self.includes_jetstream and not self._includes_core_nats

    def fixed_trace_options(self) -> Mapping[str, bool]:
        """Return the options that random traces must or must not have on this server."""
        fixed: dict[str, bool] = {} if self._includes_core_nats else {Option.JETSTREAM: True, Option.CORE: False}
        fixed |= {} if self.includes_jetstream else {Option.JETSTREAM: False}
        return fixed | ({Option.HEADERS: False} if Level.HEADERS in self.unusable else {})

    def includes_trace(self, trace: Trace) -> bool:
        """Return whether ``trace`` is selected."""
        if self == Selection():
            return True
        needed = levels_needed_by_trace(trace)
        is_wanted = not self.wanted or highest_level(needed) in self.wanted
        return is_wanted and needed.isdisjoint(self.unusable) and not self._uses_avoided_subscription(trace)

    def select_generated_cases(self, cases: Iterable[Case]) -> Iterator[Case]:
        """Yield the selected cases that can run while other traces use the same server."""
        return (case for case in cases if self.includes_trace(case.trace) and not needs_global_subjects(case.trace))

    def strip_unselected_features(self, cases: Iterable[Case]) -> Iterator[Case]:
        """Yield random traces without the steps, fields and headers that belong to levels that are not selected.

        Almost every random trace uses several levels, so omitting whole traces would leave none.
        """
        unwanted = set(Level) - self.wanted - _NOT_GENERATED - {Level.STREAMS} if self.wanted else set()
        banned = self.unusable | unwanted
        for case in cases:
            steps = [kept for step in case.trace.steps if (kept := _strip_banned_features(step, banned)) is not None]
            trace = case.trace if steps == case.trace.steps else Trace(steps=steps, end=case.trace.end)
            if self._uses_avoided_subscription(trace):
                trace = Trace(steps=[step for step in steps if not isinstance(step, Subscribe)], end=trace.end)
            yield case._replace(trace=trace)

    def _uses_avoided_subscription(self, trace: Trace) -> bool:
        return any(SUBSCRIPTIONS[kind](trace) for kind in self.avoided)


def _strip_banned_features(step: Step, banned: frozenset[Level]) -> Step | None:
    """Return ``step`` without the headers and fields that need a banned level, or None if the step itself needs one."""
    if not isinstance(step, Request) or not banned or _needs_no_banned_level(step, banned):
        return step
    reduced = strip_request(step, partial(_needs_no_banned_level, banned=banned - {Level.PULL_CONSUMERS}))
    return reduced if _needs_no_banned_level(reduced, banned) else None


def _needs_no_banned_level(step: Request, banned: frozenset[Level]) -> bool:
    return banned.isdisjoint(levels_needed_by_trace(Trace(steps=[step], end=0)))


def _publishes_to_own_subscription(test: Vector | Trace) -> bool:
    """Return whether a connection of a test publishes on a subject to which that connection subscribes."""
    subscribed: defaultdict[str, list[str]] = defaultdict(list)
    for conn, is_subscription, subject in _list_subs_and_pubs(test):
        if is_subscription:
            subscribed[conn].append(subject)
        elif any(matches(encode_utf8_lossless(each), encode_utf8_lossless(subject)) for each in subscribed[conn]):
            return True
    return False


def _joins_queue_group(test: Vector | Trace) -> bool:
    return any(isinstance(step, Sub | Subscribe) and step.queue for step in _list_steps(test))


def _subscribes_to_wildcards(test: Vector | Trace) -> bool:
    return any(
        is_subscription and has_wildcards(encode_utf8_lossless(subject))
        for _, is_subscription, subject in _list_subs_and_pubs(test)
    )


SUBSCRIPTIONS: Final[Mapping[str, Callable[[Vector | Trace], bool]]] = {
    "echo": _publishes_to_own_subscription,
    "queue_group": _joins_queue_group,
    "wildcards": _subscribes_to_wildcards,
}
"""For the basic vector of each kind of subscription, a function that returns whether a test uses that kind."""


def _list_steps(test: Vector | Trace) -> Sequence[object]:
    return test.steps if isinstance(test, Trace) else test.flat_steps


def _list_subs_and_pubs(test: Vector | Trace) -> Iterator[tuple[str, bool, str]]:
    """Yield each subscription and publish as its connection, whether it is a subscription, and its subject."""
    raw: defaultdict[str, str] = defaultdict(str)
    for step in _list_steps(test):
        if isinstance(step, Sub | Subscribe | Pub | Request | VectorRequest):
            yield getattr(step, "on", ""), isinstance(step, Sub | Subscribe), step.subject
        elif isinstance(step, Send):
            raw[step.on] += step.text or ""
    for conn, text in raw.items():
        yield from ((conn, name.lower() == "sub", subject) for name, subject in _RAW_OPERATION.findall(text))
