"""Finds out which feature levels a server has, and which basic operations are broken, before any other test runs.

The vectors in the ``basics`` area run first. Some detect which feature levels the server supports.
The others check a basic operation, so that a fault in that operation is reported once, under its own rule.
"""

import re
import secrets
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import field, replace
from typing import Final, NamedTuple, final

from refjs.conform import corpus
from refjs.conform.corpus import NO_FEATURE, OTHER_RELEASE, Entry, Profile
from refjs.conform.language.vector import Expect, Pub, Recv, Request, Vector
from refjs.conform.levels import BASICS, Level, highest_level, level_of_vector, levels_needed_by_vector
from refjs.conform.owned.server_pool import NO_SETTING, ServerPool
from refjs.conform.running.interpreter import CLOSED
from refjs.conform.running.run import (
    BLOCKED,
    NO_LEVEL,
    LinkFactory,
    Outcome,
    Report,
    Verdict,
    probe_version_and_features,
    run,
)
from refjs.conform.running.selection import SUBSCRIPTIONS, Selection
from refjs.core.lazy_dataclass import dataclass
from refjs.support.internal_error import InternalError

_RAW_DELIVERY: Final = re.compile(r"^H?MSG ", re.MULTILINE)
_RAW_REPLY: Final = re.compile(r"^(?:MSG(?: \S+){4}|HMSG(?: \S+){5})\r$", re.MULTILINE)


def _expects_raw_text(vector: Vector, raw: re.Pattern[str]) -> bool:
    return any(isinstance(step, Recv) and raw.search(step.text or "") for step in vector.flat_steps)


def _expects_message_delivery(vector: Vector) -> bool:
    return any(isinstance(step, Request | Expect) for step in vector.flat_steps) or _expects_raw_text(
        vector, _RAW_DELIVERY
    )


def _uses_replies(vector: Vector) -> bool:
    replies = (isinstance(step, Request) or (isinstance(step, Pub) and step.reply) for step in vector.flat_steps)
    return any(replies) or _expects_raw_text(vector, _RAW_REPLY)


class _Basic(NamedTuple):
    """The meaning of one vector of the ``basics`` area."""

    optional: bool = False
    """Whether a failure means that the server lacks the vector's level, rather than that the server has a bug."""
    is_used_by: Callable[[Vector], bool] | None = None
    """Selects the vectors that rely on this one. By default, these are the vectors that need its level."""


_STAGES: Final[tuple[Mapping[str, _Basic], ...]] = (
    {"delivery": _Basic(is_used_by=_expects_message_delivery)},
    {
        **{name: _Basic(is_used_by=uses) for name, uses in SUBSCRIPTIONS.items()},
        "reply": _Basic(is_used_by=_uses_replies),
        "headers": _Basic(),
        "authentication": _Basic(optional=True),
        "routing": _Basic(optional=True),
    },
    {"streams": _Basic()},
    {"stream_delete": _Basic()},
    dict.fromkeys(
        ("pull_consumers", "push_consumers", "key_value", "object_store", "mirrors", "extensions"),
        _Basic(optional=True),
    ),
)
"""The basic vectors by file name. Each stage relies on the stages before it."""
_BY_NAME: Final = {name: basic for stage in _STAGES for name, basic in stage.items()}


@final
@dataclass(slots=True)
class Survey:
    """The levels that a server lacks, and the basic vectors that it fails."""

    profile: Profile
    wanted: frozenset[Level]
    """The levels that the user asked for. If the set is empty, every level that the server has is tested."""
    absent: set[Level] = field(default_factory=set)
    broken: list[Entry] = field(default_factory=list)
    leftovers: list[str] = field(default_factory=list)
    errors: list[InternalError] = field(default_factory=list)
    _outcomes: dict[str, Outcome] = field(default_factory=dict)

    @property
    def tests_worth_running(self) -> Selection:
        """The generated tests that are worth running on this server."""
        levels = {_level_blocked_by_failure(entry) for entry in self.broken if entry.name not in SUBSCRIPTIONS}
        # Generated tests expect the responses of a standalone server.
        if "jetstream" not in self.profile.features or self.profile.clustered:
            levels.add(Level.STREAMS)
        avoided = frozenset(entry.name for entry in self.broken if entry.name in SUBSCRIPTIONS)
        return Selection(frozenset(self.absent | levels), self.wanted, avoided)

    def split_pending_and_decided(self, entries: Iterable[Entry]) -> tuple[list[Entry], list[Outcome]]:
        """Return the vectors that still have to run, and the outcomes of the vectors that ran or cannot run.

        Vectors of levels that the user did not ask for are omitted, unless they explain why others cannot run.
        """
        left, decided = [], []
        for entry in entries:
            if self.wanted and level_of_vector(entry.vector) not in self.wanted and entry not in self.broken:
                continue
            outcome = self._outcomes.get(entry.vector.id) or self._skip_if_prerequisite_missing(entry)
            if outcome is None:
                left.append(entry)
            else:
                decided.append(outcome)
        return left, decided

    def runnable_vectors(self, entries: Iterable[Entry]) -> Iterator[Entry]:
        """Yield the generated vectors that rely on no broken operation."""
        return (entry for entry in entries if not self.broken or self._skip_if_prerequisite_missing(entry) is None)

    def should_run_basic(self, basic: Entry) -> bool:
        """Return whether a basic vector can run, and whether its result can matter for the wanted levels."""
        is_relevant = (
            not (self.wanted and basic.vector.required_server_control) or level_of_vector(basic.vector) in self.wanted
        )
        return is_relevant and self._skip_if_prerequisite_missing(basic) is None

    def _skip_if_prerequisite_missing(self, entry: Entry) -> Outcome | None:
        needed = levels_needed_by_vector(entry.vector)
        if lacking := needed & self.absent:
            return Outcome(entry, Verdict.SKIPPED, f"{NO_LEVEL}{highest_level(lacking)}")
        for basic in self.broken:
            is_used_by = _BY_NAME[basic.name].is_used_by
            if level_of_vector(basic.vector) in needed if is_used_by is None else is_used_by(entry.vector):
                return Outcome(entry, Verdict.SKIPPED, f"{BLOCKED}{basic.vector.id}")
        return None

    def record_outcome(self, outcome: Outcome, required: Collection[Level]) -> None:
        """Record the outcome of a basic vector. A level in ``required`` is broken, not absent, if its vector fails.

        The failure that shows an absent level stays a failure, because a feature that a change has broken completely
        looks the same. Only a server without JetStream is not expected to form a cluster.
        """
        entry, level = outcome.entry, level_of_vector(outcome.entry.vector)
        is_accepted = lacks = outcome.reason.startswith((NO_FEATURE, OTHER_RELEASE, NO_SETTING))
        if _has_failed(outcome):
            assert outcome.failure is not None
            # A server that only lacks a feature does not drop the client for asking.
            lacks = _BY_NAME[entry.name].optional and level not in required and outcome.failure.actual != CLOSED
            if not lacks:
                self.broken.append(entry)
            is_accepted = lacks and level is Level.CLUSTERING and "jetstream" not in self.profile.features
        if lacks:
            self.absent.add(level)
        if is_accepted:
            outcome = Outcome(entry, Verdict.SKIPPED, f"{NO_LEVEL}{level}", outcome.failure, outcome.transcript)
        self._outcomes[entry.vector.id] = outcome

    def merge_outcomes(self, report: Report, decided: Iterable[Outcome]) -> Report:
        """Return ``report`` with the outcomes that ``split_pending_and_decided`` returned."""
        return replace(
            report,
            outcomes=[*decided, *report.outcomes],
            leftovers=[*self.leftovers, *report.leftovers],
            errors=[*self.errors, *report.errors],
        )


def _level_blocked_by_failure(entry: Entry) -> Level:
    """Return the level that no generated test may need if a basic vector has failed. All of them need streams."""
    level = level_of_vector(entry.vector)
    return Level.STREAMS if level is Level.CORE else level


def _has_failed(outcome: Outcome) -> bool:
    return outcome.verdict in {Verdict.FAILED, Verdict.EXPECTED}


def run_basic_vectors(
    connect: LinkFactory,
    *,
    pool: ServerPool | None = None,
    release: str | None = None,
    wanted: Collection[Level] = (),
    baseline: Mapping[str, str] | None = None,
) -> Survey:
    """Run the basic vectors. Raise ``TargetError`` if the server is unreachable.

    The server must have the levels in ``wanted``. If the target lists several servers, they must form a cluster.
    """
    found = Survey(probe_version_and_features(connect, release), frozenset(wanted))
    required = {*wanted, *([Level.CLUSTERING] if found.profile.clustered else [])}
    basics = {
        entry.name: entry
        for entry in corpus.load_vectors(sorted((corpus.VECTORS / BASICS).glob("*.json")), trusted=True)
    }

    def check(entries: list[Entry]) -> list[Outcome]:
        if not entries:
            return []
        salt, jobs = secrets.token_hex(8), len(entries)
        report = run("", connect, entries, salt=salt, jobs=jobs, baseline=baseline, pool=pool, release=release)
        found.leftovers += report.leftovers
        found.errors += report.errors
        return report.outcomes

    for stage in _STAGES:
        entries = [basics[name] for name in stage if found.should_run_basic(basics[name])]
        outcomes = check(entries)
        # A wrong verdict here would hide a whole level, so each failure is confirmed. Cluster vectors already retry.
        again = check([each.entry for each in outcomes if _has_failed(each) and not each.entry.vector.servers])
        for outcome in {each.entry.name: each for each in [*outcomes, *again]}.values():
            found.record_outcome(outcome, required)
    return found
