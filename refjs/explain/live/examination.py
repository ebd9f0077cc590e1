"""One examination of a server: optional listening, then the answer to a question or the list of problems."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from refjs.core.types.units import Nanos
from refjs.explain.live.listener import Listener
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain.live.monitoring import Monitoring
from refjs.explain.rules.answer import Explanation, Question, answer_question, format_decision
from refjs.explain.rules.facts import StreamFacts, UnseenError
from refjs.explain.rules.phrases import format_count
from refjs.explain.rules.problems import dedupe_and_add_fix_commands, find_problems

STATUSES: Final = ("ok", "warning", "critical", "unknown")
"""The status for each exit code, as monitoring checks define them."""
UNKNOWN: Final = 3
_SHOWN_PER_CAUSE: Final = 5


class Report(NamedTuple):
    """The result of an examination."""

    answer: Explanation
    unseen: list[str]
    exit_code: int
    scope: str
    """What was examined, if no question was asked."""

    def to_json(self) -> dict[str, object]:
        """Return the report as a JSON object."""
        return {"status": STATUSES[self.exit_code], **self.answer.to_json(), "unseen": self.unseen}

    def __str__(self) -> str:
        reasons = self.answer.reasons
        if not self.scope:
            return "\n".join(
                [str(self.answer) if reasons else "UNKNOWN: the server could not be examined.", *self.unseen]
            )
        verdict = format_count(len(reasons), "problem") if reasons else "nothing is unusual"
        lines = [f"{STATUSES[self.exit_code].upper()}: {verdict} in {self.scope}."]
        counts = Counter[str]()
        for each in reasons:
            counts[each.cause] += 1
            lines += (
                [f"\n[{each.severity.name.lower()}] {format_decision(each)}"]
                if counts[each.cause] <= _SHOWN_PER_CAUSE
                else []
            )
        lines += [
            f"\n--json lists all {count:,} problems with the cause `{cause}`."
            for cause, count in counts.items()
            if count > _SHOWN_PER_CAUSE
        ]
        return "\n".join([*lines, *self.unseen])


def listen_and_collect_facts(
    monitoring: Monitoring,
    question: Question,
    duration: Nanos,
    on_start: Callable[[], object],
    *,
    only_advisories: bool = False,
) -> LiveFacts:
    """Listen to what ``question`` concerns, and return the facts at the end. Ctrl-C ends the listening early."""
    before = LiveFacts(monitoring, consumer=question.consumer)
    try:
        streams = _select_streams(before, question)
    except UnseenError:
        return before
    listener = Listener(before, streams, only_advisories=only_advisories)
    with suppress(KeyboardInterrupt):
        on_start()
        monitoring.own.receive_until(duration, listener.has_reached_capture_limit)
    listener.unsubscribe_all()
    after = LiveFacts(monitoring, before.record, question.consumer)
    listener.add_final_findings(after)
    return after


def _select_streams(facts: LiveFacts, question: Question) -> list[StreamFacts] | None:
    if question.stream:
        return [stream] if (stream := facts.stream(facts.account, question.stream)) else []
    if question.subject:
        return facts.streams_for_subject(facts.account, question.subject.encode(errors="replace"))
    streams = facts.list_streams(facts.account)
    return [
        each for each in streams if question.consumer and not each.outage and question.consumer in each.consumers
    ] or None


def answer_or_list_problems(facts: LiveFacts, question: Question) -> Report:
    """Answer ``question``, or list the account's problems if it is empty. Raise ``QuestionError`` if it is invalid."""
    scope, is_blind = "", False
    try:
        if question == Question():
            streams, consumers = facts.list_streams(facts.account), 0
            answer = Explanation(find_problems(facts), [], is_complete=False)
            for each in streams:
                with suppress(UnseenError):
                    consumers += len(each.consumers)
            scope = f"{format_count(len(streams), 'stream')} and {format_count(consumers, 'consumer')}"
        else:
            answer = answer_question(facts, question)
    except UnseenError:
        answer, is_blind = (
            Explanation(dedupe_and_add_fix_commands(facts, facts.server_conditions()), [], is_complete=False),
            True,
        )
    worst = max((each.severity for each in answer.reasons), default=0)
    return Report(
        answer, list(facts.unseen), int(worst) or (UNKNOWN if is_blind or any(facts.unseen.values()) else 0), scope
    )
