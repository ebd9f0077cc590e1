"""Ends a trace: it reads all state, provokes the replies that depend on hidden state, and lets the timers fire.

A timer is shortened only while nothing can observe its exact time, and the trace then waits for it. The ending
therefore also works in lockstep, on a busy machine and across an election.
"""

from collections.abc import Callable, Iterator
from typing import Final

from refjs.conform.environments.settings import omit_fields
from refjs.conform.generator import consumers, values
from refjs.conform.generator.draft import Draft
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import FULL_INFO, Object
from refjs.conform.traces.differences import AFTER_START, CHANGING, UNSETTLED
from refjs.conform.traces.trace import AFTER_TIMERS, FETCHES_REST, SETS_TIMER, Ack, Request, Restart, Unsubscribe
from refjs.core.types.config import AckPolicy, PriorityPolicy, Retention
from refjs.core.types.units import MILLISECOND

_SETS_TIMER: Final = f"{CHANGING}_{SETS_TIMER}"
_MESSAGES_READ: Final = 3
_IDS_REPEATED: Final = 2
_STREAMS_MAX: Final = 3
_CONSUMERS_MAX: Final = 3
_SHORT: Final = 100 * MILLISECOND
"""The least ``max_age`` and ``duplicate_window`` that a server accepts."""
_ACK_WAIT: Final = 4 * MILLISECOND
"""It is shorter than a step, so that all pending messages expire together and are redelivered in a fixed order."""
_FIRED_MS: Final = 450
"""The time within which nats-server has fired a short timer. It checks the age of messages every 250 ms."""
_TTL_FIRED_MS: Final = 1_400
_COPIED_MS: Final = 60
_RELEASED_MS: Final = 1_500


def visit_streams(draft: Draft) -> Iterator[str]:
    """Make each stream of each account the draft's current stream in turn, and yield its name."""
    accounts = [each.name for each in draft.rehearsal.player.setup.accounts[1:]]
    draft.client = ""
    for account in (*(name.removeprefix(draft.rehearsal.player.recording.prefix) for name in accounts), ""):
        draft.account = account
        for name in [*draft.existing_streams()][:_STREAMS_MAX]:
            draft.stream_name = name
            if draft.stream is not None:
                yield name


def _list_consumers(draft: Draft) -> list[str]:
    return [*consumers.find_existing_consumers(draft)][:_CONSUMERS_MAX]


def wait_for_copies(draft: Draft) -> None:
    """Wait until every mirror and source has caught up, and its origin has removed what it may."""
    configs = {name: host.replica.stream.config for name, host in draft.existing_streams().items()}
    copies = [name for name, config in configs.items() if config.mirror or config.sources]
    origins = [name for name, config in configs.items() if config.retention is not Retention.LIMITS]
    for number, name in enumerate(copies and [*copies, *origins]):
        draft.request_info_when_idle(name, _RELEASED_MS if origins and not number else _COPIED_MS)


def read_state(draft: Draft) -> None:
    """Request the info of every stream and consumer."""
    for name in visit_streams(draft):
        draft.request_stream_info(name, "info")
        for consumer in _list_consumers(draft):
            draft.ask(f"CONSUMER.INFO.{name}.{consumer}", kind="info")


def read_everything(draft: Draft) -> None:
    """Read the state and some messages, and provoke replies that show the duplicate window and the delivery counts."""
    read_state(draft)
    for name in visit_streams(draft):
        seqs = values.list_stored_seqs(draft)
        for seq in sorted(draft.chance.sample(seqs, min(len(seqs), _MESSAGES_READ))):
            draft.ask(f"STREAM.MSG.GET.{name}", {"seq": seq}, "get")
        if seqs:  # These two use the index of subjects.
            draft.ask(f"STREAM.MSG.GET.{name}", {"last_by_subj": values.draw_stored_subject(draft)}, "get")
            draft.ask(f"STREAM.MSG.GET.{name}", {"next_by_subj": values.draw_stored_subject(draft)}, "get")
        _repeat_message_ids(draft)
        for consumer in _list_consumers(draft):
            if pending := consumers.list_pending_deliveries(draft, consumer):
                draft.ack(f"{name}.{consumer}", draft.pick(*pending), "-NAK")
            _fetch_available(draft, consumer)
        wait_for_copies(draft)


def repeat_creates(draft: Draft) -> None:
    """Create each stream and its first consumer again with the same settings, as an application does at its start."""
    for name in visit_streams(draft):
        if draft.config:
            draft.ask(f"STREAM.CREATE.{name}", draft.config, UNSETTLED)
        for consumer in _list_consumers(draft)[:1]:
            _create_consumer_again(draft, consumer, draft.configs[draft.account, f"{name}.{consumer}"])


def _create_consumer_again(draft: Draft, name: str, config: Object) -> str:
    stream, has_restarted = draft.stream_name, any(isinstance(step, Restart) for step in draft.steps)
    body: Object = {"stream_name": stream, "config": config}
    return draft.ask(f"CONSUMER.CREATE.{stream}.{name}", body, AFTER_START if has_restarted else CHANGING)


def update_descriptions(draft: Draft) -> None:
    """Change a harmless setting of each stream and its first consumer, so that the server must store it anew."""
    changed: Object = {"description": f"step {len(draft.steps)}"}
    for name in visit_streams(draft):
        if draft.config:
            config = draft.config | changed
            if "config" in draft.reply(draft.ask(f"STREAM.UPDATE.{name}", config, UNSETTLED)):
                draft.configs[draft.account, name] = config
        for consumer in _list_consumers(draft)[:1]:
            key = draft.account, f"{name}.{consumer}"
            config = draft.configs[key] | changed
            if "config" in draft.reply(_create_consumer_again(draft, consumer, config)):
                draft.configs[key] = config
    wait_for_copies(draft)


def _repeat_message_ids(draft: Draft) -> None:
    """Publish with IDs that the trace has used, or with a new one that a later call repeats."""
    if not draft.config.get("subjects"):
        return
    used = sorted({step.headers.get("Nats-Msg-Id", "") for step in draft.steps if isinstance(step, Request)} - {""})
    for name in draft.chance.sample(used, min(len(used), _IDS_REPEATED)) or ["last"]:
        counts = {"Nats-Incr": "1"} if draft.config.get("allow_msg_counter") else {}
        draft.publish(values.draw_literal_subject(draft), "" if counts else "x", headers={"Nats-Msg-Id": name} | counts)
        wait_for_copies(draft)


def _fetch_available(draft: Draft, name: str) -> None:
    host = consumers.find_existing_consumers(draft).get(name)
    if host is None or (config := host.consumer.config).deliver_subject:
        return
    body: Object = {"batch": min(config.max_batch or 8, 8), "no_wait": True}
    if config.priority_policy is not PriorityPolicy.NONE:
        body["group"] = config.priority_groups[0]
    draft.ask(f"CONSUMER.MSG.NEXT.{draft.stream_name}.{name}", body, FETCHES_REST)


def cancel_waiting_pulls(draft: Draft) -> None:
    """Unsubscribe from the inbox of each pull request that may still wait."""
    hosts = [each for _ in visit_streams(draft) for each in consumers.find_existing_consumers(draft).values()]
    if not any(each.service.waiting_request_count() for each in hosts):
        return
    waiting: dict[str, Request | Ack] = {}
    for step in draft.steps:
        if isinstance(step, Unsubscribe):
            waiting.pop(step.lane, None)
        elif isinstance(step, Restart):
            waiting.clear()
        elif (isinstance(step, Ack) and step.text.startswith("+NXT")) or (
            isinstance(step, Request) and ".MSG.NEXT." in step.subject and not _has_ended(draft, step)
        ):
            waiting[step.lane] = step
    for lane, step in waiting.items():
        draft.add(Unsubscribe(at=draft.now, lane=lane, account=step.account, client=step.client))


def _has_ended(draft: Draft, pull: Request) -> bool:
    heard = draft.rehearsal.player.recording.lanes.get(pull.lane, [])
    batch = pull.json.get("batch") if isinstance(pull.json, dict) else None
    is_full = isinstance(batch, int) and sum(bool(each.message.reply) for each in heard) >= max(batch, 1)
    return is_full or (bool(heard) and heard[-1].message.headers.startswith(b"NATS/1.0 4"))


def fire_timers(draft: Draft, meanwhile: Callable[[], None] = lambda: None) -> None:
    """Let the ack timers fire, and then those of the messages and their IDs. ``meanwhile`` runs while some are set."""
    cancel_waiting_pulls(draft)
    _fire_ack_timers(draft, meanwhile)
    _fire_stream_timers(draft)
    for _ in visit_streams(draft):
        _repeat_message_ids(draft)
    read_state(draft)


def _fire_ack_timers(draft: Draft, meanwhile: Callable[[], None]) -> None:
    changed: list[tuple[str, str, str]] = []
    for stream in visit_streams(draft):
        for name, host in consumers.find_existing_consumers(draft).items():
            config = host.consumer.config
            # A subscriber would get a redelivery each time that the timer fires.
            is_quiet = (
                not (config.deliver_subject and host.service.active()) and config.ack_policy is not AckPolicy.NONE
            )
            if is_quiet and len(changed) < _CONSUMERS_MAX and consumers.list_pending_deliveries(draft, name):
                changed.append((draft.account, stream, name))
                _update_consumer(draft, name, _SETS_TIMER, _ACK_WAIT)
    meanwhile()
    if changed:
        _wait_for_timers(draft, changed[0][:2], _FIRED_MS)
    for draft.account, draft.stream_name, name in changed:
        _update_consumer(draft, name, UNSETTLED, values.HOUR)
        _fetch_available(draft, name)


def _update_consumer(draft: Draft, name: str, kind: str, ack_wait: int) -> None:
    stream = draft.stream_name
    config = omit_fields(draft.configs[draft.account, f"{stream}.{name}"], "backoff") | {"ack_wait": ack_wait}
    lane = draft.lane(kind)
    draft.request(lane, f"$JS.API.CONSUMER.CREATE.{stream}.{name}", body={"stream_name": stream, "config": config})


def _fire_stream_timers(draft: Draft) -> None:
    names = [(draft.account, name) for name in visit_streams(draft) if draft.config]
    if not names:
        return
    draft.account, draft.stream_name = location = draft.pick(names[0], *names)
    config, subject = draft.config, f"$JS.API.STREAM.UPDATE.{draft.stream_name}"
    if draft.is_clustered and config.get("allow_msg_ttl") and config.get("subjects") and draft.happens(0.6):
        draft.publish(values.draw_literal_subject(draft), "x", SETS_TIMER, headers={"Nats-TTL": "1s"})
        _wait_for_timers(draft, location, _TTL_FIRED_MS)
        return
    timers: dict[str, Json] = dict.fromkeys(draft.pick(("duplicate_window",), ("duplicate_window", "max_age")), _SHORT)
    draft.request(draft.lane(_SETS_TIMER), subject, body=config | timers)
    _wait_for_timers(draft, location, _FIRED_MS)
    draft.request(draft.lane(UNSETTLED), subject, body=config)
    wait_for_copies(draft)


def _wait_for_timers(draft: Draft, location: tuple[str, str], ms: int) -> None:
    draft.account, stream = location
    draft.wait(ms)
    draft.ask(f"STREAM.INFO.{stream}", dict(FULL_INFO), AFTER_TIMERS)
