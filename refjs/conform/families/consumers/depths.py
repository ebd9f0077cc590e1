"""Test cases for consumers with multi-token filters on streams that span several storage blocks.

The messages are large and the stream's size limit is small, so two or three messages fill one block file of
nats-server. Removing messages can therefore leave gaps in a block, remove the start of a block, or remove a whole
block.

The deliver policy ``last`` is not tested on a stream whose last block was removed. On a stream without its last block,
nats-server 2.15.3 wrongly starts a consumer with the deliver policy ``last`` at the first message
(docs/lists/nats-server-bugs.md).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer, delete, info, label_fields, pull
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_SUBJECTS: Final = ("%.x.a", "%.y.a", "%.x.b", "%.y", "%.x.a", "%.x.b.c", "%.y.a")
_LARGE: Final = "x" * 12_000
_SMALL_STREAM: Final[Object] = {"storage": "file", "max_bytes": 120_000}


def _make_delete_action(*seqs: int) -> Callable[[TraceBuilder], None]:
    return lambda trace: delete(trace, *seqs)


def _make_purge_action(**request: str | int) -> Callable[[TraceBuilder], None]:
    def purge(trace: TraceBuilder) -> None:
        trace.ask("STREAM.PURGE.%S", dict(request))

    return purge


_REMOVALS: Final[Mapping[str, Callable[[TraceBuilder], None]]] = {
    "whole": _make_delete_action(),
    "first-file-gone": _make_delete_action(1, 2, 3),
    "middle-gone": _make_delete_action(3, 4, 5),
    "last-gone": _make_delete_action(6, 7),
    "subject-purged": _make_purge_action(filter="%.x.*"),
    "purged-below": _make_purge_action(seq=4),
    "purged-but-one": _make_purge_action(keep=1),
}
_POLICIES: Final[Sequence[Object]] = (
    {},
    {"deliver_policy": "last"},
    {"deliver_policy": "last_per_subject"},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": 3},
)
_FILTERS: Final[Sequence[Object]] = (
    {"filter_subject": "%.>"},
    {"filter_subject": "%.x.a"},
    {"filter_subject": "%.*.a"},
    {"filter_subject": "%.x.>"},
    {"filter_subject": "%.*"},
    {"filter_subjects": ["%.x.*", "%.*.a"]},
    {"filter_subjects": ["%.x.a", "%.y"]},
    {"filter_subjects": ["%.x.b.>", "%.y.*", "%.z", "%.x.b"]},
)


def cases() -> Iterator[Case]:
    """Yield a case for each combination of message removal, deliver policy and filter."""
    for removal, remove in _REMOVALS.items():
        for policy in _POLICIES:
            for filters in _FILTERS:
                if removal == "last-gone" and policy.get("deliver_policy") == "last":
                    continue
                trace = TraceBuilder()
                trace.create(**_SMALL_STREAM)
                for subject in _SUBJECTS:
                    trace.publish(subject, _LARGE)
                remove(trace)
                create_consumer(trace, {**policy, **filters, "headers_only": True})
                pull(trace, 2)
                pull(trace, 9)
                info(trace)
                name = f"consumers/depths/{removal}/{label_fields(policy) or 'all'}/{label_fields(filters)}"
                title = (
                    "A consumer finds and counts the messages that match its filter in every storage block of a stream."
                )
                yield trace.case(name, title, "CON-POS-009", "CON-CFG-011", "CON-DLV-003")
