"""Explains where the last publish on a subject went, and where the next one would go."""

from contextlib import suppress
from dataclasses import replace
from typing import Final

from refjs.core.subject.grammar import matches, patterns_overlap
from refjs.explain_rules.about_streams import explain_message, explain_missing_stream
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.facts import Facts, StreamFacts, Subscription, UnseenError
from refjs.explain_rules.phrases import backtick, join_first_few, printable
from refjs.explain_rules.record import Decision, Publication

_OTHER_ACCOUNT: Final = "PRO-ACC-002"
_REFUSALS: Final = (
    *("fault", "protocol_error", "rejected", "duplicate", "no_interest", "request_failed", "not_found", "header_case"),
    *("no_reply_subject", "pull_without_consumer", "api_without_responder", "wildcard_publish"),
)


def explain_subject(facts: Facts, account: str, subject: bytes, past: list[Decision]) -> list[Decision]:
    """Explain ``subject``. ``past`` lists the recorded decisions about the subject."""
    if not facts.is_recorded:
        return _explain_next_publish(facts, account, subject, past)
    name = backtick(subject)
    last = facts.record.publications.get((account, printable(subject)))
    if facts.has_lost_jetstream() and any(each.cause == "stored" for each in past):
        return []
    faults = [each for each in past if each.cause == "fault"][-1:]
    # A fault rule is recorded just before the publish that it hits.
    since = [each for each in past if last is None or each.serial + (each.cause == "fault") > last.serial]
    streams = facts.streams_for_subject(account, subject)
    subscribers = [each[1] for each in facts.list_subscriptions() if each[0] == account and matches(each[2], subject)]
    outages = [each for view in streams for each in view.outage]
    found = list(outages)
    found += {each.cause: each for each in past if each.cause == "reused_sid"}.values()
    found += {each.cause: each for each in since if each.cause in _REFUSALS}.values()
    misses = [] if streams or subscribers else _find_near_subject_matches(facts, account, subject)
    found += [each for each in misses if each.rule == _OTHER_ACCOUNT and last is not None and not last.had_receiver]
    losses, whereabouts = _explain_last_stored_message(facts, account, past, [each.config.name for each in streams])
    if last is None and not faults and not whereabouts:
        said = f"The record holds no publish on {name} in account {backtick(account)}."
        found.append(Decision("not_published", said, "PRO-DLV-001", "Check the subject, and flush the publisher."))
    elif last is not None:
        found += _explain_lost_reply(facts, account, subject, last) + losses
        answer = facts.record.publications.get((account, last.reply))
        if not subject.startswith(b"$JS.API.") and (last.had_receiver or not outages):
            found += _explain_routing(subject, last, streams, subscribers, is_answered=answer is not None)
        if answer is not None and answer.had_receiver:
            found.append(Decision("replied", f"`{answer.client}` replied to the request.", "PRO-DLV-001", at=answer.at))
    found += losses + whereabouts + misses + faults
    if last is None and (streams or subscribers):
        receivers = [f"stream {backtick(each.config.name)}" for each in streams] + [f"`{each}`" for each in subscribers]
        found.append(
            Decision("receivers", f"A publish on {name} would reach {join_first_few(receivers)}.", "PRO-DLV-001")
        )
    if not found and last is not None:
        found.append(Decision("handled", f"The server handled the request {name} without an error.", at=last.at))
    return found


def _explain_next_publish(facts: Facts, account: str, subject: bytes, past: list[Decision]) -> list[Decision]:
    """Return where a publish would go, and what became of the last stored message. No record of publishes is needed."""
    name, streams = backtick(subject), facts.streams_for_subject(account, subject)
    listeners = facts.find_subscriptions(account, subject)
    subscribers = [each.client for each in listeners if not each.is_leaf_node]
    found = [each for view in streams for each in view.outage]
    found += {each.cause: each for each in past if each.cause in _REFUSALS}.values()
    if not streams:
        return found + _explain_uncaptured_subject(facts, account, subject, listeners)
    found += _explain_transforms(subject, streams)
    view = streams[0]
    if subscribers and not view.config.no_ack:
        found.append(replace(_explain_early_pub_ack(view, subject, f"`{subscribers[0]}`"), level=Severity.NOTE))
    with suppress(UnseenError):
        if (last := view.find_last_on_subject(subject)) is not None:
            return found + explain_message(facts, view, last.seq, "")
        said = f"Stream {backtick(view.config.name)} captures {name}, but holds no message on it."
        found.append(
            Decision("not_published", said, "STR-PUB-001", "Check that the publisher waits for the publish ack.")
        )
    return found


def _explain_uncaptured_subject(
    facts: Facts, account: str, subject: bytes, listeners: list[Subscription]
) -> list[Decision]:
    """Say only what holds in the examined domain, because a stream in another one may capture the subject."""
    name, streams = backtick(subject), facts.list_streams(account)
    if unread := [each for each in streams if not each.is_readable and not each.config.subjects]:
        return [each for view in unread for each in view.outage]  # One of them may capture the subject.
    here = f"No stream in {f'the domain {backtick(facts.domain)}' if facts.domain else 'this account'} captures {name}"
    if leaves := [f"`{each.client}`" for each in listeners if each.is_leaf_node]:
        said = (
            f"{here}, but a message on it is forwarded over the leaf node connection {join_first_few(leaves)}. "
            "This examination cannot see whether a stream stores it there."
        )
        return [Decision("other_domain", said, "PRO-DLV-001", "Ask that server, or pass its domain with --js-domain.")]
    said = f"{here}, so a message on it is not stored here."
    if facts.can_see_all_subscriptions():
        result = f"times out, because `{listeners[0].client}` subscribes to it" if listeners else "gets no responders"
        said += f" Unless a mapping or an import forwards it, a JetStream publish {result}."
    known = join_first_few(backtick(each) for view in streams for each in view.config.subjects)
    seen = f"The streams capture {known}." if known else "No stream of the account has a subject."
    missing = Decision("no_stream", said, "PRO-DLV-008", "Correct the subject, or add it to a stream.", evidence=seen)
    return [*_find_near_subject_matches(facts, account, subject), missing]


def _explain_early_pub_ack(view: StreamFacts, subject: bytes, receivers: str) -> Decision:
    said = (
        f"Stream {backtick(view.config.name)} captures {backtick(subject)} and answers each request with a "
        "publish ack. "
        f"That ack reaches the requester before any reply from {receivers}."
    )
    change = "Keep request subjects out of the stream's subjects, or set `no_ack` on the stream."
    return Decision("stream_answers_first", said, "STR-PUB-001", change)


def _explain_last_stored_message(
    facts: Facts, account: str, past: list[Decision], capturing: list[str]
) -> tuple[list[Decision], list[Decision]]:
    """Describe the last stored message in ``past``. Return the surprising decisions first, and then the others."""
    stored = [each for each in past if each.cause == "stored"]
    if not stored:
        return [], []
    last = ([each for each in stored if each.stream in capturing] or stored)[-1]
    view, seq = facts.stream(account, last.stream), last.seqs[0].start
    history = facts.record.stream_decisions(account, last.stream)
    if view is None or not view.is_readable or last.serial < history[0].serial:
        return explain_missing_stream(facts, account, last.stream) if view is None else [], [last]
    fate = explain_message(facts, view, seq, "")
    losses = [each for each in fate if each.is_removal or each.cause == "power_failure"]
    losses = [each for each in losses if each.cause != "removed_by_consumed"]
    earlier = [each for each in stored if each.stream == last.stream and each.serial < last.serial][-1:]
    if earlier and earlier[0].has_ttl and not last.has_ttl and not losses:
        said = (
            f"Message {seq} on `{last.subject}` has no `Nats-TTL` header, so it has no TTL of its own. "
            "A message does not inherit the TTL of an earlier message on its subject."
        )
        losses.append(Decision("no_ttl", said, "STR-TTL-001", "Send the header with every update.", last.at))
    replaced = [each for each in history if earlier and each.is_removal and each.is_about_seq(earlier[0].seqs[0].start)]
    return losses, [last, *fate, *replaced[:1]]


def _explain_lost_reply(facts: Facts, account: str, subject: bytes, last: Publication) -> list[Decision]:
    """Return why the reply to the request ``last`` could not reach the requester."""
    if not last.reply:
        return []
    reply, answer = last.reply.encode(), facts.record.publications.get((account, last.reply))

    def blocks(each: Decision) -> bool:
        if each.cause not in ("protocol_error", "fault") or each.account != account:
            return False
        if each.subject == last.reply and each.serial > last.serial:
            return True
        is_denied = each.rule == "PRO-PRM-003" and each.client == last.client
        return is_denied and matches(each.subject.encode(), reply)

    lead = f"The reply to the request on {backtick(subject)} could not reach `{last.client}`. "
    found = [replace(each, text=lead + each.text) for each in facts.record.select_decisions(blocks)[-1:]]
    if answer is not None and not answer.had_receiver:
        said = f"`{answer.client}` replied on `{last.reply}`, but no client subscribed to that subject at the time."
        change = "Subscribe to the reply subject before the request, and wait longer for the reply."
        found.append(Decision("reply_unheard", said, "PRO-DLV-001", change, answer.at))
    return found


def _explain_routing(
    subject: bytes, last: Publication, streams: list[StreamFacts], subscribers: list[str], *, is_answered: bool
) -> list[Decision]:
    name, receivers, found = backtick(subject), join_first_few(f"`{each}`" for each in last.receivers), []
    if not last.had_receiver and not last.hid_echo:
        result = "The request had no responders" if last.reply else "The message was dropped"
        said = f"{result}: no stream and no subscriber matched {name} when `{last.client}` published it."
        if streams or subscribers:
            said += " One matches now, but core NATS keeps no message for later."
        change = "Create the stream, or subscribe and flush, before publishing."
        return [Decision("no_receiver", said, "PRO-DLV-008" if last.reply else "PRO-DLV-001", change, last.at)]
    if last.hid_echo:
        said = f"`{last.client}` did not receive its own message on {name}, because it turned `echo` off."
        found.append(Decision("no_echo", said, "PRO-DLV-003", "Turn `echo` on, or use a second connection."))
    if last.reply and not streams and last.receivers and not is_answered:
        said = (
            f"No stream captures {name}, so no publish ack is sent. The request went to {receivers}. "
            "A subscriber counts as a responder, so the requester times out if the subscriber does not reply."
        )
        change = (
            "To store the message, add the subject to a stream. A subscriber's reply helps only a core NATS request."
        )
        found.append(Decision("subscriber_counts_as_responder", said, "PRO-DLV-008", change))
    for view in streams if last.reply else ():
        stream = backtick(view.config.name)
        if view.config.no_ack:
            said = f"Stream {stream} has `no_ack`, so it stores a message on {name} without sending a publish ack."
            found.append(Decision("no_ack", said, "STR-PUB-001", "Turn `no_ack` off, or publish without waiting."))
        elif last.receivers:
            found.append(_explain_early_pub_ack(view, subject, receivers))
    found += _explain_transforms(subject, streams)
    if last.receivers:
        said = f"The last message on {name}, from `{last.client}`, was delivered to {receivers}."
        if others := [each for each in subscribers if each not in last.receivers]:
            said += (
                f" It did not reach {join_first_few(f'`{each}`' for each in others)}. "
                "Only one member of a queue group receives "
                "a message, and a later subscription receives nothing."
            )
        found.append(Decision("routed", said, "PRO-DLV-002" if others else "PRO-DLV-001"))
    elif not found:
        to = (
            join_first_few(f"stream {backtick(each.config.name)}" for each in streams)
            or "another server, account or subject"
        )
        found.append(
            Decision("routed", f"The last message on {name}, from `{last.client}`, went to {to}.", "PRO-DLV-001")
        )
    for each in found:
        each.at = last.at
    return found


def _explain_transforms(subject: bytes, streams: list[StreamFacts]) -> list[Decision]:
    name, found = backtick(subject), []
    for view in streams:
        transform = view.config.subject_transform
        if transform is not None and transform.dest and matches(transform.src.encode() or b">", subject):
            said = (
                f"Stream {backtick(view.config.name)} stores {name} as {backtick(transform.dest)} "
                "(`subject_transform`)."
            )
            found.append(Decision("transformed", said, "STR-TRF-001", "Filter on the transformed subject."))
    return found


def _find_near_subject_matches(facts: Facts, account: str, subject: bytes) -> list[Decision]:
    """Return the streams and subscriptions that almost match ``subject``."""
    found = []
    patterns = [(each.account, f"`{each.client}`", each.subject) for each in facts.list_subscriptions()]
    for owner in facts.jetstream_accounts():
        for view in facts.list_streams(owner):
            patterns += [
                (owner, f"Stream {backtick(view.config.name)}", each.encode()) for each in view.config.subjects
            ]
    for owner, who, pattern in patterns:
        rule, change = "PRO-DLV-001", "Correct the subject or the pattern."
        if owner != account:
            if not matches(pattern, subject):
                continue
            why, rule, change = f"it is in account {backtick(owner)}", _OTHER_ACCOUNT, "Export and import the subject."
            why += f", and the subject is in account {backtick(account)}"
        elif matches(pattern, subject):
            continue
        elif matches(pattern.lower(), subject.lower()):
            why = "subjects are case-sensitive"
        elif pattern.endswith(b".>") and matches(pattern[:-2], subject):
            why = "`>` needs at least one more token"
        elif pattern.endswith(b"*") and patterns_overlap(pattern + b".>", subject):
            why = "`*` matches exactly one token"
        elif len(pattern) > 1 and pattern.endswith((b"*", b">")) and subject.startswith(pattern[:-1]):
            why = "a wildcard must be a whole token"
        else:
            continue
        said = f"{who} listens on {backtick(pattern)}, which does not receive {backtick(subject)}: {why}."
        found.append(Decision("near_miss", said, rule, change))
    return found[:5]
