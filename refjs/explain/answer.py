"""Questions about a test server, and their answers."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Final, final

from refjs.account.config import GLOBAL
from refjs.engine.connection import Connection
from refjs.explain import about_streams
from refjs.explain.about_consumers import ConsumerState
from refjs.explain.about_subjects import explain_subject
from refjs.explain.phrases import client_label, code, format_count, join_first_few, text
from refjs.explain.record import Decision
from refjs.explain.recorder import Recorder
from refjs.subject.grammar import has_wildcards, matches
from refjs.types.time_text import format_time

HISTORY_MAX: Final = 50
"""The number of past decisions in an explanation."""


class QuestionError(ValueError):
    """The question is incomplete, or it names something unknown. ``str(error)`` says what to do."""


@final
@dataclass(frozen=True, slots=True)
class Question:
    """The thing to explain: a message (``seq`` or ``msg_id``), a consumer, a stream, a subject or a connection.

    ``stream`` and ``account`` can be omitted if only one fits. ``connection`` is a client's name or connection ID.
    """

    stream: str = ""
    seq: int = 0
    msg_id: str = ""
    consumer: str = ""
    subject: str = ""
    connection: str = ""
    account: str = ""


@final
@dataclass(frozen=True, slots=True)
class Explanation:
    """The answer to a question. ``reasons`` has the most relevant decision first, and ``history`` the oldest first."""

    reasons: list[Decision]
    history: list[Decision]
    is_complete: bool
    """Whether the record still holds every decision since the server started."""

    def to_json(self) -> dict[str, object]:
        """Return the explanation as a JSON object."""
        return {
            "reasons": [each.to_json() for each in self.reasons],
            "history": [each.to_json() for each in self.history],
            "complete": self.is_complete,
        }

    def __str__(self) -> str:
        return "\n".join(map(describe, self.reasons))


def describe(decision: Decision) -> str:
    """Return a decision as lines of text, with its time, its rule and what would change it."""
    facts = [format_time(decision.at), f"rule {decision.rule}" if decision.rule else ""]
    facts.append(f"{decision.count:,} times" if decision.count > 1 else "")
    lines = [decision.text, f"  ({', '.join(filter(None, facts))})"]
    return "\n".join([*lines, f"  To change it: {decision.change}"] if decision.change else lines)


def explain(recorder: Recorder, question: Question) -> Explanation:
    """Answer ``question``, or raise ``QuestionError``. The servers do not change."""
    others = question.stream or question.seq or question.msg_id or question.consumer
    if sum(map(bool, (others, question.subject, question.connection))) != 1 or (question.seq and question.msg_id):
        raise QuestionError(
            "Name one thing to explain: a message, a message ID, a consumer, a stream, a subject or a connection."
        )
    if question.seq < 0:
        raise QuestionError("A message's sequence must be 1 or higher.")
    if recorder.servers.has_lost_jetstream() and (others or not recorder.servers.running):
        reasons, history = list[Decision](), list[Decision]()
    elif question.connection:
        reasons, history = _connection(recorder, question.connection)
    elif question.subject:
        reasons, history = _explain_subject(recorder, question)
    elif question.msg_id:
        reasons, history = _explain_msg_id(recorder, question)
    else:
        reasons, history = _explain_stream(recorder, question, *_locate_stream(recorder, question))
    now, reasons = recorder.servers.now(), [*recorder.servers.explain_total_outage(), *reasons]
    distinct = {each.text: each if each.at else replace(each, at=now) for each in reasons}
    return Explanation(list(distinct.values()), history[-HISTORY_MAX:], not recorder.record.has_dropped_decisions())


def _explain_subject(recorder: Recorder, question: Question) -> tuple[list[Decision], list[Decision]]:
    subject, raw = text(question.subject), question.subject.encode(errors="replace")
    past = recorder.record.select_decisions(lambda each: each.subject == subject)
    if not past and has_wildcards(raw):
        raise QuestionError(f"{code(raw)} has a wildcard; name the exact subject of a message.")
    account = question.account or _likely_account(recorder, raw, past)
    history = [each for each in past if each.account == account]
    return explain_subject(recorder, account, raw, history), history


def _likely_account(recorder: Recorder, subject: bytes, past: list[Decision]) -> str:
    """Return the account that last published on ``subject``, or else one that listens on it or has a client."""
    servers, shown = recorder.servers, text(subject)
    accounts = [account for account, each in reversed(recorder.record.publications) if each == shown]
    accounts += [each.account for each in past[-1:]]
    accounts += [each for each in servers.accounts() if servers.streams_for_subject(each, subject)]
    accounts += [account for account, _, pattern, _ in servers.subscriptions() if matches(pattern, subject)]
    accounts += [each.account.name for each in servers.connections().values()]
    return accounts[0] if accounts else GLOBAL


def _suggest_known_names(what: str, names: Iterable[str]) -> str:
    shown = join_first_few(map(code, sorted(names)))
    return f"use one of these {what}: {shown}" if shown else f"the server has no {what}"


def _locate_stream(recorder: Recorder, question: Question) -> tuple[str, str]:
    """Return the account and the stream that a question is about, even if the stream or consumer is gone."""
    servers = recorder.servers
    places: dict[tuple[str, str], set[str]] = {}
    for account in servers.accounts():
        for view in servers.streams(account):
            places[account, view.config.name] = set() if view.host is None else set(view.host.replica.consumers)
    existing = set(places)
    for each in recorder.record.select_decisions(lambda each: bool(each.stream)):
        places.setdefault((each.account, each.stream), set()).add(each.consumer)
    fitting = [place for place in places if question.account in ("", place[0]) and question.stream in ("", place[1])]
    if not fitting:
        what = f"No stream is named {code(question.stream)}" if question.stream else "No stream fits the question"
        raise QuestionError(f"{what}; {_suggest_known_names('streams', (name for _, name in existing))}.")
    if question.consumer:
        consumers = {name for place in fitting for name in places[place] if name}
        if not (fitting := [place for place in fitting if question.consumer in places[place]]):
            raise QuestionError(
                f"No consumer is named {code(question.consumer)}; {_suggest_known_names('consumers', consumers)}."
            )
    fitting = [place for place in fitting if place in existing] or fitting
    if len(fitting) > 1:
        choices = join_first_few(f"{code(name)} in {code(account)}" for account, name in fitting)
        raise QuestionError(f"Several streams fit the question; name the stream and its account ({choices}).")
    return fitting[0]


def _explain_stream(
    recorder: Recorder, question: Question, account: str, stream: str
) -> tuple[list[Decision], list[Decision]]:
    history = recorder.record.stream_decisions(account, stream)
    if question.seq:
        history = [each for each in history if each.concerns(question.seq) and each.cause != "started_later"]
    if question.consumer:
        wanted = (question.consumer, "") if question.seq else (question.consumer,)
        history = [each for each in history if each.consumer in wanted]
    view = recorder.servers.stream(account, stream)
    if view is None:
        gone = Decision("stream_missing", f"Stream {code(stream)} does not exist.", "STR-INF-001", "Create the stream.")
        return about_streams.explain_missing_stream(recorder, account, stream) or [gone], history
    if question.consumer and view.host is not None:
        consumer = view.host.replica.consumers.get(question.consumer)
        if consumer is None:
            return _explain_missing_consumer(recorder, account, stream, question.consumer), history
        if not question.seq:
            return [
                *recorder.servers.explain_stream_outage(view),
                *ConsumerState(recorder, view.host, consumer).explain(),
            ], history
    if question.seq:
        return about_streams.explain_message(recorder, account, view, question.seq, question.consumer), history
    return about_streams.explain_stream(recorder, account, view), history


def _explain_missing_consumer(recorder: Recorder, account: str, stream: str, name: str) -> list[Decision]:
    past = recorder.record.select_decisions(
        lambda each: (each.consumer, each.stream, each.account) == (name, stream, account)
    )
    causes = ("deleted_for_inactivity", "ordered_consumer_ended", "consumer_deleted", "request_failed")
    ends = [each for each in past if each.cause in causes]
    if ends:
        faults = [each for each in past if each.cause == "fault"][-1:]
        return [*faults, ends[-1]] if ends[-1].cause == "ordered_consumer_ended" else [ends[-1], *faults]
    if any(each.cause in ("consumer_created", "started_later") for each in past):
        said = f"Consumer {code(name)} was lost together with an earlier stream named {code(stream)}, or in a restart."
        return [Decision("consumer_lost", said, "CON-CFG-024", "Create the consumer again, without `mem_storage`.")]
    said = f"Stream {code(stream)} has no consumer {code(name)}, and the record holds no request that created it."
    return [Decision("never_created", said, "PRO-DLV-008", "Create the consumer before using it.")]


def _explain_msg_id(recorder: Recorder, question: Question) -> tuple[list[Decision], list[Decision]]:
    msg_id = text(question.msg_id)
    past = recorder.record.select_decisions(
        lambda each: (
            each.msg_id == msg_id and question.stream in ("", each.stream) and question.account in ("", each.account)
        )
    )
    if past:
        return about_streams.explain_msg_id(recorder, past[-1].account, past, question.consumer), past
    said = f"The record holds no publish with the ID `{msg_id}` that reached a stream."
    unseen = Decision("not_published", said, "STR-DUP-001", "Explain the subject to see where the publish went.")
    return [*[each for each in recorder.warnings() if each.cause == "header_case"][-1:], unseen], []


def _connection(recorder: Recorder, name: str) -> tuple[list[Decision], list[Decision]]:
    shown = text(name)

    def fits(client: str, number: int) -> bool:
        return shown in (client, str(number), f"cid:{number}")

    connections = recorder.servers.connections()
    open_now = [each for each in connections.values() if fits(client_label(each), each.id)]
    past = recorder.record.select_decisions(
        lambda each: fits(each.client, each.connection[1]) if each.connection else each.client == shown
    )
    if not open_now and not past:
        raise QuestionError(
            f"No client is named {code(name)}; "
            f"{_suggest_known_names('clients', map(client_label, connections.values()))}."
        )
    routine = ("delivered", "redelivered", "not_found")
    latest = {each.cause: each for each in past if each.cause not in routine}
    reasons = sorted(latest.values(), key=lambda each: (not each.change, -each.serial))
    for each in open_now:
        reasons += _explain_queue_groups(recorder, each)
        subjects = join_first_few(code(subscription.subject) for subscription in each.subs.values()) or "nothing"
        said = (
            f"`{client_label(each)}` is connected to account {code(each.account.name)} and subscribes to {subjects}. "
            f"It has sent {format_count(each.in_msgs, 'message')} and received {each.out_msgs:,}."
        )
        reasons.append(Decision("connected", said, "PRO-CON-001"))
    return reasons or past[-1:], past


def _explain_queue_groups(recorder: Recorder, connection: Connection) -> list[Decision]:
    """Return the queue groups in which a client shares its messages with other subscriptions."""
    groups: dict[tuple[bytes, bytes], list[str]] = {}
    for account, client, subject, queue in recorder.servers.subscriptions():
        if queue and account == connection.account.name:
            groups.setdefault((subject, queue), []).append(f"`{client}`")
    found = []
    for each in connection.subs.values():
        if len(members := groups.get((each.subject, each.queue), [])) > 1:
            said = (
                f"`{client_label(connection)}` receives only some messages on {code(each.subject)}. Each "
                "message goes to "
                f"one of the {len(members)} members of the queue group {code(each.queue)} ({join_first_few(members)})."
            )
            change = "To receive every message, subscribe without a queue group, or in a different one."
            found.append(Decision("queue_group", said, "PRO-DLV-002", change))
    return found[:5]
