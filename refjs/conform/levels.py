"""Defines the feature levels of a NATS server, and assigns vectors, traces and deviations to them.

A test *needs* every level whose features it uses, and it *belongs* to the highest of those levels. The levels are
derived from the test's steps, so they also apply to generated tests and to a user's own vectors.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum, unique
from functools import cache
from typing import Final

from refjs.conform import corpus
from refjs.conform.deviation import Deviation
from refjs.conform.language.matching import ABSENT
from refjs.conform.language.vector import Pub, Reload, Request, Restart, Send, Vector
from refjs.conform.traces import trace
from refjs.conform.traces.api_levels import required_api_level
from refjs.conform.traces.trace import Trace


@unique
class Level(StrEnum):
    """A group of features that a server either has or lacks, in the order in which a server usually gains them."""

    CORE = "core"
    HEADERS = "headers"
    AUTHENTICATION = "authentication"
    STREAMS = "streams"
    PULL_CONSUMERS = "pull-consumers"
    PUSH_CONSUMERS = "push-consumers"
    KEY_VALUE = "key-value"
    OBJECT_STORE = "object-store"
    MIRRORS = "mirrors-and-sources"
    CLUSTERING = "clustering"
    EXTENSIONS = "extensions"


BASICS: Final = "basics"
"""The area of the vectors that other vectors depend on."""

_ORDER: Final = {level: number for number, level in enumerate(Level)}
_API: Final = "$JS.API."
_CREATES_CONSUMER: Final = (f"{_API}CONSUMER.CREATE.", f"{_API}CONSUMER.DURABLE.CREATE.")
_CONFIGURES_STREAM: Final = (f"{_API}STREAM.CREATE.", f"{_API}STREAM.UPDATE.")
_BY_FEATURE: Final = {"headers": Level.HEADERS, "auth_required": Level.AUTHENTICATION, "jetstream": Level.STREAMS}
_BY_SUBJECT: Final = {
    _API: Level.STREAMS,
    f"{_API}CONSUMER.MSG.NEXT.": Level.PULL_CONSUMERS,
    f"{_API}DIRECT.GET.": Level.KEY_VALUE,
    "$KV.": Level.KEY_VALUE,
    "$O.": Level.OBJECT_STORE,
}
_BY_RULE: Final = {
    "PRO-CON-007": Level.HEADERS,
    "PRO-DLV-008": Level.HEADERS,
    "PRO-AUT-": Level.AUTHENTICATION,
    "PRO-PRM-": Level.AUTHENTICATION,
    "KV-": Level.KEY_VALUE,
    "OBJ-": Level.OBJECT_STORE,
}
_AUTHENTICATION_SETTINGS: Final = frozenset({"authorization", "accounts", "no_auth_user"})
_NAMESPACES: Final = (trace.MARK, "{{u}}")


def levels_needed_by_vector(vector: Vector) -> frozenset[Level]:
    """Return the levels that a server must have for ``vector`` to apply."""
    levels = {*_levels_of_requests(_published_messages_of(vector)), *_find_levels_matching_prefix(_BY_RULE, vector.id)}
    levels |= {_BY_FEATURE[name] for name in vector.features}
    if vector.servers:
        levels.add(Level.CLUSTERING)
    if configures_authentication(vector):
        levels.add(Level.AUTHENTICATION)
    if any(isinstance(step, Send) and "HPUB " in (step.text or "") for step in vector.flat_steps):
        levels.add(Level.HEADERS)
    return frozenset(levels)


def levels_needed_by_trace(played: Trace) -> frozenset[Level]:
    """Return the levels that a server must have for a trace to apply."""
    accounts = {Level.AUTHENTICATION for setup in trace.setups_of(played) if setup.accounts}
    return frozenset({Level.CORE, *accounts, *_levels_of_requests(_published_messages_of(played))})


def level_of_vector(vector: Vector) -> Level:
    """Return the level to which ``vector`` belongs."""
    return highest_level(levels_needed_by_vector(vector))


def level_of_deviation(deviation: Deviation) -> Level:
    """Return the level to which a deviation belongs, which is the level of its shortest test."""
    if deviation.operations is not None or (deviation.trace is not None and trace.needs_cluster(deviation.trace)):
        return Level.CLUSTERING
    if deviation.trace is not None:
        return highest_level(levels_needed_by_trace(deviation.trace))
    if deviation.fatal and not deviation.vector:  # One of the traces of a hunt, which all use streams, was the cause.
        return Level.STREAMS
    entry = _built_in_vectors().get(deviation.vector)
    if entry is not None:
        return level_of_vector(entry.vector)
    by_rule = [level for rule in deviation.rules[:1] for level in _find_levels_matching_prefix(_BY_RULE, rule)]
    return highest_level(
        [*by_rule, *_levels_of_requests([each for each in deviation.earlier if isinstance(each, trace.Request)])]
    )


def deviation_sort_key(deviation: Deviation) -> tuple[int, bool]:
    """Return a sort key that orders deviations by level, and puts those that block other vectors first in a level."""
    entry = _built_in_vectors().get(deviation.vector)
    return _ORDER[level_of_deviation(deviation)], entry is None or entry.area != BASICS


def highest_level(levels: Iterable[Level]) -> Level:
    """Return the highest of ``levels``, or the core level if there are none."""
    return max(levels, key=_ORDER.__getitem__, default=Level.CORE)


def configures_authentication(vector: Vector) -> bool:
    """Return whether ``vector`` gives the server its own users or accounts."""
    configs = (step.config or {} for step in vector.flat_steps if isinstance(step, Restart | Reload))
    return any(not _AUTHENTICATION_SETTINGS.isdisjoint(config) for config in configs)


def needs_global_subjects(test: Vector | Trace) -> bool:
    """Return whether a test asks for a stream on subjects outside its own namespace, such as ``>``.

    A faulty server may accept that stream, which then captures the messages of all other tests.
    """
    for request in _published_messages_of(test):
        if request.subject.startswith(_CONFIGURES_STREAM) and isinstance(request.json, dict):
            subjects = request.json.get("subjects")
            if isinstance(subjects, list) and any(_is_outside_test_namespace(each) for each in subjects):
                return True
    return False


def _is_outside_test_namespace(subject: object) -> bool:
    return isinstance(subject, str) and bool(subject) and not any(mark in subject for mark in _NAMESPACES)


@cache
def _built_in_vectors() -> Mapping[str, corpus.Entry]:
    return {entry.vector.id: entry for entry in corpus.load_vectors()}


def _published_messages_of(test: Vector | Trace) -> list[trace.Request]:
    """Return the messages that a vector or a trace publishes."""
    if isinstance(test, Trace):
        return [step for step in test.steps if isinstance(step, trace.Request)]
    return [
        trace.Request(
            at=0,
            subject=step.subject,
            headers={name: str(value) for name, value in step.headers.items()},
            json=None if step.json is ABSENT else step.json,
        )
        for step in test.flat_steps
        if isinstance(step, Pub | Request)
    ]


def _levels_of_requests(requests: Sequence[trace.Request]) -> Iterator[Level]:
    if required_api_level(Trace(steps=requests, end=0)):
        yield Level.EXTENSIONS
    for request in requests:
        yield from _find_levels_matching_prefix(_BY_SUBJECT, request.subject)
        body = request.json if isinstance(request.json, dict) else {}
        if request.headers:
            yield Level.HEADERS
        if request.subject.startswith(_CREATES_CONSUMER):
            config = body.get("config")
            is_push = isinstance(config, dict) and config.get("deliver_subject")
            yield Level.PUSH_CONSUMERS if is_push else Level.PULL_CONSUMERS
        elif request.subject.startswith(_CONFIGURES_STREAM) and (body.get("mirror") or body.get("sources")):
            yield Level.MIRRORS


def _find_levels_matching_prefix(table: Mapping[str, Level], text: str) -> Iterator[Level]:
    return (level for prefix, level in table.items() if text.startswith(prefix))
