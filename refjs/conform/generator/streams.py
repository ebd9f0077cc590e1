"""Operations on streams: configuring, reading, removing messages, copying, and backing up."""

from typing import Final

from refjs.conform.generator import values
from refjs.conform.generator.draft import Draft, Option
from refjs.conform.generator.values import change_fields, draw_fields, draw_value
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Object
from refjs.conform.traces.differences import UNSETTLED
from refjs.conform.traces.trace import ARCHIVE, Upload
from refjs.core.api_json import backup, cluster_requests, fields, stream_requests
from refjs.core.api_json.stream_config_request import STREAM_CONFIG
from refjs.core.types.config import Retention
from refjs.core.types.units import MILLISECOND

IMPORTED_SERVICES: Final = "imported services"
COPY: Final = "%C"
_ENABLED: Final = 0.13
_OWN: Final = ("name", "subjects", "storage", "mirror", "sources", "compression")
"""The fields that the operations set themselves."""
_NOT_AT_FIRST: Final = (*_OWN, "sealed")
CONNECTED_MS: Final = 350
"""The time within which a mirror or source on nats-server connects to its origin."""
_COPIED_MS: Final = 30
_RELEASED_MS: Final = 1_500
"""The times within which refjs copies a message, and lets an interest or work queue stream remove it."""
_BATCH_FLAGS: Final = frozenset({"allow_atomic", "allow_batched"})
_CHECKED_IN_BATCHES: Final = frozenset(
    {"allow_msg_counter", "allow_msg_schedules", "subject_transform", "max_msg_size"}
)
_PEER: Final[Json] = {"peer": "nobody"}


def _draw_subjects(draft: Draft) -> Json:
    first = "o%" if draft.stream_name == COPY else values.stream_subject_prefix(draft)
    if draft.should_use_boundary():
        return [values.draw_filter_subject(draft), values.draw_filter_subject(draft)]
    tails = draft.pick((">",), (">",), (">",), (">",), ("*", "x.*"), ("a", "b", "x.>"), ("*",))
    return [f"{first}.{tail}" for tail in tails]


def _draw_config(draft: Draft) -> Object:
    is_file = draft.has_feature(Option.FILE) != draft.happens(0.05)
    config: Object = {
        "name": draft.stream_name,
        "subjects": _draw_subjects(draft),
        "storage": "file" if is_file else "memory",
    }
    # A server validates batches and single publishes separately, so traces with batches use these settings more often.
    has_batches = not _BATCH_FLAGS.isdisjoint(draft.settings)
    if has_batches:
        config |= draw_fields(draft, STREAM_CONFIG, 0.25, without=STREAM_CONFIG.fields.keys() - _CHECKED_IN_BATCHES)
    config |= draw_fields(
        draft, STREAM_CONFIG, _ENABLED, without=_OWN if draft.should_use_boundary() else _NOT_AT_FIRST
    )
    if draft.has_feature("rollups", 0.15):
        config["allow_rollup_hdrs"] = True
    if draft.has_feature(Option.COMPRESSION):
        config["compression"] = draw_value(draft, "compression", STREAM_CONFIG.fields["compression"])
    if draft.has_feature("retention", 0.4 if draft.has_feature(Option.CONSUMERS) else 0.12):
        config["retention"] = draft.pick("interest", "interest", "workqueue")
    if draft.has_feature("full stream", 0.3 if has_batches else 0.12):
        limit = draft.pick("max_msgs", "max_bytes", "max_msgs_per_subject")
        config |= {
            limit: draw_value(draft, limit, STREAM_CONFIG.fields[limit]),
            "discard": draft.pick("new", "new", "old"),
        }
        config |= {"discard_new_per_subject": True} if limit.endswith("subject") and config["discard"] == "new" else {}
    config |= {name: True for name in draft.settings if name in STREAM_CONFIG.fields and draft.happens(0.9)}
    if draft.stream_name == COPY:
        _add_mirror_or_sources(draft, config)
    return _add_prerequisite_fields(draft, config)


def _add_prerequisite_fields(draft: Draft, config: Object) -> Object:
    for name, companions in values.COMPANIONS.items():
        if config.get(name) and draft.happens(0.9):
            config = {**companions, **config}
    return config


def _draw_source(draft: Draft, name: str) -> Json:
    table, own = STREAM_CONFIG.fields["mirror"], draft.stream_name
    assert isinstance(table, fields.Struct)
    draft.stream_name = name
    # These two fields name an API or a consumer that does not exist, so the stream would copy nothing.
    unreachable = () if draft.should_use_boundary() else ("external", "consumer")
    origin = {"name": name, **draw_fields(draft, table, 0.25, without=("name", *unreachable))}
    draft.stream_name = own
    return origin


def _add_mirror_or_sources(draft: Draft, config: Object) -> None:
    if draft.has_feature("mirror"):
        config["mirror"] = _draw_source(draft, "%S")
    else:
        # Two sources that both have messages would be interleaved by chance, so an update adds the second one.
        config["sources"] = [_draw_source(draft, "%S")]
    if "mirror" in config or draft.happens(0.5):
        del config["subjects"]


def _maybe_set_boundary_value(draft: Draft, config: Object) -> Object:
    """Return ``config``, in which one of the fields that the operations set themselves may have a boundary value."""
    if not draft.should_use_boundary(0.2):
        return config
    name = draft.pick(*_OWN)
    return {**config, name: "%N" if name == "name" else values.draw_boundary(draft, name, STREAM_CONFIG.fields[name])}


def _send_create_or_update(draft: Draft, endpoint: str, config: Object) -> str:
    config = _maybe_set_boundary_value(draft, config)
    lane = draft.ask(f"{endpoint}.{draft.stream_name}", config, UNSETTLED, headers=draw_api_headers(draft))
    if "config" in draft.reply(lane):
        draft.configs[draft.account, draft.stream_name] = config
        if COPY in draft.existing_streams():
            draft.request_info_when_idle(COPY, CONNECTED_MS)
    return lane


def draw_api_headers(draft: Draft) -> dict[str, str]:
    """Return the headers of an API request, which are nearly always none."""
    return {"Nats-Required-Api-Level": draft.pick("1", "99", "x", "")} if draft.should_use_boundary() else {}


def create_stream(draft: Draft) -> None:
    """Create a stream that does not exist, or repeat the request for one that does."""
    # A stream on the subjects of an imported service would race with that service for the first reply.
    has_second = draft.has_feature("second stream", 0.25) and not draft.notes_of_kind(IMPORTED_SERVICES)
    names = ["%S"]
    if draft.has_feature(Option.COPIES):
        names.append(COPY)
    if has_second:
        names.append("%T")
    missing = [name for name in names if name not in draft.existing_streams()]
    draft.stream_name = missing[0] if missing else draft.stream_name
    is_repeated = not missing and bool(draft.config) and draft.happens(0.6)
    draft.retry_until_accepted(
        lambda: _send_create_or_update(draft, "STREAM.CREATE", draft.config if is_repeated else _draw_config(draft))
    )


def update_stream(draft: Draft) -> None:
    """Change one or two settings of a stream."""
    draft.retry_until_accepted(lambda: _send_create_or_update(draft, "STREAM.UPDATE", _draw_config_update(draft)))


def _draw_config_update(draft: Draft) -> Object:
    config = dict(draft.config) or _draw_config(draft)
    if draft.stream_name == COPY and draft.happens(0.5):
        sources = config.pop("sources", None)
        if isinstance(sources, list) and sources:
            other = _draw_source(draft, draft.pick("%S", "%T"))
            config["sources"] = draft.pick([*sources, other], [*sources[1:], other], sources[1:])
        elif config.pop("mirror", None) is None:
            config["sources"] = [_draw_source(draft, "%S")]
        return config
    if draft.happens(0.1):
        return {**config, "subjects": _draw_subjects(draft)}
    without = ("name", "subjects", "mirror", "sources")
    return _add_prerequisite_fields(draft, change_fields(draft, STREAM_CONFIG, config, _ENABLED, without))


def delete_stream(draft: Draft) -> None:
    """Delete a stream."""
    draft.ask(f"STREAM.DELETE.{draft.stream_name}", {"a": 1} if draft.should_use_boundary() else None, "delete")
    if draft.stream_name == COPY:
        draft.notes_of_kind("deleted copies").append(COPY)


def _send_stream_request(draft: Draft, endpoint: str, table: fields.Struct, probability: float, kind: str) -> str:
    subject = f"{endpoint}.{draft.stream_name}"
    return draft.retry_until_accepted(lambda: draft.ask(subject, draw_fields(draft, table, probability) or None, kind))


def get_stream_info(draft: Draft) -> None:
    """Request the info of a stream."""
    _send_stream_request(draft, "STREAM.INFO", stream_requests.STREAM_INFO, 0.6, "info")


def list_streams(draft: Draft) -> None:
    """Request a page of streams or of their names. Other traces share the account, so the request has a subject."""
    body = draw_fields(draft, stream_requests.STREAM_LIST, 0.5, without=("subject",))
    subject = f"{values.stream_subject_prefix(draft)}.{draft.pick('>', 'a', 'x.*', 'none')}"
    draft.ask(draft.pick("STREAM.NAMES", "STREAM.LIST"), {**body, "subject": subject}, UNSETTLED)


def get_account_info(draft: Draft) -> None:
    """Request the account's usage and limits, unless a former mirror or source may have left its consumer behind."""
    if not draft.notes_of_kind("deleted copies"):
        draft.ask("INFO", kind="account")


def purge_stream(draft: Draft) -> None:
    """Purge all or part of a stream."""
    _send_stream_request(draft, "STREAM.PURGE", stream_requests.PURGE, 0.7, "purge")


def delete_message(draft: Draft) -> None:
    """Delete one message, securely or not."""
    seq = values.draw_stream_seq(draft)
    body = {"seq": seq, **draw_fields(draft, stream_requests.MESSAGE_DELETE, 0.6)}
    subject = values.subject_at(draft, seq)
    draft.ask(f"STREAM.MSG.DELETE.{draft.stream_name}", body, "remove")
    if subject and draft.has_feature("reads after deletes", 0.3):
        draft.ask(f"STREAM.MSG.GET.{draft.stream_name}", {draft.pick("last_by_subj", "next_by_subj"): subject}, "get")


def _draw_message_selectors(draft: Draft, *selectors: tuple[str, ...]) -> Object:
    """Return the body of a request for messages, which has one valid combination of selectors and rarely others."""
    table = stream_requests.MESSAGE_GET
    body = {name: draw_value(draft, name, table.fields[name]) for name in draft.pick(*selectors)}
    return body | (draw_fields(draft, table, 0.2) if draft.happens(0.25) else {})


_ONE_MESSAGE: Final = (
    *(("seq",), ("seq",), ("last_by_subj",), ("next_by_subj",), ("seq", "next_by_subj")),
    *(("start_time",), ("start_time", "next_by_subj")),
)
_MANY_MESSAGES: Final = (
    *(("seq", "batch"), ("seq", "batch", "max_bytes"), ("next_by_subj", "batch"), ("start_time", "batch")),
    *(("multi_last",), ("multi_last", "up_to_seq"), ("multi_last", "up_to_time"), ("multi_last", "batch", "seq")),
)


def get_message(draft: Draft) -> None:
    """Request a stored message with STREAM.MSG.GET."""
    lane = draft.ask(f"STREAM.MSG.GET.{draft.stream_name}", _draw_message_selectors(draft, *_ONE_MESSAGE), "get")
    message, stream = draft.reply(lane).get("message"), draft.stream
    if not isinstance(message, dict) or stream is None:
        return
    # In virtual time, the messages of a burst or a batch are nanoseconds apart. On a real server, their times vary.
    timestamps = {each.seq: each.ts // MILLISECOND for each in stream.replica.stream.store.messages()}
    if [*timestamps.values()].count(timestamps.get(int(str(message["seq"])), 0)) == 1:
        draft.notes_of_kind(f"read messages {draft.stream_name}").append(lane)


def get_directly(draft: Draft) -> None:
    """Request stored messages with a direct get, unless either the stream or its mirror could answer."""
    copy, subject = draft.existing_streams().get(COPY), f"DIRECT.GET.{draft.stream_name}"
    if draft.stream_name != COPY and copy is not None and copy.replica.stream.config.mirror_direct:
        return
    if draft.happens(0.15):
        body = draw_fields(draft, stream_requests.MESSAGE_GET, 0.3) if draft.happens(0.3) else None
        draft.ask(f"{subject}.{values.draw_stored_subject(draft)}", body, "direct", headers=draw_api_headers(draft))
    else:
        draft.ask(
            subject,
            _draw_message_selectors(draft, *_ONE_MESSAGE, *_MANY_MESSAGES),
            "direct",
            headers=draw_api_headers(draft),
        )


def ask_cluster(draft: Draft) -> None:
    """Send a request about leaders or peers, which a standalone server refuses."""
    stream, step_down = draft.stream_name, draw_fields(draft, cluster_requests.STEP_DOWN, 0.5) or None
    endpoint, names, body = draft.pick(
        ("STREAM.LEADER.STEPDOWN", stream, step_down),
        ("CONSUMER.LEADER.STEPDOWN", f"{stream}.C", step_down),
        *((f"STREAM.PEER.{verb}", stream, _PEER) for verb in ("REMOVE", "EVACUATE")),
        *((f"CONSUMER.PEER.{verb}", f"{stream}.C", _PEER) for verb in ("REMOVE", "EVACUATE")),
        ("STREAM.CANCEL_MOVE", stream, None),
    )
    if endpoint not in draft.profile.newer_requests:
        draft.ask(f"{endpoint}.{names}", body, "cluster")


def back_up_and_restore(draft: Draft) -> None:
    """Back up a stream. Then usually delete it and restore it, sometimes with another setting."""
    name, subject = draft.stream_name, f"b%.{len(draft.steps)}"
    archive = draft.subscribe(subject, lane=draft.lane(ARCHIVE))
    body = draw_fields(draft, backup.SNAPSHOT, 0.3, without=("deliver_subject",))
    body["deliver_subject"] = values.draw_destination_subject(draft, subject)
    if "state" not in draft.reply(draft.ask(f"STREAM.SNAPSHOT.{name}", body, "backup")):
        return
    draft.request_info_when_idle(name)
    if draft.happens(0.9):
        delete_stream(draft)
    config = _maybe_set_boundary_value(draft, _draw_config_update(draft) if draft.happens(0.2) else draft.config)
    restore = draft.ask(f"STREAM.RESTORE.{name}", {"config": config, "state": {}}, "restore")
    if "deliver_subject" in draft.reply(restore):
        draft.add(Upload(at=draft.now, lane=draft.lane("upload"), archive=archive, restore=restore))
        draft.configs[draft.account, name] = config
        if name == COPY:
            draft.request_info_when_idle(COPY, CONNECTED_MS)


def wait_for_source_catch_up(draft: Draft) -> None:
    """Wait until a mirror or a stream with sources has copied everything, and its origin has removed what it may."""
    streams = draft.existing_streams()
    if COPY in streams:
        origins = [
            name for name, host in streams.items() if host.replica.stream.config.retention is not Retention.LIMITS
        ]
        draft.request_info_when_idle(COPY, _RELEASED_MS if set(origins) - {COPY} else _COPIED_MS)
        for name in origins:
            draft.request_info_when_idle(name)
