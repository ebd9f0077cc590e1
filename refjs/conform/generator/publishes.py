"""Operations that publish to streams: single messages, bursts, batches and schedules."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from refjs.conform.generator import values
from refjs.conform.generator.draft import Draft, Option
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.trace import MARK, Request
from refjs.core.subject.grammar import matches

_PAYLOADS: Final = ("", "x", "x", "hello", "a longer message, of 36 characters..")
_SIZES: Final = (600, 5_000, 20_000, 70_000)
_PAST: Final = "@at 2020-01-01T00:00:00Z"
_DISTANT: Final = ("@at 2100-01-01T00:00:00Z", "@every 1h", "0 0 0 29 2 *")
_OUTSIDE: Final = "n%.a"
"""A subject that no stream captures."""
_FIRED_MS: Final = 700
"""The time within which a server publishes a scheduled message that is already due."""
_ODD_VALUES: Final = ("", " ", "x", "0", "-1", "+1", "1.5", " 1", "18446744073709551616")


def _last_seq_on_subject(draft: Draft, pattern: str) -> int:
    stream, wanted = draft.stream, pattern.replace(MARK, PREFIX).encode()
    messages = () if stream is None else stream.replica.stream.store.messages()
    return max((each.seq for each in messages if matches(wanted, each.subject)), default=0)


def _draw_nearby_seq(draft: Draft, seq: int) -> str:
    return str(seq if draft.happens(0.75) else draft.pick(0, max(seq - 1, 0), seq + 1))


def _draw_ttl(draft: Draft) -> str:
    return draft.pick("1s", "1", "2s", "never") if draft.is_timed else draft.pick("1h", "3600", "never", "0")


def _make_random_chooser(*choices: str) -> Callable[[Draft, str], str]:
    return lambda draft, _: draft.pick(*choices)


HEADERS: Final[Mapping[str, Callable[[Draft, str], str]]] = {
    "Nats-Msg-Id": _make_random_chooser("1", "2", "3", "4"),
    "Nats-Expected-Stream": lambda draft, _: draft.stream_name if draft.happens(0.8) else "%N",
    "Nats-Expected-Last-Sequence": lambda draft, _: _draw_nearby_seq(draft, values.last_seq(draft)),
    "Nats-Expected-Last-Subject-Sequence": lambda draft, subject: _draw_nearby_seq(
        draft, _last_seq_on_subject(draft, subject)
    ),
    "Nats-Expected-Last-Subject-Sequence-Subject": lambda draft, _: values.draw_filter_subject(draft),
    "Nats-Expected-Last-Msg-Id": _make_random_chooser("1", "2"),
    "Nats-Rollup": _make_random_chooser("sub", "sub", "sub", "all"),
    "Nats-TTL": lambda draft, _: _draw_ttl(draft),
    "Nats-Incr": _make_random_chooser("1", "+2", "-3", "99999999999999999999"),
    "KV-Operation": _make_random_chooser("PURGE", "DEL"),
    "Nats-Marker-Reason": _make_random_chooser("MaxAge", "Purge"),
    "Nats-Stream-Source": _make_random_chooser("O 1 > > a"),
    "Nats-Counter-Sources": _make_random_chooser('{"O":{"a":"1"}}'),
    "Nats-Required-Api-Level": _make_random_chooser("1", "99"),
    "X": _make_random_chooser("y", "Nats-Msg-Id: 1"),
}
"""The headers of a publish, each with a function that draws its value for a subject."""
SCHEDULE_HEADERS: Final[Mapping[str, Callable[[Draft, str], str]]] = {
    "Nats-Schedule-Source": lambda draft, _: draft.pick(
        values.draw_stored_subject, values.draw_stored_subject, values.draw_filter_subject
    )(draft),
    "Nats-Schedule-TTL": lambda draft, _: _draw_ttl(draft),
    "Nats-Schedule-Rollup": _make_random_chooser("sub", "sub", "all"),
    "Nats-Schedule-Time-Zone": _make_random_chooser("UTC", "Nowhere"),
}
_ALLOWED_BY: Final = {
    "Nats-Rollup": ("allow_rollup_hdrs", 0.25),
    "Nats-TTL": ("allow_msg_ttl", 0.4),
    "Nats-Incr": ("allow_msg_counter", 0.9),
}
"""The headers that a stream must allow, with the probability that a publish then has them."""
_OF_COUNTERS: Final = ("Nats-Stream-Source", "Nats-Counter-Sources")
_CONDITIONS: Final = tuple(name for name in HEADERS if name.startswith("Nats-Expected-Last"))
_ENABLED: Final = {
    "Nats-Msg-Id": 0.3,
    "Nats-Expected-Last-Subject-Sequence": 0.2,
    "Nats-Required-Api-Level": 0.05,
    **dict.fromkeys(SCHEDULE_HEADERS, 0.35),
}
"""The probability that a trace uses a header, if it is not the usual one."""


def _draw_headers(draft: Draft, subject: str, table: Mapping[str, Callable[[Draft, str], str]]) -> dict[str, str]:
    headers: dict[str, str] = {}
    for name, draw in table.items() if draft.has_feature(Option.HEADERS) else ():
        setting, odds = _ALLOWED_BY.get(name, ("", 0.0))
        if not draft.config.get(setting):
            odds = 0.05 if setting else 0.8 if draft.has_feature(f"frequent {name}", 0.3) else 0.3
            usual = 0.4 if name in _OF_COUNTERS and "Nats-Incr" in headers else 0.12
            if not values.is_field_enabled(draft, name, name, _ENABLED.get(name, usual)):
                odds = 0.0
        if odds and draft.happens(odds):
            spelling = draft.pick(name.lower(), f"X-{name}", f"{name}-X") if draft.should_use_boundary() else name
            headers[spelling] = draft.pick(*_ODD_VALUES) if draft.should_use_boundary(0.15) else draw(draft, subject)
    other = headers.get("Nats-Expected-Last-Subject-Sequence-Subject")
    if other is not None and draft.happens(0.85):
        headers["Nats-Expected-Last-Subject-Sequence"] = _draw_nearby_seq(draft, _last_seq_on_subject(draft, other))
    return headers


def _draw_expected_last_headers(draft: Draft, subject: str) -> dict[str, str]:
    """Return ``Nats-Expected-Last-*`` headers for a message in a batch.

    An expected sequence usually matches the stored messages, but ignores the earlier messages of the same batch.
    """
    name = draft.pick(*_CONDITIONS)
    if draft.is_feature_forbidden(name):
        return {}
    if not name.endswith("-Subject"):
        return {name: HEADERS[name](draft, subject)}
    other = values.draw_literal_subject(draft)
    return {name: other, name.removesuffix("-Subject"): _draw_nearby_seq(draft, _last_seq_on_subject(draft, other))}


def _publish_with_random_headers(
    draft: Draft, lane: str, extra: Mapping[str, str], copies: int = 1, subject: str = ""
) -> dict[str, str]:
    """Publish to the current stream with random headers besides ``extra``, and return all headers."""
    subject = subject or values.draw_literal_subject(draft)
    is_batched = "Nats-Batch-Id" in extra or lane.endswith("$FI")
    if (
        is_batched
        and draft.has_feature(Option.HEADERS)
        and draft.has_feature("conditions in batches", 0.4)
        and draft.happens(0.45)
    ):
        extra = {**_draw_expected_last_headers(draft, subject), **extra}
    if draft.config.get("allow_msg_schedules"):
        odds = 0.4
    elif draft.has_feature("schedules in batches", 0.1):
        odds = 0.15
    else:
        odds = 0.0
    if is_batched and draft.profile.api_level > 1 and draft.happens(odds):
        extra = {**extra, **_draw_schedule_headers(draft, subject, _DISTANT)}
    headers = {**_draw_headers(draft, subject, HEADERS), **extra}
    text, repeat = "" if "Nats-Incr" in headers and draft.happens(0.95) else draft.pick(*_PAYLOADS), 1
    text = "x" if draft.has_feature("equal messages", 0.2) and "Nats-Incr" not in headers else text
    if text and draft.has_feature(Option.LARGE) and draft.happens(0.5):
        text, repeat = "x", draft.pick(*_SIZES)
    draft.add(
        Request(at=draft.now, lane=lane, subject=subject, headers=headers, text=text, repeat=repeat, copies=copies)
    )
    return headers


def publish(draft: Draft) -> None:
    """Publish one message, which nearly always asks for an acknowledgement."""
    _publish_with_random_headers(draft, draft.lane("ask" if draft.happens(0.95) else ""), {})


def repeat_publish(draft: Draft) -> None:
    """Send an earlier single publish again. Its ID, its conditions and the limits now meet another state."""
    earlier = [
        step
        for step in draft.steps
        if isinstance(step, Request) and step.lane.startswith("ask") and step.subject.startswith(f"{MARK}.")
    ]
    if repeatable := [step for step in earlier if "Nats-Schedule" not in step.headers]:
        step = draft.pick(*repeatable)
        draft.publish(step.subject, step.text, headers=step.headers)


def publish_burst(draft: Draft) -> None:
    """Publish the same message several times in one write."""
    _publish_with_random_headers(draft, draft.lane("ask"), {}, draft.pick(2, 3, 5, 12, 30))


def publish_atomic_batch(draft: Draft) -> None:
    """Publish some messages of an atomic batch. A batch can stay open while other operations run."""
    for name, sequence, is_last in _next_batch_id_and_sequences(draft, "atomic batch"):
        headers = {"Nats-Batch-Id": name, "Nats-Batch-Sequence": str(sequence)}
        if is_last:
            headers["Nats-Batch-Commit"] = draft.pick("1", "1", "1", "eob")
        if draft.should_use_boundary():
            headers[draft.pick(*headers)] = draft.pick(*_ODD_VALUES, "b" * 65)
        _publish_with_random_headers(draft, draft.lane("batch" if is_last or draft.happens(0.7) else ""), headers)


def publish_fast_batch(draft: Draft) -> None:
    """Publish some messages of a fast batch, whose reply subjects control it (STR-FST-001)."""
    flow, gaps = 1 if draft.has_feature("small flow") else 10, "ok" if draft.has_feature("gaps allowed") else "fail"
    for name, sequence, is_last in (
        _next_batch_id_and_sequences(draft, "fast batch") if draft.profile.fast_batches else ()
    ):
        operation = (
            draft.pick(2, 2, 3) if is_last else int(sequence > 1) if draft.happens(0.92) else draft.pick(0, 4, 4)
        )
        tokens = [name, str(flow), gaps, str(sequence), str(operation)]
        if draft.should_use_boundary():
            tokens[draft.chance.randrange(len(tokens))] = draft.pick("0", "-1", "x", "65536", "b" * 65)
        _publish_with_random_headers(draft, f"{draft.lane('fast')}.{'.'.join(tokens)}.$FI", {})


def _next_batch_id_and_sequences(draft: Draft, kind: str) -> list[tuple[str, int, bool]]:
    """Return the ID and the batch sequence of the next messages of a batch, and whether each one commits it."""
    notes = draft.notes_of_kind(f"{kind} {draft.stream_name}")
    name, sequence = (str(notes.pop()), int(str(notes.pop()))) if notes else (f"b{len(draft.steps)}", 0)
    if sequence and draft.happens(0.15):
        sequence = 0  # The client starts its open batch again.
    count, commits, messages = draft.pick(1, 2, 2, 3, 4), draft.happens(0.8), list[tuple[str, int, bool]]()
    for number in range(1, count + 1):
        sequence += 1 if draft.happens(0.94) else draft.pick(0, 2)
        messages.append((name, sequence, commits and number == count))
    if not commits:
        notes += [sequence, name]
    return messages


def publish_schedule(draft: Draft) -> None:
    """Publish or cancel a schedule. Unless the trace depends on time, only a schedule for the past fires."""
    subject = values.draw_literal_subject(draft)
    soon = ("@every 1s", f"@at {{@{draft.now + 400}}}") if draft.is_timed else ()
    headers = _draw_schedule_headers(draft, subject, (_PAST, _PAST, *_DISTANT, *soon, *soon))
    _publish_with_random_headers(draft, draft.lane("ask"), headers, subject=subject)
    if headers.get("Nats-Schedule") == _PAST:
        draft.request_info_when_idle(draft.stream_name, _FIRED_MS)


def _draw_schedule_headers(draft: Draft, subject: str, times: Sequence[str]) -> dict[str, str]:
    """Return headers that schedule a message on ``subject`` for one of ``times``, or that cancel a schedule."""
    scheduled = draft.notes_of_kind("schedules")
    if draft.happens(0.25 if scheduled else 0.05):
        scheduler = (
            str(draft.pick(*scheduled)) if scheduled and draft.happens(0.7) else values.draw_filter_subject(draft)
        )
        return {
            "Nats-Schedule-Next": draft.pick(*_ODD_VALUES) if draft.happens(0.1) else "purge",
            "Nats-Scheduler": scheduler,
        }
    scheduled.append(subject)
    headers = {"Nats-Schedule": draft.pick(*(("@every 1ms", "@at x", "") if draft.should_use_boundary() else times))}
    headers["Nats-Schedule-Target"] = (
        values.draw_filter_subject(draft) if draft.should_use_boundary() else values.draw_literal_subject(draft)
    )
    headers |= _draw_headers(draft, subject, SCHEDULE_HEADERS)
    if draft.happens(0.08):
        headers[draft.pick("Nats-Schedule-Target", "Nats-Schedule-Source")] = _OUTSIDE
    return headers
