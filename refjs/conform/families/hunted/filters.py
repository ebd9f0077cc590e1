"""Test cases with random sets of wildcard filters over subjects of one to four tokens."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import combinations, product
from random import Random
from typing import Final

from refjs.conform.families.consumers.requests import FAR, create_consumer, info, pull
from refjs.conform.families.hunted.steps import add_single_pull_steps, make_case_rng
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.traces.builder import Case, TraceBuilder

_EACH: Final = 60
_MESSAGES: Final = 12
_TOKENS: Final = ("a", "b", "ab")
"""One token is a prefix of another, which matters to servers that index subjects in a radix tree."""
_MALFORMED: Final = ("%.>.b", "%.>.>", "%.*.>.a", "%.a..b", "%.a.", "%.a.>b", "%.*b.b")
"""Filters that are invalid, or whose wildcard characters are literals."""
_NEIGHBOURS: Final = ("%.a", "%.*", "%.a.>", "%.*.a", "%.a.*", "%.a.a", "%.*.*.a", "%.*.a.>")
"""Filters that share a path in a subject tree, so that a search for one can prune the branch of another."""


def _random_subject(random: Random) -> str:
    return ".".join(["%", *random.choices(_TOKENS, k=random.randint(1, 4))])


def _random_filter(random: Random, subjects: Sequence[str]) -> str:
    """Return a filter that is derived from one of ``subjects``, so that it usually matches something."""
    tokens = [random.choice((token, token, "*")) for token in random.choice(subjects).split(".")[1:]]
    if not random.randrange(3):
        tokens[random.randrange(len(tokens)) :] = [">"]
    return ".".join(["%", *tokens])


def _make_consume_action(policy: str) -> Callable[[TraceBuilder, Sequence[str]], None]:
    def use(trace: TraceBuilder, filters: Sequence[str]) -> None:
        for name, chosen in (("C", filters), ("D", filters[:2]), ("E", filters[-1:])):
            create_consumer(trace, {"filter_subjects": [*chosen], "deliver_policy": policy, "ack_wait": FAR}, name)
            pull(trace, _MESSAGES + 1, name)

    return use


def _create_consumer_per_filter(trace: TraceBuilder, filters: Sequence[str]) -> None:
    for number, subject in enumerate(filters):
        create_consumer(trace, {"filter_subject": subject}, f"C{number}")


def _get_info_and_messages_by_filter(trace: TraceBuilder, filters: Sequence[str]) -> None:
    for subject in filters:
        trace.ask("STREAM.INFO.%S", {"subjects_filter": subject})
        trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": subject})
        trace.ask("STREAM.MSG.GET.%S", {"next_by_subj": subject, "seq": 5})


def _direct_get_by_filter(trace: TraceBuilder, filters: Sequence[str]) -> None:
    trace.ask("DIRECT.GET.%S", {"multi_last": [*filters]})
    trace.ask("DIRECT.GET.%S", {"multi_last": [*filters], "up_to_seq": 8})
    trace.ask("DIRECT.GET.%S", {"batch": 4, "seq": 2, "next_by_subj": filters[0]})


def _purge_by_filter(trace: TraceBuilder, filters: Sequence[str]) -> None:
    create_consumer(trace, {"filter_subject": filters[-1]})
    for subject, limit in zip(filters, ({"keep": 1}, {"seq": 8}, {}), strict=False):
        trace.ask("STREAM.PURGE.%S", {"filter": subject, **limit})
        trace.request_stream_info()
    info(trace)


def _update_consumer_filter(trace: TraceBuilder, filters: Sequence[str]) -> None:
    for subject in filters:
        create_consumer(trace, {"filter_subject": subject, "ack_wait": FAR})
        info(trace)


def _publish_with_expected_seq(trace: TraceBuilder, filters: Sequence[str]) -> None:
    for subject in filters:
        headers = {"Nats-Expected-Last-Subject-Sequence": "1", "Nats-Expected-Last-Subject-Sequence-Subject": subject}
        trace.publish("%.other", "x", headers=headers)


def _source_by_filter(trace: TraceBuilder, filters: Sequence[str]) -> None:
    transforms = [{"src": subject, "dest": ""} for subject in filters[:2]]
    trace.create("%T", subjects=None, sources=[{"name": "%S", "subject_transforms": transforms}])
    trace.request_info_when_idle("%T")


_USES: Final[Mapping[str, tuple[Callable[[TraceBuilder, Sequence[str]], None], str, str]]] = {
    "all": (_make_consume_action("all"), "Consumers deliver all messages", "CON-CFG-011"),
    "last": (_make_consume_action("last"), "Consumers start at the last message", "CON-POS-002"),
    "last_per_subject": (
        _make_consume_action("last_per_subject"),
        "Consumers start at each subject's last message",
        "CON-POS-006",
    ),
    "workqueue": (
        _create_consumer_per_filter,
        "A work queue accepts only consumers that do not overlap",
        "STR-RET-002",
    ),
    "read": (_get_info_and_messages_by_filter, "Messages are counted and read", "STR-MGET-005"),
    "multi_last": (_direct_get_by_filter, "Direct gets return batches", "STR-DIR-010"),
    "update": (
        _update_consumer_filter,
        "An update of a consumer's filter counts the pending messages again",
        "CON-CFG-035",
    ),
    "expect": (_publish_with_expected_seq, "A publish expects the last sequence of other subjects", "STR-EXP-004"),
    "source": (_source_by_filter, "A source copies messages", "STR-SRC-001"),
    "purge": (_purge_by_filter, "Messages are purged", "STR-PRG-007"),
}


def _sparse_subjects_case(filters: tuple[str, str], subject: str) -> Case:
    """Store many messages on one subject, so that a server searches its subject index instead of the messages."""
    trace = TraceBuilder()
    trace.create(storage="file")
    for _ in range(_MESSAGES):
        trace.publish(subject, "x")
    create_consumer(trace, {"filter_subjects": [*filters], "ack_wait": FAR})
    add_single_pull_steps(trace, 2)
    title = "A consumer with two similar filters delivers the messages of a stream with one subject."
    return trace.case(f"filters/sparse/{','.join(filters)}/{subject}", title, "CON-CFG-011")


def cases() -> Iterator[Case]:
    """Yield random cases for each use of filters, and a case for each malformed filter and each similar pair."""
    yield from (
        _sparse_subjects_case(pair, subject)
        for pair, subject in product(combinations(_NEIGHBOURS, 2), ("%.a", "%.a.a"))
    )
    for name, subject, storage in product(_USES, _MALFORMED, STORAGES):
        if (name, storage) == ("multi_last", "file") and ".>." in subject:
            continue  # nats-server ignores the tokens after the arrow (docs/lists/nats-server-bugs.md).
        trace = TraceBuilder()
        trace.create(storage=storage, retention="workqueue" if name == "workqueue" else "limits", allow_direct=True)
        for each in ("%.a", "%.a.b", "%.b.b", "%.a.b.a"):
            trace.publish(each, "x")
        _USES[name][0](trace, [subject])
        title = f"{_USES[name][1]}, with a malformed filter."
        yield trace.case(f"filters/{name}/{subject}/{storage}", title, _USES[name][2])
    for name, (use, action, rule) in _USES.items():
        for number in range(_EACH):
            random, trace = make_case_rng(f"filters {name}", number), TraceBuilder()
            subjects = random.choices([_random_subject(random) for _ in range(8)], k=_MESSAGES)
            retention = "workqueue" if name == "workqueue" else "limits"
            trace.create(storage=STORAGES[number % 2], retention=retention, allow_direct=True)
            for subject in subjects:
                trace.publish(subject, "x")
            for seq in random.sample(range(2, _MESSAGES), random.randint(0, 2)):
                trace.ask("STREAM.MSG.DELETE.%S", {"seq": seq})
            use(trace, [_random_filter(random, subjects) for _ in range(random.randint(2, 4))])
            yield trace.case(f"filters/{name}/{number}", f"{action}, with wildcard filters of mixed depth.", rule)
