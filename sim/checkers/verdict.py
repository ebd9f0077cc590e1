"""The result types of the checkers: whether a property held, and a description of each violation."""

import re
from dataclasses import dataclass, field
from typing import Final, NewType, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.support.verdict_kind import Kind as Kind  # noqa: PLC0414 - a public name of this module

FINDINGS_SHOWN: Final = 10

Finding = NewType("Finding", str)
"""The text of one violation. A checker builds it with ``format_violation``, so that the text explains itself."""


SEVERITY: Final = (Kind.SAFETY, Kind.STUCK, Kind.LIVENESS, Kind.ALLOWED_LOSS, Kind.OK)
"""The kinds of verdict, from most to least severe."""


@final
@dataclass(frozen=True, slots=True)
class Verdict:
    """The verdict on one property.

    ``examined`` is the number of items that the checker inspected. A verdict with no examined items does not show that
    the property holds.
    """

    property_id: str
    title: str
    kind: Kind
    examined: int
    findings: tuple[str, ...] = ()
    note: str = ""
    latest: tuple[str, ...] = field(default=(), compare=False, repr=False)
    """The last finding for each request that went wrong, including the requests that ``findings`` omits."""

    @property
    def ok(self) -> bool:
        """Whether the property held."""
        return self.kind is Kind.OK

    @property
    def label(self) -> str:
        """The verdict as a short label, which is "not checked" if the history had no evidence for the property."""
        return self.kind.value if self.examined or not self.ok else "not checked"


@final
@dataclass(frozen=True, slots=True)
class CheckResult:
    """The verdicts on one history. The overall result is the most severe verdict."""

    verdicts: tuple[Verdict, ...]

    @property
    def kind(self) -> Kind:
        """The most severe kind among the verdicts."""
        kinds = {verdict.kind for verdict in self.verdicts}
        return next((kind for kind in SEVERITY if kind in kinds), Kind.OK)


def format_violation(at: Nanos, request: object, *, expected: str, actual: str) -> Finding:
    """Describe a violation as ``<request>: expected <expected>, but at <time>, <actual>``.

    ``request`` names the client's request, the step of a trace or the server's action that went wrong. ``at`` is the
    time at which the wrong result was seen, and ``actual`` is a clause that states this result.
    """
    return Finding(f"{request}: expected {expected}, but at {seconds(at)}, {actual}")


def time_of_violation(finding: str) -> Nanos:
    """Return the time that ``format_violation`` wrote into a finding, or 0 for any other text."""
    found = re.search(r", but at (\d+)\.(\d{3}) s, ", finding)
    return int(found[1] + found[2]) * MILLISECOND if found else 0


def verdict_from_findings(
    property_id: str, title: str, findings: list[Finding], *, examined: int, **more: str
) -> Verdict:
    """Return an OK verdict if ``findings`` is empty, or else a violation of type ``kind`` (safety by default)."""
    kind = Kind(more.get("kind", Kind.SAFETY)) if findings else Kind.OK
    shown: list[str] = [*findings[:FINDINGS_SHOWN]]
    if len(findings) > FINDINGS_SHOWN:
        shown.append(f"and {len(findings) - FINDINGS_SHOWN} more")
    latest = {finding.partition(": expected ")[0]: finding for finding in sorted(findings, key=time_of_violation)}
    return Verdict(property_id, title, kind, examined, tuple(shown), more.get("note", ""), tuple(latest.values()))


def seconds(when: Nanos) -> str:
    """Format a time in seconds, with millisecond precision."""
    return f"{when // SECOND}.{when % SECOND // MILLISECOND:03} s"
