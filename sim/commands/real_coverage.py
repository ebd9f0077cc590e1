"""Says how much a search of real clusters has examined, and decides whether that is enough for it to pass."""

from typing import Final

from refjs.support.wording import format_count
from sim.real.search.scheduler import Search

_PLANS_NEEDED: Final = 20
_UNDECIDED_MAX: Final = 0.1
_DROPPED_MAX: Final = 0.25
"""The share of the plays that may be lost, for example to an overloaded machine. Other plays replace them."""


def describe_coverage(search: Search, *, has_control: bool) -> str:
    """Return sentences that say how much was examined, and what the result means without a control."""
    plays = f"{format_count(search.played, 'plan')} and {format_count(search.replayed, 'replay')}"
    examined = f"Examined {plays}. {format_count(_count_undecided(search), 'failure')} stayed undecided."
    if has_control:
        return examined
    return f"{examined} This search lists old failures as well as new ones. A gate needs --control."


def list_doubts(search: Search, runs: int | None) -> list[str]:
    """Return a sentence for each reason why a search without a finding cannot pass. ``runs`` is that of ``--runs``."""
    doubts, needed = [], min(_PLANS_NEEDED, runs or _PLANS_NEEDED)
    undecided, dropped = _count_undecided(search), search.obstacles.total()
    if search.played < needed:
        doubts.append(
            f"Only {search.played:,} of the {format_count(needed, 'plan')} that a pass needs could be examined."
        )
    elif undecided > _UNDECIDED_MAX * search.played:
        doubts.append(f"{undecided:,} of {format_count(search.played, 'plan')} stayed undecided.")
    if dropped > _DROPPED_MAX * (search.played + search.replayed):
        doubts.append(f"{format_count(dropped, 'play')} did not count.")
    doubts += [
        f"The failure `{each.harm}` recurred, and its comparison with the control did not finish."
        for each in search.findings.all
        if each.counts is not None and each.counts.needs_round and each.counts.candidate > 1
    ]
    return doubts


def _count_undecided(search: Search) -> int:
    """Count the failures that were not confirmed, and that the control was not seen to share."""
    return sum(not each.is_confirmed and not each.is_shared for each in search.findings.all)
