"""Generates random consumer traces, which test message delivery and acknowledgement.

Each trace is determined by a seed and a trace number. The steps of a trace come in bursts, and ack waits, pins, pauses
and pull requests expire in the gaps between the bursts. Steps are scheduled at multiples of ``_PACE`` milliseconds.
Each kind of timeout has a different offset from the step times, so that a timer never fires at the same time as a step
or another timer.

The generated traces avoid the known bugs of nats-server 2.15.1, which docs/divergences.md describes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from refjs.conform.matching import Json
from refjs.conform.traces.builder import Object
from refjs.conform.traces.draft import Choices, Draft
from refjs.conform.traces.trace import Trace
from refjs.types.units import MILLISECOND

_PACE: Final = 30
_SETTLE: Final = 250
_GAPS: Final = (120, 240, 420, 660)
_SUBJECTS: Final = ("%.a", "%.a", "%.b", "%.x.a")
_PATTERNS: Final = ("%.>", "%.*", "%.x.*", "%.*.a", "%.a", "%.b")
_NAMES: Final = ("C", "C", "D")
_GROUPS: Final = ("g", "g", "g", "h")
_FAR: Final = 3600 * 1000
_KEPT: Final = ("filter_subject", "filter_subjects", "ack_wait", "backoff")
"""Consumer fields that updates must not change, because the effect would depend on the server's timing."""
_GROUPED: Final = ("priority_policy", "priority_groups", "priority_timeout")
"""The consumer fields that updates must not change while pull requests wait under the overflow policy. nats-server does
not re-evaluate waiting pull requests after a consumer update.
"""


def _ms(*times: int) -> Sequence[Json]:
    return [time * MILLISECOND for time in times]


CONFIG: Final[Choices] = {
    "deliver_policy": ("all", "last", "new", "last_per_subject", "by_start_sequence", "by_start_time"),
    "ack_wait": _ms(186, 336, 576),
    "max_deliver": (-1, 1, 2, 3),
    "backoff": (_ms(156), _ms(156, 306)),
    "max_ack_pending": (-1, 1, 2, 3),
    "filter_subject": _PATTERNS,
    "filter_subjects": (["%.a", "%.b"], ["%.x.*", "%.b"]),
    "max_waiting": (1, 2),
    "max_batch": (1, 3),
    "max_expires": _ms(300),
    "max_bytes": (200,),
    "headers_only": (True,),
    "inactive_threshold": _ms(_FAR),
    "description": ("d",),
    "sample_freq": ("100",),
}
PUSH: Final[Choices] = {
    "deliver_group": ("g",),
    "idle_heartbeat": _ms(350),
    "flow_control": (True,),
}
PRIORITIES: Final[Choices] = {
    "overflow": ({"min_pending": 1}, {"min_pending": 2}, {"min_pending": 3}, {"min_ack_pending": 1}, {}, {}),
    "pinned_client": ({}, {}, {"id": "{pin}"}, {"id": "{pin}"}, {"id": "nobody"}),
    "prioritized": ({}, {"priority": 1}, {"priority": 1}, {"priority": 2}, {"priority": 9}),
}
PULL: Final[Choices] = {
    "no_wait": (True, True, False),
    "expires": _ms(104, 374, 794),
    "max_bytes": (100, 150, 400),
    "idle_heartbeat": _ms(49),
}
ACKS: Final = (
    *("+ACK",) * 6,
    *("-NAK", '-NAK {"delay": 216000000}', "-NAK 306ms", "-NAK 0s", "+WPI", "+TERM", "+TERM why"),
    *("", "+NXT", '+NXT {"batch":2,"no_wait":true}', "x", "+OK"),
)


class ConsumerDraft(Draft):
    """The state of the generator while it builds a random trace with one stream and its consumers."""

    def __init__(self, seed: int, number: int) -> None:
        super().__init__(seed, number, _PACE, _SETTLE)
        self.removes = self.happens(0.5)
        """Whether this trace may remove messages from anywhere in the stream."""
        self.trims = self.removes
        """Whether this trace may remove the oldest messages of the stream."""
        self.retention = self.chance.choice(("limits", "limits", "limits", "interest", "workqueue"))
        self.frozen: Sequence[str] = _KEPT
        """The fields that no consumer update may change."""
        self.consumers: dict[str, Object] = {}
        self.kept: dict[str, Object] = {}
        """For each consumer, the original values of the configuration fields that updates must not change."""
        self.asked: list[tuple[str, Object]] = []
        """Every consumer name and configuration that the trace has sent.

        Old configurations are kept because the server may have rejected a later update.
        """
        self.restarted: set[str] = set()
        """The names of the consumers that have been reset."""
        self.grouped: set[str] = set()
        self.pulls: list[str] = []
        self.pushes: list[str] = []
        self.pinned: set[str] = set()
        """The names of the consumers that may have had a pinned client at some point."""
        self.published = 0
        self.paused: dict[str, int] = {}
        """The latest time until which each consumer may be paused."""

    def consumer(self) -> str:
        """Return the name of a random existing consumer, or any name if none exists."""
        return self.chance.choice(list(self.consumers) or _NAMES)

    def may_have(self, name: str, key: str, value: Json = None) -> bool:
        """Return whether any configuration sent for the consumer contains ``key``, with ``value`` if given."""
        return any(
            name == each and key in config and (value is None or config[key] == value) for each, config in self.asked
        )


# -- the stream


def _create_stream(draft: ConsumerDraft) -> None:
    config: Object = {"name": "%S", "subjects": ["%.>"], "storage": "memory", "retention": draft.retention}
    if draft.removes:
        config.update(draft.some({"max_msgs": (3, 5), "max_msgs_per_subject": (2,)}, 1))
    draft.ask("STREAM.CREATE.%S", config, "create")


def _publish(draft: ConsumerDraft) -> None:
    for _ in range(draft.chance.choice((1, 1, 2, 3))):
        headers = {"X": "y"} if draft.rarely() else {}
        text = draft.chance.choice(("x", "", "a longer message, of 36 characters.."))
        draft.publish(draft.chance.choice(_SUBJECTS), text, "", headers=headers)
        draft.published += 1


def _remove(draft: ConsumerDraft) -> None:
    if not draft.removes:
        return
    if draft.happens(0.6):
        draft.ask("STREAM.MSG.DELETE.%S", {"seq": draft.chance.randint(1, 6)}, "remove")
    # Do not purge if a consumer has max_ack_pending, because a purge does not wake the pull requests that the limit
    # blocks.
    elif not any("max_ack_pending" in config for _, config in draft.asked):
        # Purge the whole stream, because a partial purge moves ack floors unpredictably.
        draft.ask("STREAM.PURGE.%S", kind="purge")


def _stream_info(draft: ConsumerDraft) -> None:
    draft.ask("STREAM.INFO.%S", {"deleted_details": True}, "stream")


# -- consumers


def _create(draft: ConsumerDraft) -> None:
    name = draft.chance.choice(_NAMES)
    config: Object = {"ack_policy": draft.chance.choice(("explicit", "explicit", "explicit", "all", "none"))}
    config.update(draft.some(CONFIG, 4))
    kind = draft.chance.random()
    if kind < 0.25:  # noqa: PLR2004
        config.update(draft.some(PUSH, 2), deliver_subject=f"%d.{name}")
        if draft.happens(0.3):
            config["ack_policy"] = "flow_control"
    elif kind < 0.6:  # noqa: PLR2004
        config.update(priority_policy=draft.chance.choice(list(PRIORITIES)), priority_groups=["g", "h"])
        config["priority_timeout"] = draft.chance.choice(_ms(262, 532))
    draft.consumers[name] = config
    put_consumer(draft, name)
    if "deliver_subject" in config:
        subscribe(draft)


def _repair(draft: ConsumerDraft, config: Object) -> None:
    """Adjust a consumer configuration so that it is usually valid and never triggers a known nats-server bug."""
    policy = config.get("deliver_policy")
    if draft.removes and (policy == "last_per_subject" or config["ack_policy"] in ("all", "flow_control")):
        config.update(deliver_policy="all", ack_policy="explicit")
    if draft.trims and policy == "last_per_subject":
        config["deliver_policy"] = "all"
    if draft.retention == "workqueue" and not draft.rarely():
        config.update(deliver_policy="all", ack_policy="explicit")
    if _loses(config):
        config["deliver_policy"] = "all"
    policy = config.get("deliver_policy")
    for key in ("opt_start_seq", "opt_start_time"):
        config.pop(key, None)
    if policy == "by_start_sequence":
        config["opt_start_seq"] = draft.chance.randint(1, draft.published + 1)
    if policy == "by_start_time":
        config["opt_start_time"] = "{@100}"
    if policy == "last_per_subject" and "filter_subjects" not in config:
        config.setdefault("filter_subject", "%.>")
    if "filter_subjects" in config:
        config.pop("filter_subject", None)
    if "deliver_subject" in config:
        _repair_push(config)


def _loses(config: Object) -> bool:
    """Return whether nats-server would wrongly skip some of the initial messages of this consumer."""
    policy = config.get("deliver_policy")
    if policy == "last_per_subject":
        return "priority_policy" in config
    return policy == "by_start_time" and "filter_subjects" in config


def _repair_push(config: Object) -> None:
    for key in ("max_waiting", "max_batch", "max_bytes", "max_expires"):
        config.pop(key, None)
    if config["ack_policy"] == "none":
        config.pop("max_ack_pending", None)
    if config["ack_policy"] == "flow_control":
        for key in ("ack_wait", "backoff", "max_deliver"):
            config.pop(key, None)
        if config.get("max_ack_pending") == -1:
            config.pop("max_ack_pending")
    if config.get("flow_control"):
        config.setdefault("idle_heartbeat", 350 * MILLISECOND)


def put_consumer(draft: ConsumerDraft, name: str) -> None:
    """Send the current configuration of consumer ``name`` in a create or update request."""
    _repair(draft, draft.consumers[name])
    config = {**draft.consumers[name], "durable_name": name}
    if config.get("priority_policy") == "pinned_client":
        draft.pinned.add(name)
    kept = draft.kept.setdefault(name, {key: config[key] for key in draft.frozen if key in config})
    config = {**{key: value for key, value in config.items() if key not in draft.frozen and key not in kept}, **kept}
    # Check for the nats-server bug again, because restoring the original field values may have changed the
    # configuration.
    if _loses(config):
        config["deliver_policy"] = "all"
        config.pop("opt_start_time", None)
    draft.asked.append((name, config))
    subject = f"CONSUMER.CREATE.%S.{name}"
    if "filter_subject" in config:
        subject += f".{config['filter_subject']}"
    action = draft.chance.choice(("", "", "", "create", "update"))
    draft.ask(subject, {"stream_name": "%S", "config": config, "action": action}, "consumer")


def update_consumer(draft: ConsumerDraft) -> None:
    """Update up to two fields of a random consumer."""
    name = draft.consumer()
    if name in draft.consumers:
        changes = draft.some(CONFIG, 2)
        if not draft.rarely():
            changes = {key: value for key, value in changes.items() if key not in ("deliver_policy", "max_waiting")}
        draft.consumers[name] = {**draft.consumers[name], **changes}
        put_consumer(draft, name)


def delete_consumer(draft: ConsumerDraft) -> None:
    """Delete a random consumer."""
    name = draft.consumer()
    if draft.paused.get(name, -1) >= draft.now or name in draft.pinned:
        # Skip the deletion, because nats-server would later send a resume or unpin advisory for the deleted consumer.
        return
    draft.ask(f"CONSUMER.DELETE.%S.{name}", kind="drop")


def consumer_info(draft: ConsumerDraft) -> None:
    """Request the info of a random consumer."""
    draft.ask(f"CONSUMER.INFO.%S.{draft.consumer()}", kind="info")


def _reset(draft: ConsumerDraft) -> None:
    body: Json = draft.chance.choice((None, None, {"seq": draft.chance.randint(1, draft.published + 1)}))
    name = draft.consumer()
    if body is None and name in draft.restarted and (draft.removes or draft.retention != "limits"):
        # Reset to an explicit sequence, because the default position could depend on messages that were removed before
        # the previous reset.
        body = {"seq": 1}
    if name in draft.consumers and not draft.may_have(name, "deliver_policy", "last_per_subject"):
        draft.restarted.add(name)
        draft.ask(f"CONSUMER.RESET.%S.{name}", body, "reset")


def _pause(draft: ConsumerDraft) -> None:
    until = draft.now + draft.chance.choice((172, 322, 502))
    name = draft.consumer()
    draft.paused[name] = until
    draft.ask(f"CONSUMER.PAUSE.%S.{name}", {"pause_until": f"{{@{until}}}"}, "pause")


def _unpin(draft: ConsumerDraft) -> None:
    draft.ask(f"CONSUMER.UNPIN.%S.{draft.consumer()}", {"group": draft.chance.choice(_GROUPS)}, "unpin")


# -- delivery


def pull(draft: ConsumerDraft) -> None:
    """Send a random pull request."""
    name = draft.consumer()
    body = draft.some(PULL, 3)
    body["batch"] = draft.chance.choice((1, 1, 2, 3, 5))
    policy = draft.consumers.get(name, {}).get("priority_policy")
    if policy is not None and not draft.rarely():
        wish = draft.chance.choice(PRIORITIES[str(policy)])
        assert isinstance(wish, dict)
        body.update(wish, group=draft.chance.choice(_GROUPS))
        if policy == "overflow" and wish:
            draft.kept[name] |= {key: draft.consumers[name][key] for key in _GROUPED}
    text = draft.chance.choice(("", "1", "3")) if draft.rarely() else None
    loses = draft.may_have(name, "deliver_policy", "last_per_subject")
    if loses:  # nats-server can skip a message that is too large for the request (CON-POS-006).
        body.pop("max_bytes", None)
    lane = draft.ask(f"CONSUMER.MSG.NEXT.%S.{name}", None if text is not None else body, "pull", text=text or "")
    # Some pull requests must not be cancelled, because nats-server could lose a message or pin a client that has
    # unsubscribed.
    if not loses and name not in draft.pinned:
        draft.pulls.append(lane)


def ack(draft: ConsumerDraft) -> None:
    """Acknowledge a delivery with a random kind of acknowledgement."""
    text, name = draft.chance.choice(ACKS), draft.consumer()
    confirmed = text.startswith("+NXT") or draft.happens(0.5)
    nth = draft.chance.randint(-3, 2)
    if name in draft.restarted and draft.may_have(name, "ack_policy", "all"):
        # With ack policy "all", acknowledging a delivery from before a reset would also acknowledge messages that have
        # not been redelivered yet.
        return
    draft.ack(f"%S.{name}", nth, text, confirmed=confirmed)


def subscribe(draft: ConsumerDraft) -> None:
    """Subscribe to the deliver subject of a push consumer."""
    names = [name for name, config in draft.consumers.items() if "deliver_subject" in config]
    if not names:
        return
    name = draft.chance.choice(names)
    queue = "g" if "deliver_group" in draft.consumers[name] and name not in draft.grouped else ""
    if queue:
        # Allow only one subscriber in the queue group, because the server picks a group member at random.
        draft.grouped.add(name)
    draft.pushes.append(draft.subscribe(f"%d.{name}", queue))


def _confirm(draft: ConsumerDraft) -> None:
    if draft.pushes:
        described = {"Nats-Last-Consumer": "{consumer}", "Nats-Last-Stream": "{stream}"}
        draft.confirm(draft.chance.choice(draft.pushes), described)


def unsubscribe(draft: ConsumerDraft) -> None:
    """Unsubscribe from the inbox of a pull request or from the deliver subject of a push consumer."""
    lanes = draft.pulls + draft.pushes
    if lanes:
        draft.unsubscribe(draft.chance.choice(lanes))


def pass_time(draft: ConsumerDraft) -> None:
    """Wait long enough for some timers to fire."""
    draft.wait(draft.chance.choice(_GAPS))


_WEIGHTS: Final[dict[Callable[[ConsumerDraft], None], int]] = {
    _publish: 16,
    pull: 15,
    ack: 14,
    consumer_info: 7,
    pass_time: 9,
    _create: 3,
    update_consumer: 3,
    delete_consumer: 1,
    _remove: 4,
    _reset: 2,
    _pause: 1,
    _unpin: 1,
    subscribe: 1,
    _confirm: 2,
    unsubscribe: 1,
    _stream_info: 1,
}


def consumer_trace(seed: int, number: int) -> Trace:
    """Generate the random trace with this seed and number. The trace uses one stream and up to two consumers.

    Playing the trace takes about 2 s.
    """
    draft = ConsumerDraft(seed, number)
    _create_stream(draft)
    draft.subscribe("$JS.EVENT.ADVISORY.CONSUMER.*.%S.*", lane="any advisory")
    if draft.retention != "interest":
        _publish(draft)
    _create(draft)
    for action in draft.actions(_WEIGHTS, 8, 26):
        action(draft)
    for name in draft.consumers:
        draft.ask(f"CONSUMER.INFO.%S.{name}", kind="info")
    _stream_info(draft)
    return draft.trace()
