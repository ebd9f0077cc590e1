"""The record of one way in which a server's behaviour differs from the reference."""

from collections.abc import Sequence
from enum import StrEnum, unique
from typing import final

import msgspec

from refjs.conform.clusters.actions import ClusterTrace
from refjs.conform.language.imitation import Imitation
from refjs.conform.language.matching import Json
from refjs.conform.language.vector import Vector
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.trace import Step, Trace
from refjs.search.confirmation import Counts


@unique
class Severity(StrEnum):
    """How much a difference matters, from most to least."""

    SECURITY = "security"
    DATA = "data-loss"
    CLIENTS = "breaks-clients"
    APPLICATION = "may-matter"
    IMITATION = "imitation"


@final
class Deviation(msgspec.Struct, frozen=True, kw_only=True):
    """A *failure*, which is one difference in one test, or a *finding*, which is a group of failures with one cause.

    A finding has the fields of its clearest failure, and lists all its failures in ``failures``.

    ``lane`` names the vector step, request or subscription whose messages differ, and ``place`` is the path of the
    differing value within those messages. ``expected`` is the value that refjs sends, and ``came`` is the value that
    the tested server sent. For a trace, ``reference`` and ``answer`` hold all messages that refjs and the tested server
    sent to that request or subscription.
    """

    id: str = ""
    """The ID in reports and baselines. It depends only on the test and the kind of difference."""
    rules: Sequence[str]
    """The IDs of the rules that the failed test checks, with the most relevant rule first."""
    title: str
    """The title of the vector or generated case, or an empty string for a random trace."""
    severity: Severity = Severity.APPLICATION
    imitation: Imitation | None = None
    trace: Trace | None = None
    """The trace that failed, or from which the failed vector was generated."""
    operations: ClusterTrace | None = None
    """The trace of a cluster that failed. ``lane`` is then the kind of view, and ``title`` says whose view it is."""
    suspects: Sequence[Trace] = ()
    """The traces that were running when the server crashed, if the crash could not be traced to one of them."""
    vector: str = ""
    """The ID of the failed vector."""
    test: Vector | None = None
    """The failed vector itself."""
    mismatch: Mismatch | None = None
    """The first difference that the comparison of a trace found."""
    minimal: bool = False
    """Whether the trace was shrunk, so that each of its settings is needed to show the difference."""
    step: Step | None = None
    """The step that got the wrong response. If it is None, the step is looked up in ``trace`` by ``lane``."""
    earlier: Sequence[Step] = ()
    """The requests, subscriptions and restarts of the test, up to the point at which it failed."""
    lane: str = ""
    place: str = ""
    expected: Json = None
    came: Json = None
    reference: Sequence[Json] = ()
    answer: Sequence[Json] = ()
    explains: int = 1
    """The number of tests that failed in this way."""
    failures: Sequence[Deviation] = ()
    evidence: str = ""
    """The reason why a failure belongs to its finding."""
    releases: Sequence[str] = ()
    """The nats-server releases that are known to fail the same vector."""
    missing: bool = False
    """Whether the server lacks the tested feature entirely."""
    fatal: bool = False
    """Whether the test crashes or hangs the server."""
    log: str = ""
    """The end of the server's output after a crash, if refjs started the server."""
    needs: str = ""
    """What the test needs besides requests: ``time``, ``restart``, ``cluster``, or an empty string for nothing."""
    seconds: float = 0.0
    """The number of seconds from the start of the hunt until the difference was found."""
    excused: str | None = None
    """The reason that the baseline gives, or None if the baseline does not cover the failure or the whole finding."""
    known: str = ""
    """The description of the known difference that has this trace and this symptom."""
    counts: Counts | None = None
    """The plays on the candidate and on the control. In a probable fix, ``came`` is the control's value."""
    reproduced: bool | None = None
    """Whether the finding's reproduction showed the difference again, or None if it was not run."""

    @property
    def is_fix(self) -> bool:
        """Whether this is a failure of the control, which the candidate does not have."""
        return self.counts is not None and self.counts.is_fix

    @property
    def is_concise(self) -> bool:
        """Whether the test has no spare steps, because a person wrote it or because it was shrunk."""
        return self.minimal or self.trace is None

    @property
    def expects_control(self) -> bool:
        """Whether ``expected`` is the control's value. A vector has its own expectation."""
        return self.counts is not None and not self.is_fix and self.test is None

    def describe_plays(self) -> str:
        """Return how often each server showed this failure, and with which of them refjs agrees."""
        assert self.counts is not None, "only a comparison with a control has counts"
        _, candidate, control, rounds = self.counts
        plays = f"{rounds - control} of {rounds} plays, and the candidate in {rounds - candidate} of {rounds}"
        return (
            f"The control did this in {plays}. refjs agrees with the candidate."
            if self.is_fix
            else self.counts.describe()
        )

    @property
    def vectors(self) -> list[str]:
        """The IDs of all failed vectors that belong to this finding."""
        return list(dict.fromkeys(each.vector for each in self.failures or [self] if each.vector))

    @property
    def other_differing_paths(self) -> list[str]:
        """The paths of the other values that differ in the same test."""
        same = (each for each in self.failures if each.test is self.test and each.trace is self.trace)
        paths = (each.place.partition("].")[2].removeprefix("json.") for each in same if each.place != self.place)
        return [path for path in dict.fromkeys(paths) if path not in {"", "json"}]
