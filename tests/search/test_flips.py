"""One flipped bit in a cleanly stopped store loses at most one message, and changes nothing else."""

from pathlib import Path
from typing import Any, Final

import pytest

from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import random_trace
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace, read
from refjs.core.engine.logs import LocalLogs
from refjs.core.replica.stream_log import StreamLog
from tests.search import flips

_KINDS: Final[dict[str, dict[str, Any]]] = {
    "limits": {"max_msgs": 20},
    "interest": {"retention": "interest"},
    "work queue": {"retention": "workqueue"},
    "counter": {"allow_msg_counter": True},
    "key-value": {"max_msgs_per_subject": 2, "allow_msg_ttl": True, "subject_delete_marker_ttl": 10**12},
    "compressed": {"compression": "s2"},
}


def _use_stream(kind: str) -> Trace:
    builder = TraceBuilder()
    builder.create(storage="file", **_KINDS[kind])
    builder.ask(
        "CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": {"durable_name": "C", "ack_policy": "explicit"}}
    )
    for number in range(30):
        # A server compresses only files of a certain size.
        headers = {"Nats-Incr": "1"} if kind == "counter" else {"Padding": "".join(map(str, range(number, 1000)))}
        builder.publish(f"%.{number % 7}", headers=headers)
    builder.ask("CONSUMER.MSG.NEXT.%S.C", {"batch": 5}, kind="pull")
    builder.ack("%S.C", 1, "+ACK")
    builder.ask("STREAM.MSG.DELETE.%S", {"seq": 29, "no_erase": True})
    return builder.trace()


@pytest.mark.parametrize("kind", _KINDS)
def test_flipped_bit_in_a_used_stream_loses_at_most_one_message(kind: str) -> None:
    """The seeds stop the server both at once and after it has become idle."""
    verdicts = [flips.decide(_use_stream(kind), seed) for seed in range(3)]
    assert [(each.failure, "damage" in each.features) for each in verdicts] == [("", True)] * 3


@pytest.mark.parametrize("option", [Option.COPIES, Option.CONSUMERS, Option.HEADERS])
def test_flipped_bit_after_a_generated_trace_loses_at_most_one_message(option: Option) -> None:
    """``make search`` gives the same judge new traces."""
    verdicts = [flips.decide(random_trace(0, number, {**flips.FIXED, option: True}), number) for number in range(6)]
    assert [each.failure for each in verdicts if each.failure] == []
    assert any("damage" in each.features for each in verdicts)


@pytest.mark.parametrize("kind", ["counter", "work queue"])
def test_judge_fails_a_server_that_writes_no_checkpoint(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Such a server replays the whole history of the stream."""
    monkeypatch.setattr(LocalLogs, "prepare_restart", LocalLogs.flush)
    monkeypatch.setattr(StreamLog, "needs_checkpoint", lambda _: False)
    assert any(flips.decide(_use_stream(kind), seed).failure for seed in range(5))


def test_shutdown_writes_a_checkpoint_after_messages_that_compaction_has_moved() -> None:
    """Otherwise, damage to such a message looks like a damaged end of the log, which skips sequences."""
    found = read(Path(__file__).with_name("found") / "flips-compaction-before-shutdown.json")
    assert flips.decide(found, 58).failure == ""
