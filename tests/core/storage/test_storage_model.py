"""Fixed traces for the model-based test of storage, and proof that the test finds the bugs of version 0.3.0."""

from collections.abc import Callable
from pathlib import Path
from typing import Final
from zipfile import ZipFile

import msgspec
import pytest

from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import OPERATIONS, random_trace
from refjs.conform.generator.publishes import publish, publish_burst
from refjs.conform.generator.streams import delete_message
from refjs.core.api_json.stream_config_request import STREAM_CONFIG
from refjs.core.cluster.groups.waiting_founders import WaitingFounders
from refjs.core.replica.stream_bodies import StreamBodies
from refjs.core.storage.body_store import BodyStore
from refjs.core.stream import message_index, paging
from refjs.core.stream.message_index import MessageIndex
from refjs.core.stream.store import MessageStore
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.message import StoredMessage
from tests.core.storage.model.play import play
from tests.core.storage.model.schedule import READ_OUTAGE, Case, draw_schedule
from tests.search.storage import FIXED

pytestmark = pytest.mark.long  # The traces patch the core's constants, which a compiled core does not allow.

FOUND: Final = (
    10_819,  # The index of a single replica was damaged after its sequence journal.
    20_193,  # Every record in the first Raft log file of a single replica was damaged.
    20_430,  # Rebuilding an index page miscounted a segment, which then stayed on disk with an erased message.
    20_574,  # The two newest checkpoints were damaged, one after the other.
    30_461,  # A stream on a nearly full disk did not delete its obsolete segments.
    30_825,  # A single replica did not save a rebuilt index page.
    31_200,  # A purge that was replayed at startup did not free its memory.
    90_201,  # On a full disk, segments were deleted while the fallback checkpoint needed them.
    90_447,  # A segment with a damaged header and no entries was continued at the wrong offset.
    90_522,  # Two segments in a row lost their ends, and only one of the two losses reserved its sequences.
    90_554,  # An index rebuild took a message for a refused publish, because the entry after it had been erased.
    300_799,  # A single replica stayed offline after its only log file was destroyed.
    730_710,  # A power failure during a secure delete brought back an old log file with the message.
    760_607,  # A damaged checkpoint was taken for a torn one, which left the previous one without a fallback.
    760_668,  # Empty messages whose records were damaged earlier are lost together with their index page.
    761_183,  # A restart returned a moved message of a single replica to its damaged former record.
    801_075,  # The log entry of a copied message was damaged, and later the only checkpoint with its subject.
    801_178,  # A single replica lost its first log file, and stayed offline because of old damage to its journal.
    810_404,  # A restart repaired index pages, and finished an erasure by deleting the file with their intact copies.
    831_055,  # A damaged log ended in a term's empty entry, so its replica discarded the only copies of two messages.
    850_280,  # The copies of a batch lay between a publish and the damaged entry that proved its outcome.
    901_914,  # An index page shared its compressed file with the only durable record of a moved message.
    912_072,  # A full follower used up its reserve by erasing stray records after it had fetched a snapshot.
    912_132,  # The entry that configured a stream was damaged, and a replay then ignored a gap in the sequences.
    930_970,  # An empty message shared a compressed file with one damaged index page, and then lost its own page.
)
"""The failures that a search has found. ``_RECORDED`` holds the steps and the schedule of each one."""
_RECORDED: Final = Path(__file__).with_name("recorded_cases.zip")
_BURSTS_AND_DELETES: Final = {
    **{each.feature_name: each.perform in (publish, publish_burst, delete_message) for each in OPERATIONS},
    **dict.fromkeys((Option.HEADERS, "full stream"), False),
}
_COUNTERS: Final = {f"{STREAM_CONFIG.go_type} allow_msg_counter": True, Option.HEADERS: True, "full stream": False}


@pytest.mark.req("STR-SEQ-004", "STR-MDEL-001", "CLU-REC-001", "CLU-REC-010")
@pytest.mark.parametrize("seed", range(12))
def test_random_trace_leaves_exactly_the_modelled_messages(seed: int) -> None:
    """No trace loses a message, keeps an erased one, or leaks disk space or memory."""
    trace = random_trace(0, seed, FIXED)
    play(trace, draw_schedule(trace, seed))


@pytest.mark.req("STR-SEQ-004", "STR-CTR-001", "CLU-REC-010")
@pytest.mark.parametrize("seed", [2, 37, 95, 98, 125])
def test_damaged_counter_total_loses_no_other_message(seed: int) -> None:
    """An increment depends on the previous message of its subject. Few of the other traces have such a dependency."""
    trace = random_trace(0, seed, {**FIXED, **_COUNTERS})
    play(trace, draw_schedule(trace, seed, only=("damage", "restart"), always=("any_settings", "damage_everywhere")))


@pytest.mark.req("STR-SEQ-004", "CLU-REC-006")
@pytest.mark.parametrize("seed", range(8))
def test_read_outages_lose_no_message(seed: int) -> None:
    """The seeds cover a standalone server, one replica and three."""
    trace = random_trace(0, seed, FIXED)
    play(trace, draw_schedule(trace, seed, always=(READ_OUTAGE,)))


@pytest.mark.parametrize("number", FOUND)
def test_recorded_regression_leaves_exactly_the_modelled_messages(number: int) -> None:
    """The recorded steps do not change with the generator."""
    with ZipFile(_RECORDED) as archive:
        case = msgspec.json.decode(archive.read(f"{number}.json"), type=Case)
    play(case.trace, case.schedule)


@pytest.mark.parametrize("path", sorted(_RECORDED.with_name("found").glob("*.json")), ids=lambda path: path.stem)
def test_shrunk_regression_leaves_exactly_the_modelled_messages(path: Path) -> None:
    """Each file holds a ``Case``, and its name describes the fault."""
    case = msgspec.json.decode(path.read_bytes(), type=Case)
    play(case.trace, case.schedule)


def forget_bounds_after_empty_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give an empty message the location 0, which resets the lowest segment of its page, and trust that bound."""
    store_bodies = paging._store_bodies

    def store_without_empty(body_store: BodyStore, messages: list[StoredMessage]) -> None:
        store_bodies(body_store, [each for each in messages if each.size])
        for each in messages:
            each.location *= each.size > 0

    def include(page: message_index._Page, segment: int) -> None:
        page.lowest, page.highest = min(page.lowest, segment) if page.lowest else segment, max(page.highest, segment)

    monkeypatch.setattr(paging, "_store_bodies", store_without_empty)
    monkeypatch.setattr(message_index._Page, "include", include)
    monkeypatch.setattr(StreamBodies, "is_fully_counted", lambda *_: True)


def keep_index_copies_together(monkeypatch: pytest.MonkeyPatch) -> None:
    """Write both copies of an index page into the same file, and never rebuild a page."""

    def save_twice(store: MessageStore) -> None:
        paging.spill_to_disk(store)
        assert store.pages is not None
        store.pages._write_pages([page for page in store.pages._loaded.values() if page.changes], twice=True)

    monkeypatch.setattr(paging, "save_all", save_twice)
    monkeypatch.setattr(Sizes, "separated_bytes", property(lambda _: 0, lambda *_: None))
    monkeypatch.setattr(MessageIndex, "_check_twin", lambda *_: None)
    monkeypatch.setattr(StreamBodies, "segments_between", lambda *_: [])


def found_group_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a server that lost its disk elect itself at once, if an old assignment names it as the only replica."""
    monkeypatch.setattr(WaitingFounders, "add", lambda *_: None)


@pytest.mark.parametrize(
    ("revert", "features", "symptom"),
    [
        (forget_bounds_after_empty_messages, "pipeline", "lost or changed"),
        (keep_index_copies_together, "pipeline damage", "were damaged"),
        (found_group_again, "scaled wipe", "replicas differ|lost or changed|never be truncated"),
    ],
    ids=["empty message", "index copies", "sole founder"],
)
def test_the_search_finds_a_reverted_fix(
    monkeypatch: pytest.MonkeyPatch, revert: Callable[[pytest.MonkeyPatch], None], features: str, symptom: str
) -> None:
    """Random traces lose messages again if the fix is taken out."""

    def search() -> None:
        for seed in range(300):
            trace = random_trace(0, seed, {**FIXED, **_BURSTS_AND_DELETES})
            play(trace, draw_schedule(trace, seed, features.split()))

    revert(monkeypatch)
    with pytest.raises(AssertionError, match=symptom):
        search()
