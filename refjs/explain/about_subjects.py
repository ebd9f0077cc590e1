"""Explains where the last publish on a subject went, and where the next one would go."""

from __future__ import annotations

from typing import Final

from refjs.explain.phrases import code, listed, text
from refjs.explain.record import Decision, Publication
from refjs.explain.recorder import Recorder
from refjs.explain.servers import StreamView
from refjs.subject.grammar import collides, matches

_REFUSALS: Final = (
    *("fault", "protocol_error", "rejected", "duplicate", "no_interest", "request_failed", "not_found", "header_case"),
    *("no_reply_subject", "pull_without_consumer", "api_without_responder", "wildcard_publish"),
)


def about_subject(recorder: Recorder, account: str, subject: bytes, past: list[Decision]) -> list[Decision]:
    """Explain ``subject``. ``past`` lists the recorded decisions about the subject."""
    servers, name = recorder.servers, code(subject)
    last = recorder.record.publications.get((account, text(subject)))
    since = [each for each in past if last is None or each.serial > last.serial]
    streams = servers.capturing(account, subject)
    subscribers = [each[1] for each in servers.subscriptions() if each[0] == account and matches(each[2], subject)]
    found = [each for view in streams for each in servers.outage(view)]
    found += {each.cause: each for each in past if each.cause == "reused_sid"}.values()
    found += {each.cause: each for each in since if each.cause in _REFUSALS}.values()
    if last is None:
        said = f"The record holds no publish on {name} in account {code(account)}."
        found.append(Decision("not_published", said, "PRO-DLV-001", "Check the subject, and flush the publisher."))
    elif not subject.startswith(b"$JS.API."):
        found += _routed(subject, last, streams, subscribers)
    found += [each for each in since if each.cause == "stored"][-1:]
    if not streams and not subscribers:
        found += _near_misses(recorder, account, subject)
    elif last is None:
        receivers = [f"stream {code(each.config.name)}" for each in streams] + [f"`{each}`" for each in subscribers]
        found.append(Decision("receivers", f"A publish on {name} would reach {listed(receivers)}.", "PRO-DLV-001"))
    if not found and last is not None:
        found.append(Decision("handled", f"The server handled the request {name} without an error.", at=last.at))
    return found


def _routed(subject: bytes, last: Publication, streams: list[StreamView], subscribers: list[str]) -> list[Decision]:
    name, receivers, found = code(subject), listed(f"`{each}`" for each in last.receivers), []
    if not last.had_receiver and not last.hid_echo:
        result = "The request had no responders" if last.is_request else "The message was dropped"
        said = f"{result}: no stream and no subscriber matched {name} when `{last.client}` published it."
        if streams or subscribers:
            said += " One matches now, but core NATS keeps no message for later."
        change = "Create the stream, or subscribe and flush, before publishing."
        return [Decision("no_receiver", said, "PRO-DLV-008" if last.is_request else "PRO-DLV-001", change, last.at)]
    if last.hid_echo:
        said = f"`{last.client}` did not receive its own message on {name}, because it turned `echo` off."
        found.append(Decision("no_echo", said, "PRO-DLV-003", "Turn `echo` on, or use a second connection."))
    if last.is_request and not streams and last.receivers:
        said = (
            f"No stream captures {name}, so no publish ack is sent. The request went to {receivers}. "
            "A subscriber counts as a responder, so the requester times out if the subscriber does not reply."
        )
        change = "Add the subject to a stream, or make the subscriber reply."
        found.append(Decision("subscriber_counts_as_responder", said, "PRO-DLV-008", change))
    for view in streams if last.is_request else ():
        stream = code(view.config.name)
        if view.config.no_ack:
            said = f"Stream {stream} has `no_ack`, so it stores a message on {name} without sending a publish ack."
            found.append(Decision("no_ack", said, "STR-PUB-001", "Turn `no_ack` off, or publish without waiting."))
        elif last.receivers:
            said = (
                f"Stream {stream} captures {name} and answers each request with a publish ack. That ack reaches the "
                f"requester before any reply from {receivers}."
            )
            change = "Keep request subjects out of the stream's subjects, or set `no_ack` on the stream."
            found.append(Decision("stream_answers_first", said, "STR-PUB-001", change))
    if last.receivers:
        said = f"The last message on {name}, from `{last.client}`, was delivered to {receivers}."
        if others := [each for each in subscribers if each not in last.receivers]:
            said += (
                f" It did not reach {listed(f'`{each}`' for each in others)}. "
                "Only one member of a queue group receives "
                "a message, and a later subscription receives nothing."
            )
        found.append(Decision("routed", said, "PRO-DLV-002" if others else "PRO-DLV-001"))
    elif not found:
        to = listed(f"stream {code(each.config.name)}" for each in streams) or "another server, account or subject"
        found.append(
            Decision("routed", f"The last message on {name}, from `{last.client}`, went to {to}.", "PRO-DLV-001")
        )
    for each in found:
        each.at = last.at
    return found


def _near_misses(recorder: Recorder, account: str, subject: bytes) -> list[Decision]:
    """Return the streams and subscriptions that almost match ``subject``."""
    servers, found = recorder.servers, []
    patterns = [(owner, f"`{client}`", pattern) for owner, client, pattern, _ in servers.subscriptions()]
    for owner in servers.accounts():
        for view in servers.streams(owner):
            patterns += [(owner, f"Stream {code(view.config.name)}", each.encode()) for each in view.config.subjects]
    for owner, who, pattern in patterns:
        rule, change = "PRO-DLV-001", "Correct the subject or the pattern."
        if owner != account:
            if not matches(pattern, subject):
                continue
            why, rule, change = f"it is in account {code(owner)}", "PRO-ACC-002", "Export and import the subject."
        elif matches(pattern.lower(), subject.lower()):
            why = "subjects are case-sensitive"
        elif pattern.endswith(b".>") and matches(pattern[:-2], subject):
            why = "`>` needs at least one more token"
        elif pattern.endswith(b"*") and collides(pattern + b".>", subject):
            why = "`*` matches exactly one token"
        elif len(pattern) > 1 and pattern.endswith((b"*", b">")) and subject.startswith(pattern[:-1]):
            why = "a wildcard must be a whole token"
        else:
            continue
        said = f"{who} listens on {code(pattern)}, which does not receive {code(subject)}: {why}."
        found.append(Decision("near_miss", said, rule, change))
    return found[:5]
