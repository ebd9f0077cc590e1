"""Test cases which check that a consumer resumes at the same position after the server is stopped or killed.

When a test case restarts the server, no pull request is waiting and no redelivery is due within the next hour. The test
cases avoid redelivery and pull request deadlines because nats-server loses those deadlines in a restart
(docs/lists/nats-server-bugs.md).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from refjs.conform.families.consumers.requests import (
    FAR,
    create_consumer,
    delete,
    info,
    label_fields,
    publish,
    pull,
)
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_OWNER: Final = "%S.C"
_QUIET: Final = 240
"""The time in milliseconds that a test case waits before and after it restarts the server."""
_CONFIGS: Final[Sequence[Object]] = (
    {},
    {"ack_policy": "all"},
    {"ack_policy": "none"},
    {"filter_subject": "%.a"},
    {"filter_subjects": ["%.a", "%.c"]},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": 2},
    {"deliver_policy": "new"},
    {"deliver_policy": "last"},
    {"max_ack_pending": 2},
    {"headers_only": True, "max_waiting": 3},
    {"mem_storage": True},
    {"durable_name": None, "inactive_threshold": 4 * FAR},
    {"priority_policy": "overflow", "priority_groups": ["g"]},
    {"pause_until": "{@7200000}"},
)


def _do_nothing(trace: TraceBuilder, request: Object) -> None:
    del trace, request


def _pull_three_messages(trace: TraceBuilder, request: Object) -> None:
    pull(trace, 3, no_wait=True, **request)


def _pull_and_ack_first(trace: TraceBuilder, request: Object) -> None:
    _pull_three_messages(trace, request)
    trace.ack(_OWNER, 0)


def _pull_and_ack_last(trace: TraceBuilder, request: Object) -> None:
    _pull_three_messages(trace, request)
    trace.ack(_OWNER, -1)


def _pull_and_ack_all(trace: TraceBuilder, request: Object) -> None:
    _pull_three_messages(trace, request)
    for nth in range(3):
        trace.ack(_OWNER, nth)


def _pull_and_delete_messages(trace: TraceBuilder, request: Object) -> None:
    _pull_three_messages(trace, request)
    delete(trace, 2, 4)


_HISTORIES: Final[Mapping[str, Callable[[TraceBuilder, Object], None]]] = {
    "nothing-taken": _do_nothing,
    "three-taken": _pull_three_messages,
    "first-acked": _pull_and_ack_first,
    "last-acked": _pull_and_ack_last,
    "all-acked": _pull_and_ack_all,
    "removed": _pull_and_delete_messages,
}
_WHEN: Final = {
    "nothing-taken": "before any message is pulled",
    "three-taken": "after a pull without acks",
    "first-acked": "after the first pulled message is acked",
    "last-acked": "after the last pulled message is acked",
    "all-acked": "after all pulled messages are acked",
    "removed": "after a pull and two message deletions",
}
"""The phrase that describes each consumer history in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield restart cases that vary the consumer configuration, the earlier pulls and acks, and the retention."""
    names = list(_HISTORIES)
    for number, config in enumerate(_CONFIGS):
        for turn in range(3):
            history = names[(number + 2 * turn) % len(names)]
            if not _hits_known_bug(history, config):
                yield _build_server_restart_case("limits", history, config, kill=(number + turn) % 2 == 1)
    for retention in ("workqueue", "interest"):
        for number, history in enumerate(names):
            yield _build_server_restart_case(retention, history, {}, kill=number % 2 == 1)


def _build_server_restart_case(retention: str, history: str, config: Object, *, kill: bool) -> Case:
    trace = TraceBuilder()
    trace.create(storage="file", retention=retention)
    if retention == "interest":
        create_consumer(trace, {"ack_wait": FAR, **config})
        publish(trace, "abca")
    else:
        publish(trace, "abca")
        create_consumer(trace, {"ack_wait": FAR, **config})
    request: Object = {"group": "g"} if "priority_groups" in config else {}
    _HISTORIES[history](trace, request)
    info(trace)
    trace.wait(_QUIET)
    trace.restart(kill=kill)
    trace.wait(_QUIET)
    info(trace)
    publish(trace, "a")
    pull(trace, 9, **request)
    trace.ack(_OWNER, -1)
    info(trace)
    trace.request_stream_info()
    how = "killed" if kill else "stopped"
    name = f"consumers/restarts/{how}/{retention}/{history}/{label_fields(config) or 'plain'}"
    title = f"A consumer resumes at the same position if the server is {how} {_WHEN[history]}."
    return trace.case(name, title, "CON-POS-012", "CON-POS-013")


def _hits_known_bug(history: str, config: Object) -> bool:
    """Return whether a restart case would trigger a known nats-server bug (CON-PRG-007)."""
    return history == "removed" and config.get("ack_policy") == "all"
