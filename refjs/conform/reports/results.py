"""The results of a run or a hunt, before they are grouped into findings."""

from dataclasses import field
from typing import final

from refjs.conform.connections.redaction import Secrets
from refjs.conform.deviation import Deviation
from refjs.conform.releases import reference_release_for
from refjs.conform.reports.changed_lines import ChangeCoverage
from refjs.conform.reports.coverage import Searched
from refjs.conform.running.run import Report
from refjs.core.lazy_dataclass import dataclass
from refjs.support.internal_error import InternalError


@final
@dataclass(slots=True, kw_only=True)
class Results:
    """Everything that a report describes.

    ``url`` and ``start`` say how to reach or start the server in order to run the reproductions, of which ``jobs`` run
    at a time. If both are None, no reproduction is run. ``url`` and ``start`` may contain secrets.
    """

    url: str | None = None
    start: str | None = None
    control: str | None = None
    """The command that starts the control. If it is set, each failure is a difference from that server."""
    control_version: str = ""
    control_features: frozenset[str] = frozenset()
    jobs: int = 8
    deadline: float = float("inf")
    """The monotonic time after which no further reproduction starts."""
    verdicts: Report | None = None
    failures: list[Deviation] = field(default_factory=list)
    known: list[Deviation] = field(default_factory=list)
    """The shortest failure for each known difference that appeared. These are not in ``failures``."""
    fixes: list[Deviation] = field(default_factory=list)
    """The differences from the control in which refjs agrees with the candidate. These are not in ``failures``."""
    searches: list[Searched] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    """One sentence for each event because of which the run cannot pass."""
    errors: list[InternalError] = field(default_factory=list)
    untried: list[str] = field(default_factory=list)
    """One sentence for each part of a hunt that did not run."""
    random_traces: list[dict[str, str | int]] = field(default_factory=list)
    """The kind of each search of a hunt, and the number of random traces that it examined."""
    change: ChangeCoverage | None = None
    """The changed lines that ran, if the user has passed a diff."""
    interrupted: bool = False
    is_random_only: bool = False
    """Whether only the few vectors ran that detect the levels."""

    @property
    def can_run_reproductions(self) -> bool:
        """Whether there is a usable server for the reproductions, and the user has not asked to stop."""
        is_spoilt = self.verdicts is not None and (bool(self.verdicts.lost) or self.verdicts.captured)
        return not self.interrupted and (self.start is not None or (self.url is not None and not is_spoilt))

    @property
    def secrets(self) -> Secrets:
        """The secrets in the URL and in the commands."""
        return Secrets.from_target(self.url, " ".join(filter(None, (self.start, self.control))))

    @property
    def release(self) -> str | None:
        """The release that the user chose instead of the one that the server reports, or else None."""
        if (
            self.verdicts is None
            or reference_release_for(self.verdicts.profile.version) == self.verdicts.profile.checked_as
        ):
            return None
        return self.verdicts.profile.checked_as
