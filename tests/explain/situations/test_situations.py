"""The first problem that ``refjs explain`` reports on nats-server is the injected cause, and its command removes it."""

import asyncio
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

import pytest

from tests.explain.situations import faults
from tests.explain.situations.faults import Kind
from tests.explain.situations.judge import Verdict, play
from tests.support.toolchains import nats_command

pytestmark = pytest.mark.peer

QUICK = (
    *(faults.killed_server, faults.lost_leaf_node, faults.origin_missing_in_one_domain),
    *(faults.subject_stored_on_a_leaf_node, faults.nak_loop, faults.handler_slower_than_the_ack_wait),
)


def list_misjudged(kinds: tuple[Kind, ...]) -> list[str]:
    """Use another process, because nats-py leaves the sockets to a killed server unclosed."""
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        return pool.submit(play_and_list_misjudged, kinds, nats_command()).result()


def play_and_list_misjudged(kinds: tuple[Kind, ...], nats: str) -> list[str]:
    """Play the situations at once, because they mostly wait."""

    async def play_all() -> list[Verdict]:
        return await asyncio.gather(*(play(kind, seed, None, nats) for seed, kind in enumerate(kinds)))

    verdicts = asyncio.run(play_all())
    return [
        str(each) for each in verdicts if not (each.is_right and each.is_advice_right) or each.report.answer.reasons[1:]
    ]


@pytest.mark.long
def test_quick_situations_have_the_injected_cause_as_their_only_problem() -> None:
    """They cover a killed server, leaf nodes, rates, and three commands."""
    assert list_misjudged(QUICK) == []


@pytest.mark.slow
@pytest.mark.parametrize("start", range(3))
def test_every_kind_of_situation_has_the_injected_cause_as_its_only_problem(start: int) -> None:
    """A healthy situation has no problem."""
    assert list_misjudged((*faults.FAULTS[start::3], faults.healthy)) == []
