"""Groups the scenarios that a library did not pass by their probable cause."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from refjs.conform.client.record import Harm
from refjs.conform.client.suite import Outcome

_LINES_BEFORE_FAULT: Final = 2
_LAST_LINES: Final = 10


class Finding(NamedTuple):
    """The scenarios with one harm and one cause. The first is the simplest."""

    harm: Harm
    cause: str
    outcomes: list[Outcome]

    @property
    def title(self) -> str:
        """The harm and its cause, such as ``stall after a reconnect``."""
        return f"{self.harm} {self.cause}"


def group_by_cause(outcomes: Sequence[Outcome]) -> list[Finding]:
    """Return the findings, in the order of ``Harm``, but with slow recoveries and reported errors last.

    If a workload shows the same harm with only a part of a scenario's effects, or with none, that part is the cause.
    """
    harmed = sorted((each for each in outcomes if each.harm), key=lambda each: len(each.scenario.effects))
    findings: dict[tuple[Harm, str], Finding] = {}
    for outcome in harmed:
        assert outcome.harm is not None
        simplest = next(each for each in harmed if _explains(each, outcome)).scenario
        causes = [each.cause or f"`{name}`" for name, each in zip(simplest.fault_names, simplest.faults, strict=True)]
        cause = (
            f"after {' and '.join(causes)}" if simplest.effects else f"in `{simplest.workload_name}` without a fault"
        )
        findings.setdefault((outcome.harm, cause), Finding(outcome.harm, cause, [])).outcomes.append(outcome)
    order = sorted(Harm, key=lambda harm: harm in (Harm.SLOW, Harm.GAVE_UP))
    return sorted(findings.values(), key=lambda each: (order.index(each.harm), -len(each.outcomes)))


def _explains(simpler: Outcome, outcome: Outcome) -> bool:
    is_alike = (simpler.harm, simpler.scenario.workload_name) == (outcome.harm, outcome.scenario.workload_name)
    return is_alike and all(each in outcome.scenario.effects for each in simpler.scenario.effects)


def is_fault_line(line: str) -> bool:
    """Return whether a line of a transcript describes a fault."""
    return " s FAULT " in line[:16]


def split_at_fault(lines: list[str]) -> tuple[list[str], list[str]]:
    """Split a transcript just before its first fault, or else before its last lines."""
    faults = (index - _LINES_BEFORE_FAULT for index, line in enumerate(lines) if is_fault_line(line))
    start = max(0, next(faults, len(lines) - _LAST_LINES))
    return lines[:start], lines[start:]
