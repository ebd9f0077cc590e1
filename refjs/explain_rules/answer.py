"""Questions about a server, and their answers."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final, final

from refjs.core.account.config import GLOBAL
from refjs.core.engine.connection import Connection
from refjs.core.subject.grammar import has_wildcards, matches
from refjs.core.types.time_text import format_time
from refjs.explain_rules import about_publishes, about_streams, problems
from refjs.explain_rules.about_consumers import ConsumerState
from refjs.explain_rules.about_subjects import explain_subject
from refjs.explain_rules.advice import advice_for_api_error
from refjs.explain_rules.causes import INCONCLUSIVE, ORDINARY, RANKS, Severity, Symptom
from refjs.explain_rules.facts import Facts, StreamFacts, UnseenError
from refjs.explain_rules.phrases import backtick, client_label, join_first_few, printable
from refjs.explain_rules.record import CONSUMER_ENDED, Decision, list_with_effects
from refjs.explain_rules.recorded_facts import RecordedFacts
from refjs.explain_rules.recorder import Recorder
from refjs.support.wording import format_count

HISTORY_MAX: Final = 50
"""The number of past decisions in an explanation."""
_REASONS_MAX: Final = 5
"""The number of possible causes that are reported for a symptom."""
_EFFECTS_MAX: Final = 8


class QuestionError(ValueError):
    """The question is incomplete, or it names something unknown. ``str(error)`` says what to do."""


@final
@dataclass(frozen=True, slots=True)
class Question:
    """The thing to explain: a message (``seq`` or ``msg_id``), a consumer, a stream, a subject or a connection.

    ``stream`` and ``account`` can be omitted if only one fits. ``connection`` is a client's name or connection ID.
    ``symptom`` is a value of ``Symptom``. It limits the answer to the causes of that symptom.
    """

    stream: str = ""
    seq: int = 0
    msg_id: str = ""
    consumer: str = ""
    subject: str = ""
    connection: str = ""
    account: str = ""
    symptom: str = ""


@final
@dataclass(frozen=True, slots=True)
class Explanation:
    """The answer to a question. ``reasons`` has the most relevant decision first, and ``history`` the oldest first."""

    reasons: list[Decision]
    history: list[Decision]
    is_complete: bool
    """Whether the record still holds every decision since the server started."""

    @property
    def is_unusual(self) -> bool:
        """Whether any reason describes something other than normal operation."""
        return any(each.cause not in ORDINARY or each.change for each in self.reasons)

    def to_json(self) -> dict[str, object]:
        """Return the explanation as a JSON object."""
        return {
            "reasons": list_with_effects(self.reasons),
            "history": [each.to_json() for each in self.history],
            "complete": self.is_complete,
            "unusual": self.is_unusual,
        }

    def __str__(self) -> str:
        is_stated = self.is_unusual or any(each.cause == "nothing_unusual" for each in self.reasons)
        return "\n".join([*([] if is_stated else ["Nothing is unusual."]), *map(format_decision, self.reasons)])


def format_decision(decision: Decision) -> str:
    """Return a decision as lines of text, with its time, its rule and what would change it."""
    facts = [format_time(decision.at), f"rule {decision.rule}" if decision.rule else ""]
    facts.append(f"{decision.count:,} times" if decision.count > 1 else "")
    facts.append(
        f"stream {backtick(decision.stream)}"
        if decision.stream and backtick(decision.stream) not in decision.text
        else ""
    )
    lines = [
        f"Inferred: {decision.text}" if decision.is_inferred else decision.text,
        f"  ({', '.join(filter(None, facts))})",
    ]
    details = {"Seen": decision.evidence, "To change it": decision.change, "Command": decision.command}
    lines += [f"  {label}: {each}" for label, each in (details | {"Caution": decision.caution}).items() if each]
    lines += [f"  Effect: {_describe_effect(each)}" for each in decision.effects[:_EFFECTS_MAX]]
    if len(decision.effects) > _EFFECTS_MAX:
        lines.append(f"  --json lists all {len(decision.effects):,} effects.")
    return "\n".join(lines)


def _describe_effect(effect: Decision) -> str:
    is_placed = not effect.stream or backtick(effect.stream) in effect.text
    return effect.text if is_placed else f"{effect.text} (stream {backtick(effect.stream)})"


def explain(recorder: Recorder, question: Question) -> Explanation:
    """Answer ``question`` about a test server, or raise ``QuestionError``. The servers do not change."""
    return answer_question(RecordedFacts(recorder), question)


def check_question(question: Question) -> None:
    """Raise ``QuestionError`` if no server could answer ``question``."""
    others = question.stream or question.seq or question.msg_id or question.consumer
    named = sum(map(bool, (others, question.subject, question.connection)))
    if named > 1 or not (named or question.symptom) or (question.seq and question.msg_id):
        raise QuestionError(
            "Name one thing to explain: a message, a message ID, a consumer, a stream, a subject or a connection."
        )
    if question.seq < 0:
        raise QuestionError("A message's sequence must be 1 or higher.")
    if question.symptom and question.symptom not in RANKS:
        raise QuestionError(f"{backtick(question.symptom)} is not a symptom; use one of these: {', '.join(Symptom)}.")


def answer_question(facts: Facts, question: Question) -> Explanation:
    """Answer ``question``. Raise ``QuestionError``, or ``UnseenError`` if its subject cannot be seen at all."""
    check_question(question)
    reasons, history, streams = _explain_question_target(facts, question)
    facts.sample_progress(streams)
    losses = [
        each
        for each in facts.list_losses()
        if question.stream in ("", each.stream) and each.consumer in ("", question.consumer or each.consumer)
    ]
    reasons = (losses if question.stream or not question.subject else []) + reasons
    reasons = [each for each in facts.server_conditions() if each.severity is Severity.CRITICAL] + reasons
    nearby = [each for each in facts.server_conditions() if each.severity is not Severity.CRITICAL]
    for each in streams:
        nearby += problems.find_candidate_causes(
            facts, each, question.consumer, question.seq, question.subject.encode(errors="replace")
        )
    if question.symptom:
        for account in sorted({each.account for each in streams}) or facts.jetstream_accounts():
            nearby += problems.find_client_mistakes(
                facts, account, with_lost_publishes=not (question.subject or question.seq)
            )
        nearby += about_publishes.explain_denied_publish(facts, question.subject.encode(errors="replace"))
        reasons = _rank_causes_for_symptom(reasons + nearby, Symptom(question.symptom), is_recorded=facts.is_recorded)
    else:
        known = {(each.cause, each.consumer) for each in reasons}
        extra = [
            each
            for each in nearby
            if (each.severity or each.cause == "consumer_replaced") and (each.cause, each.consumer) not in known
        ]
        # Remarks about normal operation follow the problems, and get no advice.
        first = next((index for index, each in enumerate(reasons) if each.cause in ORDINARY), len(reasons))
        reasons[first:first] = sorted(extra, key=lambda each: -each.severity)
        reasons = [replace(each, change="") if each.cause in ORDINARY else each for each in reasons]
    is_complete = facts.is_recorded and not facts.record.has_dropped_decisions()
    return Explanation(problems.dedupe_and_add_fix_commands(facts, reasons), history[-HISTORY_MAX:], is_complete)


def _rank_causes_for_symptom(found: list[Decision], symptom: Symptom, *, is_recorded: bool) -> list[Decision]:
    """Return one finding for each cause that can produce ``symptom``, the most likely one first."""
    ranks, best = RANKS[symptom], dict[str, Decision]()
    if symptom is Symptom.NOTHING_ARRIVES:  # A consumer that has delivered something is past its starting point.
        started = {(each.stream, each.consumer) for each in found if each.cause == "caught_up" and each.evidence}
        found = [each for each in found if each.cause != "started_later" or (each.stream, each.consumer) not in started]
    for each in sorted(
        (each for each in found if each.cause in ranks), key=lambda each: (ranks[each.cause], each.is_inferred)
    ):
        best.setdefault(each.cause, each)
    if not is_recorded and best.keys() <= INCONCLUSIVE:
        said = f"No rule explains `{symptom}` from what is visible."
        said += " What follows also holds for a healthy application." if best else ""
        return [Decision("nothing_unusual", said), *best.values()][:_REASONS_MAX]
    if not best:
        return [Decision("nothing_unusual", f"Nothing is unusual: no known cause of `{symptom}` is visible.")]
    first, *others = sorted(best.values(), key=lambda each: not is_recorded and each.cause in INCONCLUSIVE)
    return [first, *[each for each in others if each.cause not in ORDINARY]][:_REASONS_MAX]


def _explain_question_target(
    facts: Facts, question: Question
) -> tuple[list[Decision], list[Decision], list[StreamFacts]]:
    """Return the findings and the history of the thing that a question names, and the streams around it."""
    is_about_stream = question.stream or question.seq or question.consumer
    is_running = isinstance(facts, RecordedFacts) and facts.servers.running
    if facts.has_lost_jetstream() and (is_about_stream or question.msg_id or not is_running):
        return [], [], []
    if question.connection:
        if not isinstance(facts, RecordedFacts):
            raise QuestionError("Only a test server can explain a connection.")
        return *_explain_connection(facts, question.connection), []
    if question.subject:
        return _explain_subject(facts, question)
    if question.msg_id:
        return *_explain_msg_id(facts, question), []
    if not is_about_stream:
        return (
            [],
            [],
            [
                each
                for account in facts.jetstream_accounts()
                if question.account in ("", account)
                for each in facts.list_streams(account)
            ],
        )
    account, name = _locate_stream(facts, question)
    reasons, history = _explain_stream(facts, question, account, name)
    view = facts.stream(account, name)
    return (
        (reasons, history, []) if view is None else (problems.tag_findings_with_stream(view, reasons), history, [view])
    )


def _explain_subject(facts: Facts, question: Question) -> tuple[list[Decision], list[Decision], list[StreamFacts]]:
    subject, raw = printable(question.subject), question.subject.encode(errors="replace")
    past = facts.record.select_decisions(lambda each: each.subject == subject)
    if not past and has_wildcards(raw):
        raise QuestionError(f"{backtick(raw)} has a wildcard; name the exact subject of a message.")
    account = question.account or _guess_account_for_subject(facts, raw, past)
    history = [each for each in past if each.account == account]
    return explain_subject(facts, account, raw, history), history, facts.streams_for_subject(account, raw)


def _guess_account_for_subject(facts: Facts, subject: bytes, past: list[Decision]) -> str:
    """Return the account that last published on ``subject``, or else one that listens on it or has a client."""
    if not isinstance(facts, RecordedFacts):
        return facts.jetstream_accounts()[0]
    shown = printable(subject)
    accounts = [account for account, each in reversed(facts.record.publications) if each == shown]
    accounts += [each.account for each in past[-1:]]
    accounts += [each for each in facts.jetstream_accounts() if facts.streams_for_subject(each, subject)]
    accounts += [each.account for each in facts.list_subscriptions() if matches(each.subject, subject)]
    accounts += [each.account.name for each in facts.servers.connections().values()]
    return accounts[0] if accounts else GLOBAL


def _suggest_known_names(what: str, names: Iterable[str]) -> str:
    shown = join_first_few(map(backtick, sorted(names)))
    return f"use one of these {what}: {shown}" if shown else f"the server has no {what}"


def _locate_stream(facts: Facts, question: Question) -> tuple[str, str]:
    """Return the account and the stream that a question is about, even if the stream or consumer is gone."""
    if question.stream and not facts.is_recorded:
        return facts.jetstream_accounts()[0], question.stream
    places: dict[tuple[str, str], set[str]] = {}
    for account in facts.jetstream_accounts():
        facts.sample_progress(facts.list_streams(account) if question.consumer else [])
        for view in facts.list_streams(account):
            places[account, view.config.name] = set()
            with suppress(UnseenError):
                places[account, view.config.name].update(view.consumers if question.consumer else ())
    existing = set(places)
    for each in facts.record.select_decisions(lambda each: bool(each.stream)):
        places.setdefault((each.account, each.stream), set()).add(each.consumer)
    fitting = [place for place in places if question.account in ("", place[0]) and question.stream in ("", place[1])]
    if not fitting:
        what = f"No stream is named {backtick(question.stream)}" if question.stream else "No stream fits the question"
        raise QuestionError(f"{what}; {_suggest_known_names('streams', (name for _, name in existing))}.")
    if question.consumer:
        consumers = {name for place in fitting for name in places[place] if name}
        if not (fitting := [place for place in fitting if question.consumer in places[place]]):
            raise QuestionError(
                f"No consumer is named {backtick(question.consumer)}; {_suggest_known_names('consumers', consumers)}."
            )
    fitting = [place for place in fitting if place in existing] or fitting
    if len(fitting) > 1:
        choices = join_first_few(f"{backtick(name)} in {backtick(account)}" for account, name in fitting)
        raise QuestionError(f"Several streams fit the question; name the stream and its account ({choices}).")
    return fitting[0]


def _explain_stream(
    facts: Facts, question: Question, account: str, stream: str
) -> tuple[list[Decision], list[Decision]]:
    history = facts.record.stream_decisions(account, stream)
    if question.seq:
        history = [each for each in history if each.is_about_seq(question.seq) and each.cause != "started_later"]
    if question.consumer:
        wanted = (question.consumer, "") if question.seq else (question.consumer,)
        history = [each for each in history if each.consumer in wanted]
    view = facts.stream(account, stream)
    if view is None:
        where = f" in the domain {backtick(facts.domain)}" if facts.domain else ""
        gone = Decision(
            "stream_missing",
            f"Stream {backtick(stream)} does not exist{where}.",
            "STR-INF-001",
            f"{advice_for_api_error(10059)[1]} A stream with memory storage and one replica is lost in a restart.",
        )
        return about_streams.explain_missing_stream(facts, account, stream) or [gone], history
    if view.outage and not facts.is_recorded:
        return list(view.outage), history
    facts.sample_progress([view])
    if question.consumer and view.is_readable:
        consumer = view.consumers.get(question.consumer)
        if consumer is None:
            return _explain_missing_consumer(facts, account, stream, question.consumer), history
        if not question.seq:
            return [
                *view.outage,
                *ConsumerState(facts, view, consumer).explain_conditions(),
            ], history
    if question.seq:
        return about_streams.explain_message(facts, view, question.seq, question.consumer), history
    return about_streams.explain_stream(facts, view), history


def _explain_missing_consumer(facts: Facts, account: str, stream: str, name: str) -> list[Decision]:
    past = facts.record.select_decisions(
        lambda each: (each.consumer, each.stream, each.account) == (name, stream, account)
    )
    causes = (*CONSUMER_ENDED, "request_failed")
    ends = [each for each in past if each.cause in causes]
    if ends:
        faults = [each for each in past if each.cause == "fault"][-1:]
        return [*faults, ends[-1]] if ends[-1].cause == "ordered_consumer_ended" else [ends[-1], *faults]
    if not facts.is_recorded:
        said = (
            f"Stream {backtick(stream)} has no consumer {backtick(name)}. "
            "If the consumer existed, a client deleted it, or the "
            "server did after its `inactive_threshold`, which is 5 s by default without a `durable_name`."
        )
        return [Decision("consumer_missing", said, "CON-INA-001", "Create a durable consumer, and check the response.")]
    if any(each.cause in ("consumer_created", "started_later") for each in past):
        said = (
            f"Consumer {backtick(name)} was lost together with an earlier stream named {backtick(stream)}, or in a "
            "restart."
        )
        return [Decision("consumer_lost", said, "CON-CFG-024", "Create the consumer again, without `mem_storage`.")]
    said = (
        f"Stream {backtick(stream)} has no consumer {backtick(name)}, and the record holds no request that created it."
    )
    return [Decision("never_created", said, "PRO-DLV-008", "Create the consumer before using it.")]


def _explain_msg_id(facts: Facts, question: Question) -> tuple[list[Decision], list[Decision]]:
    msg_id = printable(question.msg_id)
    past = facts.record.select_decisions(
        lambda each: (
            each.msg_id == msg_id and question.stream in ("", each.stream) and question.account in ("", each.account)
        )
    )
    if past:
        return about_streams.explain_msg_id(facts, past[-1].account, past, question.consumer), past
    said = f"The record holds no publish with the ID `{msg_id}` that reached a stream."
    unseen = Decision("not_published", said, "STR-DUP-001", "Explain the subject to see where the publish went.")
    return [*[each for each in facts.record.warnings.values() if each.cause == "header_case"][-1:], unseen], []


def _explain_connection(facts: RecordedFacts, name: str) -> tuple[list[Decision], list[Decision]]:
    shown = printable(name)

    def fits(client: str, number: int) -> bool:
        return shown in (client, str(number), f"cid:{number}")

    connections = facts.servers.connections()
    open_now = [each for each in connections.values() if fits(client_label(each), each.id)]
    past = facts.record.select_decisions(
        lambda each: fits(each.client, each.connection[1]) if each.connection else each.client == shown
    )
    if not open_now and not past:
        raise QuestionError(
            f"No client is named {backtick(name)}; "
            f"{_suggest_known_names('clients', map(client_label, connections.values()))}."
        )
    routine = ("delivered", "redelivered", "not_found")
    latest = {each.cause: each for each in past if each.cause not in routine}
    reasons = sorted(latest.values(), key=lambda each: (not each.change, -each.serial))
    for each in open_now:
        reasons += _explain_queue_groups(facts, each)
        subjects = join_first_few(backtick(subscription.subject) for subscription in each.subs.values()) or "nothing"
        said = (
            f"`{client_label(each)}` is connected to account {backtick(each.account.name)} and subscribes to "
            f"{subjects}. "
            f"It has sent {format_count(each.in_msgs, 'message')} and received {each.out_msgs:,}."
        )
        reasons.append(Decision("connected", said, "PRO-CON-001"))
    return reasons or past[-1:], past


def _explain_queue_groups(facts: RecordedFacts, connection: Connection) -> list[Decision]:
    """Return the queue groups in which a client shares its messages with other subscriptions."""
    groups: dict[tuple[bytes, bytes], list[str]] = {}
    for account, client, subject, queue in facts.servers.subscriptions():
        if queue and account == connection.account.name:
            groups.setdefault((subject, queue), []).append(f"`{client}`")
    found = []
    for each in connection.subs.values():
        if len(members := groups.get((each.subject, each.queue), [])) > 1:
            said = (
                f"`{client_label(connection)}` receives only some messages on {backtick(each.subject)}. Each "
                "message goes to "
                f"one of the {len(members)} members of the queue group {backtick(each.queue)} "
                f"({join_first_few(members)})."
            )
            change = "To receive every message, subscribe without a queue group, or in a different one."
            found.append(Decision("queue_group", said, "PRO-DLV-002", change))
    return found[:5]
