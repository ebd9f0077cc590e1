"""The rules for messages that an application receives more than once."""

from itertools import combinations, islice
from typing import Final, NamedTuple

from refjs.core.consumer.consumer import patterns_of
from refjs.core.subject.grammar import patterns_overlap
from refjs.core.types.config import DeliverPolicy, Retention
from refjs.core.types.units import Nanos, Seq
from refjs.core.wire import headers
from refjs.explain_rules.about_blockers import has_stood_still
from refjs.explain_rules.advice import ACK_SOONER, advice_for_nak
from refjs.explain_rules.causes import Severity
from refjs.explain_rules.client_log import find_misspelled_headers
from refjs.explain_rules.facts import ConsumerFacts, Facts, MessageFacts, StreamFacts
from refjs.explain_rules.fixes import duplicate_window_command
from refjs.explain_rules.phrases import backtick, describe_duration, join_first_few
from refjs.explain_rules.record import CONSUMER_CREATED, CONSUMER_ENDED, Decision
from refjs.support.wording import format_count

_KEEP_POSITION: Final = "Use one durable consumer with a fixed name and no `inactive_threshold`, and do not delete it."
_PAIRS_MAX: Final = 10_000
_WASTE_MIN: Final = 10
_WASTE_SHARE: Final = 0.75
"""Naks are a problem if they cause at least this many of the deliveries between two samples, and this share of them."""


class _Deliveries(NamedTuple):
    """The deliveries of a consumer in some period."""

    deliveries: int
    repeats: int
    """The least number of redeliveries among them."""
    exceeds_timeouts: bool
    """Whether there were more redeliveries than expired ack waits can cause."""
    period: str = ""
    is_rate: bool = False
    """Whether the period lies between two samples, so that it describes the present."""


def _has_filter_overlap(first: list[bytes], second: list[bytes]) -> bool:
    return not first or not second or any(patterns_overlap(one, other) for one in first for other in second)


def count_lifetime_repeats(consumer: ConsumerFacts) -> int:
    """Return the least number of redeliveries since a consumer was created."""
    return max(consumer.num_redelivered, consumer.deliveries - consumer.position)


def _sample_deliveries(consumer: ConsumerFacts) -> _Deliveries:
    """Return the deliveries between two samples. If they show no redelivery, count those above the ack floor."""
    if consumer.unacked is not None:
        return _Deliveries(consumer.deliveries, count_lifetime_repeats(consumer), exceeds_timeouts=False)
    earlier, wait = consumer.earlier, max(min([consumer.ack_wait, *consumer.config.backoff]), 1)
    if earlier is not None:
        deliveries, span = consumer.deliveries - earlier.deliveries, consumer.seen_at - earlier.seen_at
        fresh = consumer.position - earlier.position
        # Without naks, each message is delivered again at most once per ack wait.
        most = (span // wait + 1) * earlier.num_ack_pending + span // wait * fresh
        if deliveries > fresh:
            period = f" in the last {describe_duration(span)}"
            return _Deliveries(deliveries, deliveries - fresh, deliveries - fresh > most, period, is_rate=True)
    # The count of redelivered messages keeps those that have reached ``max_deliver``.
    if not (unfinished := min(consumer.num_redelivered, consumer.num_ack_pending)):
        return _Deliveries(0, 0, exceeds_timeouts=False)
    deliveries, messages = consumer.deliveries - consumer.acked_deliveries, consumer.position - consumer.ack_floor
    repeats = max(unfinished, deliveries - messages)
    rounds = (consumer.seen_at - consumer.created) // wait + 1
    period = " above the ack floor" if consumer.acked_deliveries else ""
    return _Deliveries(max(deliveries, repeats), repeats, deliveries > rounds * consumer.position, period)


def _rate_redeliveries(consumer: ConsumerFacts, sample: _Deliveries, *, is_wasteful: bool) -> Severity:
    """Return a warning if redeliveries make up most of the work. A few are normal."""
    # A small sample can show that by chance, so the lifetime counters must agree with it.
    is_lasting = is_wasteful or 2 * count_lifetime_repeats(consumer) > consumer.deliveries
    is_problem = consumer.num_redelivered and 2 * sample.repeats > sample.deliveries and is_lasting
    return Severity.WARNING if is_problem else Severity.NOTE


def _explain_past_redeliveries(consumer: ConsumerFacts) -> list[Decision]:
    if not (repeats := count_lifetime_repeats(consumer)):
        return []
    said = f"Consumer {backtick(consumer.name)} has redelivered messages in the past, but redelivers none now."
    seen = f"At least {repeats:,} of its {consumer.deliveries:,} deliveries since its creation were redeliveries."
    return [Decision("redelivered_earlier", said, "CON-ACK-010", evidence=seen)]


def explain_redeliveries(consumer: ConsumerFacts, history: list[Decision]) -> list[Decision]:
    """Return why a consumer redelivers, judging by its counters and by the pattern of its acks."""
    name, causes = backtick(consumer.name), {each.cause for each in history}
    if not consumer.ack_wait or not (consumer.earlier or count_lifetime_repeats(consumer)):
        return []
    sample = _sample_deliveries(consumer)
    repeats, is_wasteful = sample.repeats, sample.repeats >= max(_WASTE_MIN, _WASTE_SHARE * sample.deliveries)
    if causes & {"nak", "nak_with_delay", "nak_ignores_backoff"} and not (is_wasteful and sample.is_rate):
        return []
    if repeats <= 0:
        return _explain_past_redeliveries(consumer)
    setting = "first `backoff` value, which replaces `ack_wait`" if consumer.config.backoff else "`ack_wait`"
    wait = f"{describe_duration(consumer.ack_wait)} (its {setting})"
    seen = f"At least {repeats:,} of its {sample.deliveries:,} deliveries{sample.period} were redeliveries."
    if consumer.unacked is None and (sample.is_rate or "acked" not in causes) and sample.exceeds_timeouts:
        said = f"Clients send naks to consumer {name}, and a nak causes a redelivery."
        said += " `backoff` does not apply to a nak." if consumer.config.backoff else ""
        seen += f" An ack wait of {wait} cannot cause that many redeliveries"
        seen += "." if sample.is_rate else ", unless it was shorter before."
        level = Severity.WARNING if is_wasteful and sample.is_rate else None
        change = advice_for_nak(consumer.config)
        return [Decision("nak", said, "CON-ACK-005", change, level=level).mark_as_inferred(seen)]
    if not (consumer.acked_at or consumer.acked_deliveries):
        said = f"No client has acknowledged any message of consumer {name}, so each message comes again after {wait}."
        change = "Acknowledge each message. If the handler is still working, send in-progress acks or raise `ack_wait`."
        return [Decision("never_acked", said, "CON-ACK-010", change, evidence=seen)]
    late = {each.seqs[0].start for each in history if each.cause == "late_ack"}
    acks = [each for each in history if each.cause == "acked"]
    if len(late) > 1 and len(acks) > 1 and acks[0].seqs[0].start not in late:
        pace = (acks[-1].at - acks[0].at) // (len(acks) - 1)
        if pace < consumer.ack_wait:
            said = (
                f"Clients of consumer {name} take more messages at once than they process within {wait}. The ack wait "
                "starts at the delivery, so it ends while a message is still in the client's buffer."
            )
            seen = (
                f"An ack arrives every {describe_duration(pace)}. The first was in time, and {len(late):,} were late."
            )
            return [Decision("batch_too_large", said, "CON-ACK-010", ACK_SOONER).mark_as_inferred(seen)]
    if late and consumer.config.backoff:
        said = f"The acks for consumer {name} arrive too late, because its ack wait is only {wait}."
        return [
            Decision(
                "short_backoff",
                said,
                "CON-ACK-011",
                "Make the first `backoff` value longer than a handler runs.",
                evidence=seen,
            )
        ]
    if "redelivered" in causes:
        return []
    return _explain_missing_acks(consumer, wait, seen, _rate_redeliveries(consumer, sample, is_wasteful=is_wasteful))


def _explain_missing_acks(consumer: ConsumerFacts, wait: str, seen: str, level: Severity) -> list[Decision]:
    name = backtick(consumer.name)
    # A late ack counts too, so a longer ack wait would not have helped.
    if consumer.unacked is None and has_stood_still(consumer) and consumer.acked_at:
        age = describe_duration(consumer.seen_at - consumer.acked_at)
        said = f"No client has acknowledged a message of consumer {name} for {age}, so its messages keep coming again."
        change = f"Find out why the handler fails or hangs, starting after sequence {consumer.ack_floor}."
        return [Decision("acks_stopped", said, "CON-ACK-010", change, evidence=seen)]
    said = f"Consumer {name} delivers messages again, because their acks do not arrive within {wait}."
    return [
        Decision("redelivered", said, "CON-ACK-010", ACK_SOONER, level=level).mark_as_inferred(
            f"{seen} Naks would look the same."
        )
    ]


def explain_fan_out_duplicates(facts: Facts, stream: StreamFacts, consumer: ConsumerFacts) -> list[Decision]:
    """Compare a consumer with its siblings and its subscribers, each of which gets its own copy of a message."""
    found, target = [], consumer.config.deliver_subject
    group = [
        each
        for each in stream.consumers.values()
        if each.deliveries and not each.config.direct and _has_filter_overlap(each.filters, consumer.filters)
    ]
    if len(twins := [each.name for each in group if target and each.config.deliver_subject == target]) > 1:
        said = (
            f"The consumers {join_first_few(map(backtick, twins))} each deliver the same messages to "
            f"{backtick(target)}."
        )
        found.append(
            Decision("same_deliver_subject", said, "CON-PSH-002", "Give each consumer its own deliver subject.")
        )
    if len(group) > 1:
        said = (
            f"Stream {backtick(stream.config.name)} has {len(group)} consumers for the same subjects "
            f"({join_first_few(backtick(each.name) for each in group)}). "
            "Each has its own position and delivers its own "
            "copy of a message, regardless of the acks for the others."
        )
        change = "To process each message once, let all instances share one durable consumer with a fixed name."
        found.append(Decision("overlapping_consumers", said, "CON-PUL-012", change))
    if target and not consumer.config.deliver_group:
        clients = [each.client for each in facts.find_subscriptions(stream.account, target.encode())]
        if len(clients) > 1:
            said = (
                f"Consumer {backtick(consumer.name)} has no `deliver_group`, "
                f"so each of the {len(clients)} subscriptions to "
                f"{backtick(target)} receives every message ({join_first_few(f'`{each}`' for each in clients)})."
            )
            found.append(
                Decision("several_subscribers", said, "CON-PSH-002", "Use a `deliver_group`, or a pull consumer.")
            )
    return found


def explain_replay_by_new_consumer(stream: StreamFacts, consumer: ConsumerFacts) -> list[Decision]:
    """Return why a consumer began with messages that the application may have processed before."""
    config, name, contents = consumer.config, backtick(consumer.name), stream.contents
    if config.deliver_policy is DeliverPolicy.NEW or not 0 < contents.first_at < consumer.created:
        return []
    seen = (
        f"It was created {describe_duration(consumer.seen_at - consumer.created)} ago with the deliver policy "
        f"`{config.deliver_policy.value}`, and the stream holds older messages."
    )
    if not config.durable_name:
        said = (
            f"Consumer {name} is ephemeral. Each new subscription creates a new consumer, which knows no earlier ack."
        )
        return [Decision("ephemeral", said, "CON-INA-001", _KEEP_POSITION, evidence=seen)]
    if config.inactive_threshold:
        said = (
            f"The server deleted consumer {name} after its `inactive_threshold` "
            f"({describe_duration(config.inactive_threshold)}), and a client created it again without its position."
        )
        return [Decision("expires_when_idle", said, "CON-INA-002", _KEEP_POSITION).mark_as_inferred(seen)]
    said = (
        f"Consumer {name} started with the deliver policy `{config.deliver_policy.value}` and knows no earlier ack, "
        "because it is new or was deleted and created again. Some client libraries delete a consumer that they "
        "created when the application unsubscribes or drains."
    )
    return [Decision("started_from_beginning", said, "CON-POS-001", _KEEP_POSITION).mark_as_inferred(seen)]


def explain_replaced_consumer(facts: Facts, stream: StreamFacts, name: str) -> list[Decision]:
    """Compare the newest consumer, or the consumer ``name``, with the predecessor that read the same subjects."""
    past = facts.stream_history(stream)
    starts = [each for each in past if each.cause in CONSUMER_CREATED]
    start = next((each for each in reversed(starts) if name in ("", each.consumer)), None)
    if start is None or start.config is None:
        return []
    filters = {each.consumer: patterns_of(each.config) for each in starts if each.config is not None}
    ends = [each for each in past if each.cause in CONSUMER_ENDED and each.serial < start.serial]
    ends = [each for each in ends if each.consumer == start.consumer] or [
        each for each in ends if filters.get(each.consumer) == filters[start.consumer]
    ]
    if not ends:
        return []
    said = (
        f"{ends[-1].text} Its position and its acks were lost. A client then created the "
        f"{'durable' if start.config.durable_name else 'ephemeral'} consumer {backtick(start.consumer)}, which started "
        f"afresh with the deliver policy `{start.config.deliver_policy.value}`."
    )
    change = (
        f"{_KEEP_POSITION} Some client libraries delete a consumer that they created when the application unsubscribes."
    )
    return [Decision("consumer_replaced", said, start.rule, change, start.at, consumer=start.consumer)]


def explain_stored_duplicates(stream: StreamFacts) -> list[Decision]:
    """Return why the newest messages of a stream contain the same message twice."""
    found: dict[str, Decision] = {}
    earlier: dict[tuple[bytes, bytes], MessageFacts] = {}
    copies: dict[bytes, list[tuple[Seq, Nanos]]] = {}
    for each in stream.newest_messages:
        found |= {mistake.cause: mistake for mistake in find_misspelled_headers(each.headers)}
        msg_id = headers.get(each.headers, b"Nats-Msg-Id") or b""
        if msg_id not in copies and each.payload and (twin := earlier.get((each.subject, each.payload))):
            why = "their `Nats-Msg-Id` headers differ" if msg_id else "the publish has no `Nats-Msg-Id` header"
            said = f"A message on {backtick(each.subject)} was published twice. The stream stored both, because {why}."
            seen = f"Messages {twin.seq} and {each.seq} have the same subject and payload."
            change = "Send the same `Nats-Msg-Id` with every attempt. The server does not compare payloads."
            found["payload"] = Decision("same_payload", said, "STR-DUP-001", change).mark_as_inferred(seen)
        earlier[each.subject, each.payload] = each
        if msg_id:
            copies.setdefault(msg_id, []).append((each.seq, each.at))
    if spans := [(each[-1][1] - each[0][1], msg_id) for msg_id, each in copies.items() if len(each) > 1]:
        _, msg_id = max(spans)  # A window that covers the longest span covers the other IDs too.
        is_partial = len(stream.newest_messages) < stream.contents.last_seq
        found["id"] = explain_reused_id(stream, backtick(msg_id), copies[msg_id], is_partial=is_partial)
    return list(found.values())


def explain_reused_id(
    stream: StreamFacts, shown_id: str, copies: list[tuple[Seq, Nanos]], *, is_partial: bool = False
) -> Decision:
    """Return why several messages with one ID were stored. With ``is_partial``, there may be more ``copies``."""
    seqs, times = zip(*copies, strict=True)
    gap, span = times[-1] - times[-2], times[-1] - times[0]
    window = stream.config.duplicate_window
    why = (
        f"the `duplicate_window` is only {describe_duration(window)}"
        if gap >= window
        else "the server had forgotten the ID"
    )
    said = f"The ID {shown_id} was stored "
    if is_partial:
        said += "at least "
    if seqs[2:]:
        said += f"{len(seqs):,} times, as messages {join_first_few(seqs)}. The first and the last"
    else:
        said += f"twice, as messages {seqs[0]} and {seqs[1]}. The publishes"
    said += f" were {describe_duration(span)} apart, and {why}."
    rule = "STR-DUP-002" if gap >= window else "STR-DUP-004"
    change = "Make the `duplicate_window` longer than the time from the first publish to the last retry."
    return Decision("stored_twice", said, rule, change, command=duplicate_window_command(stream, span))


def explain_duplicate_paths(facts: Facts, stream: StreamFacts) -> list[Decision]:
    """Return the ways in which a message reaches a stream twice, or reaches a client without a consumer."""
    config, name, found = stream.config, backtick(stream.config.name), []
    paths = []
    for source in [each for each in config.sources if not each.external]:
        origin = facts.stream(stream.account, source.name)
        roots = {source.name, *([each.source.name for each in origin.origins] if origin else [])}
        filters = [each.src for each in source.subject_transforms] or [source.filter_subject]
        paths.append((source.name, roots, [each.encode() or b">" for each in filters]))
    for one, other in islice(combinations(paths, 2), _PAIRS_MAX):
        if (shared := one[1] & other[1]) and _has_filter_overlap(one[2], other[2]):
            said = (
                f"Stream {name} copies messages of {backtick(min(shared))} through two sources, "
                f"{backtick(one[0])} and {backtick(other[0])}."
            )
            found.append(
                Decision("overlapping_sources", said, "STR-SRC-001", "Remove a source, or use disjoint filters.")
            )
            break
    if config.republish is not None:
        said = f"Stream {name} publishes each stored message again on {backtick(config.republish.dest)} (`republish`)."
        found.append(Decision("republished", said, "STR-PUB-001", "Subscribe to only one of the two subjects."))
    subjects = [each.encode() for each in config.subjects]
    plain = [
        each
        for each in facts.list_subscriptions()
        if each.account == stream.account
        and not each.is_leaf_node
        and subjects
        and _has_filter_overlap([each.subject], subjects)
    ]
    if plain:
        said = (
            f"`{plain[0].client}` has a core NATS subscription to {backtick(plain[0].subject)}, "
            f"which bypasses stream {name}. "
            "It receives every publish while it is connected, including duplicates, and never a stored message."
        )
        if config.retention is not Retention.LIMITS:
            said += " It cannot acknowledge a message."
        seen = f"The stream's subjects match {format_count(len(plain), 'such subscription')}."
        found.append(Decision("core_subscriber", said, "PRO-DLV-001", "Read only through a consumer.", evidence=seen))
    return found
