"""The scenario ``flow_control`` passes, and it finds each way in which flow control has gone wrong."""

from collections.abc import Callable
from typing import Final

import pytest

from refjs.core.engine import undeliverable
from refjs.core.engine.flow_control import FlowControl
from refjs.core.engine.output import Output
from refjs.core.engine.outputs import Outputs
from refjs.core.engine.receipts import Receipt
from refjs.core.jetstream.consumers.sent_deliveries import SentDeliveries
from refjs.core.jetstream.streams.atomic_batches import AtomicBatches
from sim.checkers.verdict import Kind
from sim.deployments import leaf_port
from sim.deployments.flow.situations import SITUATIONS
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run

pytestmark = pytest.mark.req("PRO-LIV-002", "STR-PUB-010", "CON-DLV-011")

SCENARIO: Final = SCENARIOS["flow_control"]
NAMES: Final = [each.__name__ for each in SITUATIONS]
READS_THAT_AWAIT_A_LEASE: Final = (26, 74)
FORMER_FALSE_ALARMS: Final = (7011138, 7011279)
type Inject = Callable[[pytest.MonkeyPatch], None]


@pytest.mark.parametrize(
    "seed",
    [
        *range(2 * len(NAMES)),
        *READS_THAT_AWAIT_A_LEASE,
        *FORMER_FALSE_ALARMS,
        *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(100, 500)),
    ],
)
def test_slow_party_slows_only_itself(seed: int) -> None:
    """Every situation ends without a violation."""
    result = run(SCENARIO, seed).result
    assert result.kind is Kind.OK, result
    assert result.verdicts[-1].examined > 5


def _ignore_progress(patch: pytest.MonkeyPatch) -> None:
    record = Output.record_report
    patch.setattr(Output, "record_report", lambda output, left, _, *rest: record(output, left, 0, *rest))


def _pause_for_any_full_link(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Outputs, "is_behind_full_links", lambda outputs, *_: any(each.is_link for each in outputs.full))


def _answer_every_read(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(FlowControl, "has_room_for_reply", lambda *_: True)
    patch.setattr(FlowControl, "_lacks_room", lambda *_: False)


def _pause_nobody(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(FlowControl, "pause_sender_if_needed", lambda *_: None)


def _hold_any_batch(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(AtomicBatches, "_check_room", lambda *_: None)


def _repeat_all_deliveries(patch: pytest.MonkeyPatch) -> None:
    repeat = SentDeliveries._repeat
    patch.setattr(SentDeliveries, "_repeat", lambda sent, _: repeat(sent, [*sent._consumer.unconfirmed.values()]))


def _repeat_for_all_members(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Receipt, "may_have_missed", lambda *_: True)


def _limit_the_hub(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(leaf_port, "HUB_PAYLOAD_MAX", 8 << 10)


def _drop_large_replies_silently(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(undeliverable, "refuse_for_size", lambda *_: None)


@pytest.mark.long
@pytest.mark.parametrize(
    ("inject", "situation", "finding"),
    [
        (_ignore_progress, "cross_slow_link", "had arrived"),
        (_pause_nobody, "cross_slow_link", "write buffers"),
        (_pause_for_any_full_link, "publish_past_frozen_subscriber", "a reply within 100 ms"),
        (_answer_every_read, "send_burst_of_reads", "write buffers"),
        (_hold_any_batch, "fill_atomic_batches", "were open"),
        (_repeat_all_deliveries, "abandon_large_pull", "no repeat"),
        (_repeat_for_all_members, "abandon_queue_group", "no repeat"),
        (_limit_the_hub, "request_large_reply_over_leaf", "there was none"),
        (_drop_large_replies_silently, "request_large_reply_over_leaf", "there was none"),
        (_pause_nobody, "flood_stream_without_quorum", "backlog of HUB"),
    ],
)
def test_planted_bug_is_found(inject: Inject, situation: str, finding: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each bug is reported within twelve runs of its situation."""
    inject(monkeypatch)
    results = (run(SCENARIO, seed).result for seed in range(NAMES.index(situation), 12 * len(NAMES), len(NAMES)))
    assert any(finding in text for result in results for verdict in result.verdicts for text in verdict.findings)
