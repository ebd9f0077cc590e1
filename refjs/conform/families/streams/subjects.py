"""Test cases for overlapping stream subjects, subject transforms and republishing."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.labels import label_value
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder

PATTERNS: Final = ("%.a", "%.b", "%.*", "%.>", "%.a.b", "%.*.b", "%.a.*", "%.a.>", "%.x.*.b")
_WORDS: Final = ("%.a", "%.x.abcde", "%.x.one-two", "%.y.a.b", "%.x.-")
TRANSFORMS: Final[Sequence[tuple[str, str]]] = (
    ("%.a", "%.b"),
    ("%.x.*", "%.z.$1"),
    ("%.x.*", "%.z.{{wildcard(1)}}"),
    ("%.x.*", "%.z.{{Wildcard(1)}}.end"),
    ("%.x.*", "%.z.{{wildcard(2)}}"),
    ("%.x.*", "%.z.{{wildcard()}}"),
    ("%.x.*", "%.z.{{wildcard(1,1)}}"),
    ("%.x.*", "%.z"),
    ("%.y.*.*", "%.z.{{wildcard(2)}}.{{wildcard(1)}}"),
    ("%.y.*.*", "%.z.$2.$1.$2"),
    ("%.y.*.*", "%.z.$1"),
    ("%.*.>", "%.z.$1.>"),
    ("%.>", "%.z.>"),
    (">", "z.>"),
    ("", "%.z"),
    ("%.x.*", ""),
    ("%.x.*", "%.z.*"),
    ("%.x.>", "%.z"),
    ("%.x.*", "%.{{partition(10,1)}}"),
    ("%.y.*.*", "%.{{partition(5,1,2)}}"),
    ("%.y.*.*", "%.{{partition(1,2)}}"),
    ("%.x.*", "%.{{partition(0,1)}}"),
    ("%.x.*", "%.{{partition(5,2)}}"),
    ("%.x.*", "%.z.{{split(1,-)}}"),
    ("%.x.*", "%.z.{{split(1,.)}}"),
    ("%.x.*", "%.z.{{split(1)}}"),
    *(
        ("%.x.*", f"%.z.{{{{{function}(1,{count})}}}}")
        for function, count in product(
            ("splitfromleft", "SplitFromRight", "slicefromleft", "SliceFromRight", "left", "right"), (0, 1, 2, 5, 6)
        )
    ),
    ("%.x.*", "%.z.{{left(1,x)}}"),
    ("%.x.*", "%.z.{{none(1)}}"),
    ("%.x.*", "%.z.{{wildcard(1)}"),
    ("%.x.*", "%.z. .$1"),
    ("%.x.*", "%..$1"),
)
REPUBLISHING: Final[Sequence[Object]] = (
    {"src": "%.a", "dest": "r%.a"},
    {"src": "%.*", "dest": "r%.$1"},
    {"src": "%.*", "dest": "r%.{{wildcard(1)}}.x"},
    {"src": "%.x.>", "dest": "r%.>"},
    {"src": ">", "dest": "r%.>"},
    {"src": "", "dest": "r%.>"},
    {"dest": "r%.a"},
    {"src": "%.a", "dest": "r%.a", "headers_only": True},
    {"src": "%.a", "dest": "%.b"},
    {"src": "%.a", "dest": "r%.*"},
    {"src": "%.none", "dest": "r%.a"},
)


def cases() -> Iterator[Case]:
    """Yield the cases for subject overlaps, subject transforms and republishing."""
    for first, second in product(PATTERNS, repeat=2):
        yield _build_subject_overlap_case(first, second)
    for number, (source, destination) in enumerate(TRANSFORMS):
        yield _subject_transform_case(source, destination, STORAGES[number % 2])
    for number, republish in enumerate(REPUBLISHING):
        yield _build_republish_case(republish, STORAGES[number % 2])


def _build_subject_overlap_case(first: str, second: str) -> Case:
    """Build a case that creates and updates a second stream whose subjects may overlap those of the first."""
    trace = TraceBuilder()
    trace.create(subjects=[first])
    trace.create("%T", subjects=[second])
    trace.create("%T", subjects=["t%"])
    trace.update("%T", subjects=["t%", second])
    trace.publish("%.a", "x")
    trace.publish("%.a.b", "x")
    trace.ask("STREAM.NAMES", {"subject": second})
    trace.ask("STREAM.NAMES", {"subject": first, "offset": 1})
    trace.request_stream_info("%T")
    trace.request_stream_info()
    title = f"One stream has the subject {first}, and a second stream requests the subject {second}."
    return trace.case(f"streams/subjects/{first}+{second}", title, "STR-CRT-005", "STR-INF-012", "STR-CFG-003")


def _subject_transform_case(source: str, destination: str, storage: str) -> Case:
    trace = TraceBuilder()
    transform: Json = {"src": source, "dest": destination}
    trace.create(storage=storage, subject_transform=transform)
    trace.create(storage=storage)
    trace.publish("%.a", "before")
    trace.update(storage=storage, subject_transform=transform)
    for subject in _WORDS:
        trace.publish(subject, "x", headers={"Nats-Expected-Last-Subject-Sequence": "0"})
    trace.request_stream_info()
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.z.>"})
    title = f"A stream has a subject transform from the source {source!r} to the destination {destination!r}."
    name = f"streams/transforms/{source}->{destination}"
    return trace.case(name, title, "STR-TRF-002", "STR-TRF-001", "STR-TRF-005", "STR-CFG-023")


def _build_republish_case(republish: Object, storage: str) -> Case:
    trace = TraceBuilder()
    trace.subscribe("r%.>")
    trace.create(storage=storage, republish=republish, allow_rollup_hdrs=True)
    trace.publish("%.a", "one", headers={"Nats-Msg-Id": "1"})
    trace.publish("%.a", "again", headers={"Nats-Msg-Id": "1"})
    trace.publish("%.a", "", headers={"X": "y"})
    trace.publish("%.x.b", "three")
    trace.publish("%.a", "no", headers={"Nats-Expected-Last-Sequence": "9"})
    trace.ask("STREAM.MSG.DELETE.%S", {"seq": 2})
    trace.publish("%.a", "four", headers={"Nats-Rollup": "sub"})
    trace.update(storage=storage, allow_rollup_hdrs=True)
    trace.publish("%.a", "silent")
    trace.request_stream_info()
    title = f"A stream has the republish configuration {label_value(republish)}."
    name = f"streams/republish/{label_value(republish)}"
    return trace.case(name, title, "STR-RPB-001", "STR-RPB-002", "STR-RPB-003", "STR-CFG-024")
