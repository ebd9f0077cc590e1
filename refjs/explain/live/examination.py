"""One examination of a server: optional listening, then the answer to a question or the list of problems."""

import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from refjs.conform.connections.access import TargetError
from refjs.core.types.units import SECOND, Nanos
from refjs.explain.live.listener import Listener
from refjs.explain.live.live_facts import LiveFacts
from refjs.explain.live.memory import Memory
from refjs.explain.live.monitoring import Monitoring
from refjs.explain_rules.about_origins import find_domain
from refjs.explain_rules.answer import Explanation, Question, QuestionError, answer_question, format_decision
from refjs.explain_rules.effects import group_problems, group_reasons
from refjs.explain_rules.facts import StreamFacts, UnseenError
from refjs.explain_rules.phrases import backtick, join_first_few
from refjs.explain_rules.problems import dedupe_and_add_fix_commands, find_problems
from refjs.support.wording import format_count

STATUSES: Final = ("ok", "warning", "critical", "unknown")
"""The status for each exit code, as monitoring checks define them."""
UNKNOWN: Final = 3
_SHOWN_PER_CAUSE: Final = 5
_LAST_RECONNECTION: Final = 10 * SECOND
"""After the listening, connections that keep failing are opened again only for this long."""
_NO_ANSWER: Final = ("nothing_unusual", "other_domain")


class UsageError(QuestionError):
    """The flags contradict each other, so no server was asked."""


class Report(NamedTuple):
    """The result of an examination."""

    answer: Explanation
    unseen: list[str]
    exit_code: int
    scope: str
    """What was examined, if no question was asked."""
    server: str = ""
    """The server and the account that were examined."""
    unexamined: tuple[str, ...] = ()
    """What an examination with these flags does not look at, each with the way to look at it."""
    streams: int = 0
    consumers: int = 0
    account: str = ""
    is_partial: bool = False
    """Whether something that the verdict depends on could not be examined."""

    def to_json(self) -> dict[str, object]:
        """Return the report as a JSON object."""
        limits = {"unseen": self.unseen, "examined": self.server, "not_examined": list(self.unexamined)}
        return {"status": STATUSES[self.exit_code], **self.answer.to_json(), **limits}

    def __str__(self) -> str:
        lines = self._format_problems() if self.scope else self._format_answer()
        lines += ["", *self.unseen, f"Examined: {self.server}."]
        if self.exit_code in (0, UNKNOWN) and self.unexamined:
            lines += ["Not examined:", *(f"  - {each}" for each in self.unexamined)]
        return "\n".join(lines)

    def _format_answer(self) -> list[str]:
        if not self.answer.reasons:
            return ["UNKNOWN: the server could not be examined."]
        is_inconclusive = self.is_partial and self.exit_code == UNKNOWN
        return [*(["UNKNOWN: the examination is incomplete."] if is_inconclusive else []), str(self.answer)]

    def _format_problems(self) -> list[str]:
        reasons = self.answer.reasons
        verdict = format_count(len(reasons), "problem") if reasons else "nothing is unusual"
        if self.is_partial:
            verdict = f"the examination is incomplete, and found {verdict if reasons else 'no problem'}"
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
        return lines


def listen_and_collect_facts(
    monitoring: Monitoring,
    question: Question,
    duration: Nanos,
    on_start: Callable[[], object],
    *,
    only_advisories: bool = False,
    reconnect: Callable[[], Monitoring] | None = None,
) -> LiveFacts:
    """Listen to what ``question`` concerns, and return the facts at the end. Ctrl-C ends the listening early.

    If a connection is lost, ``reconnect`` opens new ones, and the listening goes on.
    """
    monitoring = monitoring._replace(memory=monitoring.memory or Memory())
    facts = LiveFacts(monitoring, consumer=question.consumer)
    try:
        listener: Listener | None = Listener(facts, _select_streams(facts, question), only_advisories=only_advisories)
    except UnseenError:
        return facts
    end, has_gap = 0, False
    while True:
        try:
            try:
                if not has_gap:
                    on_start()
                    end = monitoring.own.link.now() + duration
                _listen_until(end, monitoring, listener)
            except KeyboardInterrupt:
                end = 0
                _listen_until(end, monitoring, listener)
            break
        except TargetError:
            if reconnect is None or (has_gap and monitoring.own.link.now() >= end + _LAST_RECONNECTION):
                raise
        monitoring, listener, has_gap = _reconnect_until(end, monitoring, reconnect), None, True
        with suppress(UnseenError, TargetError):
            if monitoring.own.link.now() < end:
                facts = LiveFacts(monitoring, facts.record, question.consumer)
                listener = Listener(facts, _select_streams(facts, question), only_advisories=only_advisories)
    after = LiveFacts(monitoring, facts.record, question.consumer)
    after.has_listened = True
    if has_gap:
        after.record_unavailable_fact("all traffic", "the connection was lost and opened again")
    if listener is not None:
        listener.add_final_findings(after)
    return after


def _listen_until(end: Nanos, monitoring: Monitoring, listener: Listener | None) -> None:
    """Listen, and then check that the connections still work."""
    own = monitoring.own
    own.receive_until(end - own.link.now(), lambda: listener is not None and listener.has_reached_capture_limit())
    if listener is not None:
        listener.unsubscribe_all()
    for reader in filter(None, (own, monitoring.system)):
        reader.flush()


def _reconnect_until(end: Nanos, lost: Monitoring, reconnect: Callable[[], Monitoring]) -> Monitoring:
    while True:
        try:
            return reconnect()
        except TargetError:
            if (left := end - lost.own.link.now()) <= 0:
                raise
            time.sleep(min(left, SECOND) / SECOND)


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
    scope, is_blind, streams, consumers = "", False, list[StreamFacts](), 0
    try:
        if question == Question():
            answer = Explanation(group_problems(facts, find_problems(facts)), [], is_complete=False)
            streams = facts.list_streams(facts.account)
            for each in streams:
                with suppress(UnseenError):
                    consumers += len(each.consumers)
            scope = f"{format_count(len(streams), 'stream')} and {format_count(consumers, 'consumer')}"
        else:
            answer = answer_question(facts, question)
            answer = replace(answer, reasons=group_reasons(facts, answer.reasons))
    except UnseenError:
        conditions = dedupe_and_add_fix_commands(facts, facts.server_conditions())
        answer, is_blind = Explanation(group_problems(facts, conditions), [], is_complete=False), True
    worst = max((each.severity for each in answer.reasons), default=0)
    is_unexplained = any(each.cause in _NO_ANSWER for each in answer.reasons[:1])
    is_partial = is_blind or any(facts.unseen.values())
    exit_code = int(worst) or (UNKNOWN if is_partial or is_unexplained else 0)
    report = Report(
        answer, list(facts.unseen), exit_code, scope, describe_target(facts), list_unexamined(facts, question, streams)
    )
    return report._replace(streams=len(streams), consumers=consumers, account=facts.account, is_partial=is_partial)


def describe_target(facts: LiveFacts) -> str:
    """Return the server, the account and the domain of an examination."""
    name = facts.reader.info.get_string("server_name")
    is_named = name and name != facts.reader.info.get_string("server_id")
    parts = [facts.monitoring.label, f"server {backtick(name)}" if is_named else ""]
    parts += [f"account {backtick(facts.account)}" if facts.account else ""]
    if facts.domain or not facts.is_local:
        parts += [f"domain {backtick(facts.domain)}" if facts.domain else f"API {backtick(facts.reader.settings.api)}"]
    return ", ".join(filter(None, parts)) or "the server"


def list_unexamined(facts: LiveFacts, question: Question, streams: list[StreamFacts]) -> tuple[str, ...]:
    """Return what an examination has not looked at, each with the way to look at it."""
    found = []
    if facts.monitoring.system is None and not facts.monitoring.urls:
        others = ", and servers that hold none of these streams" if facts.reader.is_clustered else ""
        found.append(f"The servers' storage limits{others}. Add --system or --monitor.")
    if not facts.has_listened:
        found.append("Rejected publishes, late acks and deleted consumers. Add --watch 30s, and reproduce the problem.")
    if question == Question():
        found.append("Whether filters and subjects match the messages. Name a --consumer or a --subject.")
    domains = {
        find_domain(each.source.external.api) for view in streams for each in view.origins if each.source.external
    }
    named = f", such as {join_first_few(map(backtick, sorted(domains - {''})))}" if domains - {""} else ""
    found.append(f"Other accounts, and other domains{named}. Use their login, or add --js-domain.")
    return tuple(found)
