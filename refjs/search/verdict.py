"""The verdict of a search, as an exit code, a headline and JSON."""

from typing import NamedTuple

from refjs.support.exit_codes import Exit
from refjs.support.headline import print_headline
from refjs.support.terminal import make_console
from refjs.support.verdict_kind import Kind


class Verdict(NamedTuple):
    """The result of a search. ``kind`` is None if the search was inconclusive."""

    code: Exit
    kind: Kind | None
    headline: str
    """The result in words, such as ``failed: an acknowledged message was lost``."""

    @classmethod
    def passed(cls, reason: str) -> Verdict:
        """Return the verdict of a search that examined enough, and found nothing."""
        return cls(Exit.PASSED, Kind.OK, f"passed: {reason}")

    @classmethod
    def inconclusive(cls, reason: str) -> Verdict:
        """Return the verdict of a search that confirmed no failure, but cannot pass."""
        return cls(Exit.INCONCLUSIVE, None, f"inconclusive: {reason}")

    @classmethod
    def failed(cls, reason: str, kind: Kind = Kind.SAFETY) -> Verdict:
        """Return the verdict of a search that confirmed a failure."""
        return cls(Exit.FAILED, kind, f"failed: {reason}")

    @property
    def is_failure(self) -> bool:
        """Whether the search found something, which an interrupt does not undo."""
        return self.kind not in (Kind.OK, None)

    @property
    def word(self) -> str:
        """The beginning of the headline, such as ``passed``."""
        return self.headline.partition(":")[0]

    def as_json(self) -> dict[str, object]:
        """Return the fields that the JSON result of every search has."""
        interrupted = {"interrupted": True} if self.code is Exit.INTERRUPTED else {}
        return {"verdict": self.kind or "inconclusive", **interrupted}

    def print_headline(self, *, stderr: bool = False) -> None:
        """Print the headline. It belongs on standard error if standard output holds JSON."""
        print_headline(make_console(stderr=stderr), self.kind or Kind.STUCK, self.headline)
