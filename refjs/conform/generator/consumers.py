"""Operations on consumers: configuring, pulling, pushing and acknowledging."""

from typing import Final

from refjs.conform.generator import values
from refjs.conform.generator.draft import Draft, notes_as_strings
from refjs.conform.generator.publishes import publish
from refjs.conform.generator.streams import COPY, draw_api_headers
from refjs.conform.generator.values import HOUR, change_fields, draw_fields, draw_value
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Object
from refjs.conform.traces.differences import UNSETTLED
from refjs.core.api_json import consumer_requests, delivery_requests, fields
from refjs.core.api_json.consumer_requests import CONSUMER_CONFIG
from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
from refjs.core.types.config import PriorityPolicy, Retention
from refjs.core.types.units import MILLISECOND

_ENABLED: Final = 0.13
_NAMES: Final = ("C", "D", "E")
_OF_PUSH: Final = ("deliver_group", "flow_control", "idle_heartbeat", "rate_limit_bps")
_OF_PULL: Final = ("max_waiting", "max_batch", "max_expires", "max_bytes")
_OF_PRIORITIES: Final = ("priority_policy", "priority_groups", "priority_timeout")
_INTERNAL: Final = ("direct", "sourcing")
_OWN: Final = ("name", "durable_name", "deliver_subject", "opt_start_seq", "opt_start_time")
"""The fields that the operations set themselves."""
_REQUESTED_BY_POLICY: Final = {
    PriorityPolicy.NONE: (),
    PriorityPolicy.OVERFLOW: ("min_pending", "min_ack_pending"),
    PriorityPolicy.PINNED_CLIENT: ("id",),
    PriorityPolicy.PRIORITIZED: ("priority",),
}
_PRIORITY_FIELDS: Final = ("group", "min_pending", "min_ack_pending", "id", "priority")
_STREAM_SEQ: Final = 5
"""The position of the stream sequence among the tokens of an ack subject."""


def find_existing_consumers(draft: Draft) -> dict[str, ConsumerHost]:
    """Return the consumers that the trace has created on the current stream, by the names that steps use."""
    stream, assigned = (
        draft.stream,
        {name: f"{{{lane}}}" for lane, name in draft.rehearsal.player.recording.names.items()},
    )
    hosts = {} if stream is None else {assigned.get(name, name): host for name, host in stream.consumers.items()}
    return {
        name: host for name, host in hosts.items() if (draft.account, f"{draft.stream_name}.{name}") in draft.configs
    }


def _choose_consumer(draft: Draft) -> str:
    """Return the name of a consumer, which nearly always exists."""
    existing = find_existing_consumers(draft)
    return draft.pick(*existing) if existing and draft.happens(0.98) else draft.pick(*_NAMES)


def has_consumers(draft: Draft) -> bool:
    """Return whether the current stream has a consumer."""
    return bool(find_existing_consumers(draft))


def _excluded_fields(draft: Draft, *, is_push: bool) -> tuple[str, ...]:
    """Return the fields that the request should not draw."""
    if draft.should_use_boundary():
        return _OWN
    # A replay at the original pace depends on the time between the publishes.
    timed = () if draft.is_timed else ("replay_policy",)
    return (*_OWN, *_INTERNAL, *timed, *((*_OF_PULL, *_OF_PRIORITIES) if is_push else _OF_PUSH))


def _draw_config(draft: Draft, name: str) -> Object:
    is_push, stream = draft.has_feature("push", 0.3) and draft.happens(0.7), draft.stream
    config: Object = {"ack_policy": draft.pick("explicit", "explicit", "explicit", "explicit", "all", "all", "none")}
    for field, odds in (("deliver_policy", 0.35), ("filter_subject", 0.3), ("filter_subjects", 0.2), ("ack_wait", 0.4)):
        draft.has_feature(f"{CONSUMER_CONFIG.go_type} {field}", odds)
    config |= draw_fields(draft, CONSUMER_CONFIG, _ENABLED, without=_excluded_fields(draft, is_push=is_push))
    if is_push:
        config["deliver_subject"] = values.draw_destination_subject(draft, f"p%.{draft.stream_name[1:]}.{name}")
    elif "pinned_client" in draft.settings and draft.happens(0.8):
        config["priority_policy"] = "pinned_client"
    elif values.is_field_enabled(draft, "priorities", "priority_policy", 0.15) and draft.happens(0.8):
        config["priority_policy"] = draft.pick("overflow", "pinned_client", "prioritized")
    if stream is not None and stream.replica.stream.config.retention is Retention.WORK_QUEUE and draft.happens(0.9):
        config |= {"ack_policy": "explicit", "deliver_policy": "all"}
    if draft.has_feature("ephemeral", 0.2) and draft.happens(0.6):
        config["name"] = name
    else:
        config["durable_name"] = name
    return _add_prerequisite_fields(draft, config)


def _add_prerequisite_fields(draft: Draft, config: Object) -> Object:
    """Add the fields that other fields need. A trace that does not depend on time must also start no short timer."""
    needed: list[str] = []
    if draft.happens(0.95):
        needed = values.list_prerequisite_fields(config)
        if "filter_subject" in config and "filter_subjects" in config:
            del config[draft.pick("filter_subject", "filter_subjects")]
    config = {name: draw_value(draft, name, CONSUMER_CONFIG.fields[name]) for name in needed} | config
    if isinstance(backoff := config.get("backoff"), list) and "max_deliver" in config and draft.happens(0.6):
        config["max_deliver"] = len(backoff) + draft.pick(-1, -1, 0, 1)
    if not draft.is_timed:
        if "durable_name" not in config and not config.get("inactive_threshold"):
            config["inactive_threshold"] = HOUR
        if config.get("ack_policy") == "flow_control":
            config["ack_policy"] = "all"
    return config


def _can_end_api_subject(filtered: str) -> bool:
    """Return whether a request's subject stays valid with this filter at its end."""
    return filtered.isascii() and " " not in filtered and ">." not in filtered and all(filtered.split("."))


def _create_or_update_consumer(draft: Draft, name: str, config: Object, action: str) -> str:
    stream, subject = draft.stream_name, f"CONSUMER.CREATE.{draft.stream_name}.{name}"
    filtered = config.get("filter_subject")
    if "durable_name" in config and draft.happens(0.1):
        subject = f"CONSUMER.DURABLE.CREATE.{stream}.{name}"
    elif isinstance(filtered, str) and _can_end_api_subject(filtered) and draft.happens(0.5):
        subject += f".{filtered}"
    body: Object = {"stream_name": stream, "config": config}
    body |= draw_fields(draft, consumer_requests.CREATE, 0.1, without=("stream_name", "config"))
    body |= {"action": action} if draft.happens(0.3) else {}
    lane = draft.ask(subject, body, "consumer", headers=draw_api_headers(draft))
    if "config" in draft.reply(lane):
        draft.configs[draft.account, f"{stream}.{name}"] = config
    return lane


def create_consumer(draft: Draft) -> None:
    """Create a consumer. If it is a push consumer, usually subscribe to it."""
    existing = find_existing_consumers(draft)
    free = [name for name in _NAMES if name not in existing]
    name = free[0] if free and draft.happens(0.9) else draft.pick(*_NAMES)
    if draft.retry_until_accepted(
        lambda: _create_or_update_consumer(draft, name, _draw_config(draft, name), "create")
    ) and draft.happens(0.85):
        _subscribe_to_push(draft, name)


def update_consumer(draft: Draft) -> None:
    """Change one or two settings of a consumer, or repeat its configuration."""
    name = _choose_consumer(draft)
    old = draft.configs.get((draft.account, f"{draft.stream_name}.{name}")) or _draw_config(draft, name)

    def send() -> str:
        without = _excluded_fields(draft, is_push="deliver_subject" in old)
        new = change_fields(draft, CONSUMER_CONFIG, old, _ENABLED, without) if draft.happens(0.9) else dict(old)
        return _create_or_update_consumer(draft, name, _add_prerequisite_fields(draft, new), "update")

    draft.retry_until_accepted(send)


def _send_consumer_request(draft: Draft, endpoint: str, table: fields.Struct | None, kind: str) -> None:
    if endpoint not in draft.profile.newer_requests:
        body = None if table is None else draw_fields(draft, table, 0.9) or None
        draft.ask(f"{endpoint}.{draft.stream_name}.{_choose_consumer(draft)}", body, kind)


def delete_consumer(draft: Draft) -> None:
    """Delete a consumer."""
    _send_consumer_request(draft, "CONSUMER.DELETE", None, "drop")


def get_consumer_info(draft: Draft) -> None:
    """Request the info of a consumer."""
    _send_consumer_request(draft, "CONSUMER.INFO", None, "info")


def pause_consumer(draft: Draft) -> None:
    """Pause or resume a consumer. A client often pulls during the pause, which then ends."""
    _send_consumer_request(draft, "CONSUMER.PAUSE", consumer_requests.PAUSE, "pause")
    for name, host in find_existing_consumers(draft).items():
        if host.consumer.config.pause_until and draft.happens(0.5):
            pull(draft)
            draft.ask(f"CONSUMER.PAUSE.{draft.stream_name}.{name}", kind="pause")


def unpin_client(draft: Draft) -> None:
    """Unpin the client of a priority group."""
    _send_consumer_request(draft, "CONSUMER.UNPIN", consumer_requests.UNPIN, "unpin")


def reset_consumer(draft: Draft) -> None:
    """Move a consumer to a sequence or to its ack floor."""
    _send_consumer_request(draft, "CONSUMER.RESET", consumer_requests.RESET, "reset")


def list_consumers(draft: Draft) -> None:
    """Request a page of consumers or of their names, unless a mirror or source has a consumer with a random name."""
    if COPY in draft.existing_streams():
        return
    body = draw_fields(draft, consumer_requests.PAGE, 0.5) or None
    draft.ask(f"CONSUMER.{draft.pick('NAMES', 'LIST')}.{draft.stream_name}", body, UNSETTLED)


def get_all_consumer_infos(draft: Draft) -> None:
    """Request the info of every consumer of the current stream."""
    for name in find_existing_consumers(draft):
        draft.ask(f"CONSUMER.INFO.{draft.stream_name}.{name}", kind="info")


def pull(draft: Draft, name: str = "") -> None:
    """Send a pull request, with the fields that the consumer's priority policy uses."""
    name, table = name or _choose_consumer(draft), delivery_requests.PULL
    host = find_existing_consumers(draft).get(name)
    if host is not None and host.consumer.config.deliver_subject and draft.happens(0.9):
        _subscribe_to_push(draft, name)
        return
    if host is not None and not host.consumer.num_pending and draft.happens(0.4):
        publish(draft)
    excluded = () if draft.should_use_boundary() else _PRIORITY_FIELDS
    body = draw_fields(draft, table, 0.45, without=("batch", "idle_heartbeat", *excluded))
    body["batch"] = draw_value(draft, "batch", fields.INT)
    expires = body.get("expires")
    if isinstance(expires, int) and draft.has_feature("pull heartbeats", 0.3) and draft.happens(0.6):
        body["idle_heartbeat"] = expires * draft.pick(4, 4, 4, 6) // 10
    policy = PriorityPolicy.NONE if host is None else host.consumer.config.priority_policy
    if policy is not PriorityPolicy.NONE and draft.happens(0.95):
        wanted = ["group", *(each for each in _REQUESTED_BY_POLICY[policy] if draft.happens(0.5))]
        body |= {each: draw_value(draft, each, table.fields[each]) for each in wanted}
    text = draft.pick("", "1", "3", "x") if draft.happens(0.05) else None
    subject = f"CONSUMER.MSG.NEXT.{draft.stream_name}.{name}"
    lane = draft.ask(subject, body if text is None else None, "pull", text=text or "")
    if host is not None and host.service.waiting_request_count():
        draft.notes_of_kind(f"subscriptions {draft.client}").append(lane)


def pull_all(draft: Draft, name: str) -> None:
    """Leave a large pull request waiting, which shows each remaining message, and the time of each redelivery."""
    host = find_existing_consumers(draft).get(name)
    if host is None:  # It has become inactive during the caller's earlier steps.
        return
    config = host.consumer.config
    if not config.deliver_subject and config.priority_policy is PriorityPolicy.NONE:
        lane = draft.ask(f"CONSUMER.MSG.NEXT.{draft.stream_name}.{name}", {"batch": config.max_batch or 8}, "pull")
        draft.notes_of_kind(f"subscriptions {draft.client}").append(lane)


def _draw_ack_text(draft: Draft) -> str:
    delay = values.draw_duration(draft)
    delayed = draft.pick(f'-NAK {{"delay": {delay}}}', f"-NAK {delay // MILLISECOND}ms")
    kinds = {"-NAK": 0.6, delayed: 0.3, "+WPI": 0.3, "+TERM": 0.4, "+TERM why": 0.1, "": 0.1, "+NXT": 0.15}
    kinds['+NXT {"batch":2,"no_wait":true}'] = 0.1
    enabled = [text for number, (text, odds) in enumerate(kinds.items()) if draft.has_feature(f"ack {number}", odds)]
    if draft.should_use_boundary():
        return draft.pick("x", "+OK", "+ack", "-NAK x")
    return draft.pick(*enabled) if enabled and draft.happens(0.55) else "+ACK"


def _list_deliveries(draft: Draft, name: str) -> tuple[list[int], list[int]]:
    """Return the stream sequence of each delivery of a consumer, and the indexes of those that await an ack."""
    host = find_existing_consumers(draft).get(name)
    subjects = draft.rehearsal.player.list_ack_subjects(draft.account, f"{draft.stream_name}.{name}")
    seqs = [int(each.split(b".")[_STREAM_SEQ]) for each in subjects]
    latest = {seq: nth for nth, seq in enumerate(seqs)}
    return seqs, [nth for seq, nth in latest.items() if host is not None and host.consumer.awaits(seq)]


def list_pending_deliveries(draft: Draft, name: str) -> list[int]:
    """Return the indexes of a consumer's deliveries that await an ack."""
    return _list_deliveries(draft, name)[1]


def acknowledge(draft: Draft) -> None:
    """Reply to a delivery, which is usually still waiting for its ack. Cause a delivery if there is none."""
    name = _choose_consumer(draft)
    seqs, pending = _list_deliveries(draft, name)
    if not seqs or (not pending and draft.happens(0.8)):
        publish(draft)
        pull(draft)
        return
    nth = draft.pick(*pending, max(pending)) if pending and draft.happens(0.9) else draft.chance.randrange(len(seqs))
    text = _draw_ack_text(draft)
    draft.ack(f"{draft.stream_name}.{name}", nth, text, confirmed=text.startswith("+NXT") or draft.happens(0.8))
    if text == "-NAK" and draft.happens(0.6):
        pull(draft)


def _subscribe_to_push(draft: Draft, name: str) -> None:
    """Subscribe to a push consumer. A queue group gets one member, because chance would choose between two."""
    host, config = (
        find_existing_consumers(draft).get(name),
        draft.configs.get((draft.account, f"{draft.stream_name}.{name}"), {}),
    )
    subject, group = config.get("deliver_subject"), host.consumer.config.deliver_group if host else ""
    if host is not None and str(subject).startswith("p%") and not host.service.active() and group in {"", "q"}:
        lane = draft.subscribe(str(subject), group)
        draft.notes_of_kind(f"subscriptions {draft.client}").append(lane)
        draft.notes_of_kind(f"push subscriptions {draft.client}").append(lane)


def answer_flow_control(draft: Draft) -> None:
    """Reply to the latest flow control request of a push consumer."""
    lanes = notes_as_strings(draft.notes_of_kind(f"push subscriptions {draft.client}"))
    if lanes:
        headers: dict[str, str] = {"Nats-Last-Consumer": "{consumer}", "Nats-Last-Stream": "{stream}"}
        draft.answer_flow_control(draft.pick(*lanes), headers)


def unsubscribe(draft: Draft) -> None:
    """Unsubscribe from a push consumer, or from the inbox of a waiting pull request."""
    lanes: list[Json] = draft.notes_of_kind(f"subscriptions {draft.client}")
    if lanes:
        draft.unsubscribe(str(lanes.pop(draft.chance.randrange(len(lanes)))))
