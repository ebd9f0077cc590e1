"""Judges a trace with the storage model, which adds power failures and lost, full, unreadable or damaged disks."""

from typing import Final

from refjs.conform.generator import clients, publishes, streams
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import OPERATIONS, STREAMS
from refjs.conform.traces.trace import Trace
from refjs.core.api_json.stream_config_request import STREAM_CONFIG
from tests.core.storage.model.play import play, writes_of
from tests.core.storage.model.schedule import READ_OUTAGE, draw_schedule
from tests.search.judge import Judge, Verdict

_UNPLAYED: Final = (
    publishes.publish_fast_batch,
    clients.publish_header_block,
    streams.delete_stream,
    streams.create_stream,
)
_OMITTED: Final = (Option.TIME, Option.COPIES, Option.CORE, Option.CLIENTS, Option.BACKUP, Option.BOUNDARIES)
FIXED: Final = {
    **STREAMS,
    **dict.fromkeys((*_OMITTED, "second stream", "retention", f"{STREAM_CONFIG.go_type} retention"), False),
    **{each.feature_name: False for each in OPERATIONS if each.reads or each.perform in _UNPLAYED},
    **dict.fromkeys((Option.FILE, Option.LONG), True),
    **{each.feature_name: True for each in OPERATIONS if each.perform is publishes.publish_burst},
}
"""The model has one stream, and its faults take an unknown time."""


def decide(trace: Trace, seed: int) -> Verdict:
    """Play ``trace`` with the servers and the faults that ``seed`` chooses."""
    schedule = draw_schedule(trace, seed, always=(READ_OUTAGE,) if seed % 3 == 0 else ())
    play(trace, schedule)
    injected = {each.name for events in schedule.events.values() for each in events}
    deployment = schedule.deployment
    options = {*deployment.features} & {"encryption", "small_sizes"}
    size = "standalone" if deployment.servers == 1 else "1 replica" if deployment.replicas == 1 else "3 replicas"
    features = frozenset(each.replace("_", " ") for each in (*injected, *options, size))
    return Verdict(Trace(steps=writes_of(trace), end=trace.end), features=features)


JUDGE: Final = Judge("storage", FIXED, decide)
