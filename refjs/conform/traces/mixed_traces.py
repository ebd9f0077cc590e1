"""Generates random traces in which stream limits, expiry, purges and updates interact with message delivery.

The actions are taken from the generators of stream traces and consumer traces. Mixed traces use no priority groups,
consumer pauses or consumer resets. A cluster must therefore respond to a mixed trace exactly like a standalone server,
even if the leader changes.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from refjs.conform.traces import consumer_traces as consumers
from refjs.conform.traces import publish_requests as streams
from refjs.conform.traces.builder import STREAM, Object, stream_config
from refjs.conform.traces.consumer_traces import ConsumerDraft
from refjs.conform.traces.draft import Choices
from refjs.conform.traces.trace import Trace
from refjs.types.units import MILLISECOND

_FIELDS: Final = (
    *("subjects", "retention", "discard", "discard_new_per_subject", "max_msgs", "max_bytes", "max_msg_size"),
    *("max_msgs_per_subject", "max_consumers", "deny_delete", "deny_purge", "allow_rollup_hdrs", "allow_direct"),
    *("first_seq", "no_ack", "sealed"),
)
_CONFIG: Final[Choices] = {
    **{name: streams.CONFIG[name] for name in _FIELDS},
    "max_age": (310 * MILLISECOND, 700 * MILLISECOND, 1100 * MILLISECOND),
    "duplicate_window": (200 * MILLISECOND, 500 * MILLISECOND),
}
_REMOVE_OLDEST: Final = ("max_msgs", "max_bytes", "max_age")
_REMOVE_ANYWHERE: Final = ("max_msgs_per_subject", "discard_new_per_subject", "Nats-Rollup", "filter")


@final
class _MixedDraft(ConsumerDraft):
    """A trace builder that restricts how messages are removed, to avoid known consumer bugs in nats-server.

    docs/divergences.md describes the nats-server bugs that this class avoids.
    """

    def __init__(self, seed: int, number: int) -> None:
        super().__init__(seed, number)
        self.streams = (STREAM,)
        self.frozen = ()
        self.trims = self.removes or self.happens(0.5)

    def allowed(self, choices: Choices) -> Choices:
        """Return ``choices`` without the settings and headers that would remove messages this trace must keep."""
        avoided = (*(() if self.trims else _REMOVE_OLDEST), *(() if self.removes else _REMOVE_ANYWHERE))
        return {name: values for name, values in choices.items() if name not in avoided}


def _configure_stream(draft: _MixedDraft) -> None:
    """Create the stream, or update it if it was created before."""
    known = draft.configs.get(STREAM)
    changes = draft.some(draft.allowed(_CONFIG), 2 if known else 5)
    config = {**(known or stream_config(STREAM, {"retention": draft.retention})), **changes}
    if draft.often():
        streams.make_valid(config)
    if not known:
        config.pop("sealed", None)
        draft.retention = str(config["retention"])
    draft.configs[STREAM] = config
    draft.ask(f"STREAM.{'UPDATE' if known else 'CREATE'}.{STREAM}", dict(config), "configure")


def _publish(draft: _MixedDraft) -> None:
    chosen = draft.some(draft.allowed(streams.HEADERS), 2) if draft.happens(0.4) else {}
    subject, text = draft.chance.choice(streams.SUBJECTS), draft.chance.choice(streams.PAYLOADS)
    draft.publish(subject, text, "pub" if draft.often() else "", headers={k: str(v) for k, v in chosen.items()})
    draft.published += 1


def _remove(draft: _MixedDraft) -> None:
    """Delete or purge messages, unless nats-server would mishandle pending deliveries (docs/divergences.md)."""
    if draft.removes and draft.happens(0.5):
        streams.delete_message(draft)
    elif draft.trims and not any("max_ack_pending" in config for _, config in draft.asked):
        request = draft.some(draft.allowed(streams.PURGE), 2)
        if (draft.pulls or draft.pushes) and any(config["ack_policy"] != "none" for _, config in draft.asked):
            request.pop("filter", None)
        draft.ask(f"STREAM.PURGE.{STREAM}", request or None, "purge")


def _list(draft: _MixedDraft) -> None:
    draft.ask(draft.chance.choice((f"CONSUMER.NAMES.{STREAM}", f"CONSUMER.LIST.{STREAM}", "INFO")), kind="list")


def _create_consumer(draft: _MixedDraft) -> None:
    name = draft.chance.choice("CD")
    config: Object = {"ack_policy": draft.chance.choice(("explicit", "explicit", "explicit", "all", "none"))}
    config |= draft.some(consumers.CONFIG, 4)
    if draft.happens(0.25):
        config.update(draft.some(consumers.PUSH, 2), deliver_subject=f"%d.{name}")
    if draft.may_have(name, "filter_subject") or draft.may_have(name, "filter_subjects"):
        # Keep a filter on the consumer, because nats-server mishandles the removal of a filter.
        config.setdefault("filter_subject", "%.>")
    draft.consumers[name] = config
    consumers.put_consumer(draft, name)
    if "deliver_subject" in config:
        consumers.subscribe(draft)


_WEIGHTS: Final[dict[Callable[[_MixedDraft], None], int]] = {
    _publish: 14,
    consumers.pull: 9,
    consumers.ack: 10,
    consumers.consumer_info: 4,
    streams.ask_info: 4,
    _create_consumer: 3,
    streams.get_message: 2,
    streams.direct_get: 1,
    _remove: 4,
    _configure_stream: 1,
    consumers.update_consumer: 1,
    consumers.delete_consumer: 1,
    streams.list_streams: 1,
    _list: 1,
    consumers.unsubscribe: 1,
    consumers.subscribe: 2,
}


def mixed_trace(seed: int, number: int) -> Trace:
    """Generate the random trace with this seed and number, which mixes stream and consumer operations.

    The trace has one stream, up to two consumers and up to four bursts of steps.
    """
    draft = _MixedDraft(seed, number)
    _configure_stream(draft)
    for _ in range(draft.chance.randint(0, 3)):
        _publish(draft)
    for _ in range(draft.chance.randint(1, 2)):
        _create_consumer(draft)
    for _ in range(draft.chance.randint(1, 4)):
        for action in draft.actions(_WEIGHTS, 2, 9):
            action(draft)
        consumers.pass_time(draft)
    draft.look()
    for name in draft.consumers:
        draft.ask(f"CONSUMER.INFO.{STREAM}.{name}", kind="info")
    for lane in draft.pushes:  # Unsubscribe from push consumers to stop redeliveries, so that the server becomes idle.
        draft.unsubscribe(lane)
    return draft.trace()
