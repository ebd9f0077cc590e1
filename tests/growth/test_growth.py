"""No turn grows with the state. ``python -m tests.growth`` draws from all cases, and these tests judge a few."""

from typing import Final

import pytest

from refjs.core.subject.index import SubjectTree
from refjs.support.core_build import COMPILED
from tests.growth.judge import SIZE, draw_cases, judge_cases
from tests.growth.states import Setup

pytestmark = [
    pytest.mark.skipif(COMPILED, reason="compiled code cannot be traced"),
    pytest.mark.filterwarnings("ignore:This process.*fork:DeprecationWarning"),
]

_FORMER_FAULTS: Final = {
    Setup(("bytes",)): ["pull, everything", "direct get, batch"],
    Setup(("pending",), retention="interest"): [
        "consumer delete",
        "ack all",
        "ack, oldest in progress",
        "consumer update, ack_wait",
    ],
    Setup(("consumers",)): ["stream delete, waiting pulls", "timers"],
    Setup(("consumers",), replicas=3): ["step down"],
    Setup(("streams",), replicas=3): ["account info", "meta step down"],
    Setup(("subjects",)): [
        "consumer create, last_per_subject",
        "stream info, some subjects",
        "checkpoint",
        "message erase",
        "publish, atomic batch with an expected wildcard",
    ],
    Setup(("keys",)): ["publish, every key", "direct get, every key"],
    Setup(("keys",), replicas=3): ["checkpoint"],
    Setup(("filters", "keys"), storage="memory"): ["publish, every key with waiting pulls", "pull, many filters"],
    Setup(("readers", "messages"), storage="memory"): ["purge, filter", "publish, burst at max_msgs"],
    Setup(("subscriptions",), storage="memory", settings="many permissions"): ["connect and leave"],
    Setup(("tail",), replicas=3): ["checkpoint"],
    Setup(("messages",), replicas=3): ["publish, rollup all"],
}


def _list_findings(setup: Setup, operations: list[str], size: int = SIZE) -> list[str]:
    return [f"{case}: {finding}" for case, findings in judge_cases(setup, operations, size) for finding in findings]


@pytest.mark.long
@pytest.mark.parametrize("setup", _FORMER_FAULTS, ids=lambda setup: "-".join(setup.directions))
def test_operation_that_once_stalled_the_server_does_not_grow(setup: Setup) -> None:
    """Each of these once had a turn whose work or memory was proportional to the state."""
    assert _list_findings(setup, _FORMER_FAULTS[setup]) == []


@pytest.mark.long
def test_large_ack_that_asks_every_reader_does_not_grow() -> None:
    """Its total work is the product of both directions, so the states are smaller than usual."""
    setup = Setup(("readers", "messages"), storage="memory", retention="interest")
    assert _list_findings(setup, ["ack all, last reader"], SIZE // 3) == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(60))
def test_drawn_case_does_not_grow(seed: int) -> None:
    """A sample of all cases."""
    ((setup, operations),) = draw_cases(seed, 1, 1)
    assert _list_findings(setup, operations) == []


@pytest.mark.long
def test_judge_finds_a_scan_without_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """If the subject index is scanned in one piece, the longest turn of a request for subjects grows."""
    scan = SubjectTree.scan
    monkeypatch.setattr(SubjectTree, "scan", lambda tree, pattern, _size: scan(tree, pattern, 1 << 30))

    (finding,) = _list_findings(Setup(("subjects",), storage="memory"), ["stream info, some subjects"])

    assert "the longest turn grew" in finding
