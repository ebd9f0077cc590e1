"""Applies the rules widely: to a whole account for its problems, and around a question for the cause of a symptom."""

from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from refjs.core.types.units import Seq
from refjs.explain_rules import about_publishes, about_removals, about_repeats, about_streams, fixes, stream_kinds
from refjs.explain_rules.about_blockers import PATIENCE
from refjs.explain_rules.about_consumers import ConsumerState
from refjs.explain_rules.about_subjects import explain_subject
from refjs.explain_rules.advice import fit_advice_to_consumer
from refjs.explain_rules.facts import Facts, StreamFacts, UnseenError, collect_rule_findings
from refjs.explain_rules.record import CONSUMER_ENDED, Decision

_CONSUMERS_MAX: Final = 50
"""The number of a stream's consumers that are examined for their backlog, and again for their missing acks."""


def list_all_streams(facts: Facts) -> list[StreamFacts]:
    """Return the streams of all visible accounts."""
    return [each for account in facts.jetstream_accounts() for each in facts.list_streams(account)]


def find_problems(facts: Facts) -> list[Decision]:
    """Return the warnings and the critical conditions of all visible accounts, worst first."""
    facts.sample_progress(list_all_streams(facts))
    found = [*facts.server_conditions(), *facts.record.warnings.values(), *facts.list_losses()]
    for stream in list_all_streams(facts):  # Sampling drops the streams that were deleted meanwhile.
        found += find_stream_problems(facts, stream)
    return sorted(
        dedupe_and_add_fix_commands(facts, [each for each in found if each.severity]), key=lambda each: -each.severity
    )


def find_stream_problems(facts: Facts, stream: StreamFacts) -> list[Decision]:
    """Return the warnings and the critical conditions of a stream and its consumers."""
    found = about_streams.explain_stream(facts, stream)
    with suppress(UnseenError):
        for each in stream.consumers.values():
            found += ConsumerState(facts, stream, each).explain_conditions(reads_messages=False)
        if facts.now() - stream.contents.first_at > PATIENCE:
            found += about_removals.explain_retaining_consumers(facts, stream)
    return tag_findings_with_stream(stream, [each for each in found if each.severity])


def find_candidate_causes(
    facts: Facts, stream: StreamFacts, consumer: str = "", seq: Seq = 0, subject: bytes = b""
) -> list[Decision]:
    """Return every finding about a stream that could explain a symptom of the given consumer, message or subject."""
    found = about_streams.explain_stream(facts, stream)
    if not stream.is_readable:
        return tag_findings_with_stream(stream, found)
    past = facts.stream_history(stream)
    with suppress(UnseenError):
        message = stream.get_message(seq) if seq else None
        subject = message.subject if message else subject
    with suppress(UnseenError):
        chosen = [each for each in stream.consumers.values() if consumer in ("", each.name) and not each.config.direct]
        chosen = [each for each in chosen if not subject or each.filter_matches_subject(subject)] or chosen
        behind = sorted(chosen, key=lambda each: -each.num_pending - each.num_ack_pending)[:_CONSUMERS_MAX]
        holding = sorted(chosen, key=lambda each: -each.num_ack_pending)[:_CONSUMERS_MAX]
        for each in {each.name: each for each in (*behind, *(one for one in holding if one.num_ack_pending))}.values():
            state = ConsumerState(facts, stream, each)
            found += state.explain_conditions() + state.explain_events_and_settings()
        found += [] if stream.consumers else [about_streams.explain_no_consumer(stream)]
        if not chosen:  # The consumer that had the symptom is gone, but its events remain.
            found += {each.cause: each for each in past if each.consumer and consumer in ("", each.consumer)}.values()
        elif not consumer:
            found += [
                each for each in past if each.cause == CONSUMER_ENDED[0] and each.consumer not in stream.consumers
            ][-1:]
    found += collect_rule_findings(
        partial(about_repeats.explain_replaced_consumer, facts, stream, consumer),
        partial(about_repeats.explain_stored_duplicates, stream),
        partial(about_repeats.explain_duplicate_paths, facts, stream),
        partial(about_removals.explain_retaining_consumers, facts, stream, seq),
        partial(about_removals.explain_kept_messages, facts, stream),
        partial(about_removals.explain_non_expiring_messages, stream),
        partial(about_publishes.explain_rejecting_settings, stream, facts.max_payload),
        partial(about_publishes.explain_stored_msg_conflicts, stream),
        partial(about_streams.explain_missing_older_messages, facts, stream),
        lambda: about_publishes.explain_key_state(stream, subject) if subject else [],
        lambda: [] if facts.is_recorded or seq else about_removals.infer_removal_reason(facts, stream),
    )
    if facts.is_recorded:  # The record would hold the duplicate or the rejection.
        found = [each for each in found if each.cause not in ("deduplicates", "message_size_limit", "key_exists")]
    if seq:
        found = [each for each in found if not each.is_removal or each.is_about_seq(seq)]
    if consumer:
        found = [each for each in found if each.cause != "request_failed" or each.consumer in ("", consumer)]
    return tag_findings_with_stream(stream, found)


def find_client_mistakes(facts: Facts, account: str, *, with_lost_publishes: bool) -> list[Decision]:
    """Return the recent mistakes that belong to no stream, newest first."""
    found = [each for each in facts.record.warnings.values() if not each.stream and each.account == account]
    for owner, subject in list_subjects_without_receiver(facts) if with_lost_publishes else ():
        found += explain_subject(facts, owner, subject.encode(), []) if owner == account else []
    return list({each.cause: each for each in found}.values())[::-1]


def list_subjects_without_receiver(facts: Facts) -> list[tuple[str, str]]:
    """Return the account and the subject of the last few publishes that reached nobody."""
    lost = [key for key, each in facts.record.publications.items() if not each.had_receiver]
    return [key for key in lost if not key[1].startswith(("_INBOX.", "$"))][-2:]


def tag_findings_with_stream(stream: StreamFacts, found: list[Decision]) -> list[Decision]:
    """Return the findings with the stream that they concern."""
    return [each if each.stream else replace(each, account=stream.account, stream=stream.config.name) for each in found]


def dedupe_and_add_fix_commands(facts: Facts, found: list[Decision]) -> list[Decision]:
    """Drop repeated findings, and give the others a time, advice that fits their stream, and a command."""
    distinct: dict[tuple[str, str], Decision] = {}
    for each in found:
        key = (each.text, each.stream if each.consumer else "")
        if key not in distinct:
            advised = distinct[key] = replace(each, at=each.at or facts.now())
            with suppress(UnseenError):
                _add_advice(facts, advised)
            advised.command = fixes.address_commands(advised.command, facts.format_command_start(advised.account))
    return list(distinct.values())


def _add_advice(facts: Facts, finding: Decision) -> None:
    if not finding.stream or (stream := facts.stream(finding.account, finding.stream)) is None:
        return
    finding.change = finding.change and stream_kinds.fit_advice_to_stream(finding, stream.config)
    consumer = stream.consumers.get(finding.consumer) if finding.consumer else None
    if consumer is not None:
        finding.change = fit_advice_to_consumer(finding.change, consumer.config)
    if not finding.command:
        own = None if consumer is None else fixes.find_consumer_fix(facts, finding, stream, consumer)
        finding.command, caution = own if own and own.command else fixes.find_stream_fix(finding.cause, stream)
        finding.caution = (finding.command and caution) or finding.caution
