"""Generates the stream requests of random traces, including configurations and publish headers.

Most generated configurations and requests are valid, and the few invalid requests test the server's error responses.
The generators avoid requests to which nats-server 2.15.1 responds nondeterministically (docs/divergences.md).
"""

from __future__ import annotations

from typing import Final

from refjs.conform.traces.builder import Object
from refjs.conform.traces.draft import Choices, Draft
from refjs.types.units import MILLISECOND, SECOND

_GAPS: Final = (300, 700, 1_100)
SUBJECTS: Final = ("%.a", "%.a", "%.b", "%.x.a", "%.x.b")
PATTERNS: Final = ("%.>", "%.*", "%.x.*", "%.*.a", "%.a", "%.x.a", "%.none")

CONFIG: Final[Choices] = {
    "subjects": (["%.>"], ["%.*"], ["%.a", "%.x.>"], ["%.b"], ["%.a", "%.*"]),
    "retention": ("limits", "interest", "workqueue"),
    "discard": ("old", "new", "new"),
    "discard_new_per_subject": (True,),
    "max_msgs": (-1, 0, 1, 2, 3, 5, -7),
    "max_bytes": (-1, 60, 100, 160, 250),
    "max_msg_size": (-1, 0, 4, 30, 90),
    "max_msgs_per_subject": (-1, 1, 2, 3),
    "max_consumers": (-1, 1),
    "deny_delete": (True,),
    "deny_purge": (True,),
    "allow_rollup_hdrs": (True,),
    "allow_direct": (True, False),
    "first_seq": (0, 1, 10),
    "no_ack": (True,),
    "sealed": (True,),
    "allow_msg_ttl": (True,),
    "allow_msg_counter": (True,),
    "allow_atomic": (True,),
    "allow_msg_schedules": (True,),
    "subject_delete_marker_ttl": (SECOND, 5),
    "subject_transform": ({"src": "%.a", "dest": "%.b"}, {"src": "%.x.*", "dest": "%.y.{{wildcard(1)}}"}),
    "republish": ({"src": "%.>", "dest": "r%.>"}, {"src": "%.a", "dest": "r%.a", "headers_only": True}),
    "compression": ("none", "s2"),
    "persist_mode": ("default", "async"),
    "description": ("d",),
    "metadata": ({"k": "v"}, {"_nats.ver": "x"}),
    "placement": ({}, {"tags": ["t"]}),
    "consumer_limits": ({"max_ack_pending": 5}, {}),
    "num_replicas": (0, 1, 1, 3),
    "mirror": ({"name": "%N"}, {"name": "%N", "filter_subject": "%.a"}, {"name": ""}),
    "sources": ([{"name": "%N"}], [{"name": "%N"}] * 2, [{"name": "%N", "filter_subject": "%.a"}], [{"name": "a b"}]),
    "mirror_direct": (True,),
}  # fmt: skip
TIMED: Final[Choices] = {
    "max_age": (300 * MILLISECOND, 700 * MILLISECOND, 99),
    "duplicate_window": (200 * MILLISECOND, 500 * MILLISECOND, 99),
}
HEADERS: Final[Choices] = {
    "Nats-Msg-Id": ("1", "1", "2", "1 ", ""),
    "Nats-Expected-Stream": ("%S", "%S", "%T"),
    "Nats-Expected-Last-Sequence": ("0", "1", "2", "3", "x", ""),
    "Nats-Expected-Last-Subject-Sequence": ("0", "1", "2", "x"),
    "Nats-Expected-Last-Subject-Sequence-Subject": ("%.a", "%.x.*", "%.>"),
    "Nats-Expected-Last-Msg-Id": ("1", "2", ""),
    "Nats-Rollup": ("sub", "sub", "all", "ALL", "x", ""),
    "Nats-TTL": ("1h", "never", "3600", "0", "x", ""),
    "Nats-Incr": ("1", "+2", "-3", "x", ""),
    "Nats-Stream-Source": ("O 1 > > a", ""),
    "Nats-Marker-Reason": ("MaxAge",),
    "KV-Operation": ("PURGE", "DEL"),
    "Nats-Required-Api-Level": ("1", "99"),
    "nats-msg-id": ("1",),
    "X": ("y",),
}
SCHEDULES: Final = ("@every 1h", "@yearly", "@at 2100-01-01T00:00:00Z", "0 0 0 29 2 *", "@every 1ms", "")
PAST: Final = "@at 2020-01-01T00:00:00Z"
"""A message schedule whose time is in the past, so that it fires once as soon as the server processes it."""
SCHEDULED: Final[Choices] = {
    "Nats-Schedule-Target": (*SUBJECTS, "%.*", "z%"),
    "Nats-Schedule-Source": (*SUBJECTS, "%.*"),
    "Nats-Schedule-TTL": ("1h", "never", "x"),
    "Nats-Schedule-Rollup": ("sub", "sub", "all"),
    "Nats-Schedule-Time-Zone": ("UTC", "Nowhere"),
    "Nats-Schedule-Next": ("purge", "purge", "x"),
    "Nats-Scheduler": SUBJECTS,
}
_FIRING: Final = 700
"""The time in ms within which the server is assumed to publish a scheduled message that is already due."""
GET: Final[Choices] = {
    "seq": (0, 1, 2, 3, 5, 11),
    "last_by_subj": PATTERNS,
    "next_by_subj": PATTERNS,
    "start_time": ("2020-01-01T00:00:00Z", "2090-01-01T00:00:00Z"),
    "no_hdr": (True,),
}
PURGE: Final[Choices] = {"filter": PATTERNS, "seq": (0, 1, 2, 3, 9), "keep": (0, 1, 2)}
INFO: Final[Choices] = {"subjects_filter": PATTERNS, "deleted_details": (True,), "offset": (0, 1, 9)}
PAYLOADS: Final = ("", "x", "hello", "a longer message, of 36 characters..")


def _config(draft: Draft, name: str) -> Object:
    choices = {**CONFIG, **TIMED} if draft.timed else CONFIG
    storage = draft.chance.choice(("memory", "memory", "memory", "file"))
    config: Object = {"subjects": ["%.>"], "storage": storage, **draft.some(choices, 5), "name": name}
    if draft.often():
        make_valid(config)
    return config


def make_valid(config: Object) -> None:
    """Remove the most common conflicts from a stream configuration, so that the server will probably accept it."""
    if config.get("discard_new_per_subject"):
        config["discard"] = "new"
        config["max_msgs_per_subject"] = 2
    if config.get("allow_rollup_hdrs") or config.get("subject_delete_marker_ttl"):
        config.pop("deny_purge", None)
    if config.get("allow_msg_counter"):
        for name in ("discard", "discard_new_per_subject", "allow_msg_ttl", "retention", "subject_delete_marker_ttl"):
            config.pop(name, None)
    if config.get("allow_msg_schedules"):
        for name in ("discard", "discard_new_per_subject", "mirror", "sources", "deny_purge"):
            config.pop(name, None)
    if config.get("persist_mode") == "async":
        config["storage"] = "file"
        config.pop("allow_atomic", None)
    if "max_age" in config:
        config.pop("duplicate_window", None)
    if config.get("num_replicas") != 1:
        config.pop("num_replicas", None)


def create_stream(draft: Draft) -> None:
    """Create a stream, or repeat the create request for an existing stream."""
    name = draft.stream() if draft.configs else "%S"
    config = _config(draft, name)
    config.pop("sealed", None)
    # Use memory storage, because nats-server expires messages in file storage unpredictably (docs/divergences.md).
    if name in draft.gone or "max_age" in config:
        config["storage"] = "memory"
        config.pop("persist_mode", None)
    if name in draft.configs and draft.happens(0.5):
        config = draft.configs[name]
    elif name == "%T" and draft.often():
        config["subjects"] = ["t%.>"]
    draft.configs.setdefault(name, config)
    draft.ask(f"STREAM.CREATE.{name}", dict(config), "create", headers=_level(draft))


def _level(draft: Draft) -> dict[str, str]:
    """Return the headers for an API request, which occasionally include ``Nats-Required-Api-Level``."""
    if draft.happens(0.97):
        return {}
    return {"Nats-Required-Api-Level": draft.chance.choice(("1", "5", "6", "x", ""))}


def update_stream(draft: Draft) -> None:
    """Update a stream's configuration with random changes."""
    name = draft.stream()
    changed = _config(draft, name)
    for key in ("subjects", "storage"):
        changed.pop(key, None)
    config = {**draft.configs.get(name, {"name": name}), **changed}
    if draft.often():
        make_valid(config)
        config["storage"] = draft.configs.get(name, {}).get("storage", "memory")
    if config.get("storage") == "file":
        config.pop("max_age", None)
    if "max_age" in config and "subject_delete_marker_ttl" in config:
        # Remove the subject transform, because nats-server would also apply it to delete markers (docs/divergences.md).
        config.pop("subject_transform", None)
    draft.configs[name] = config
    draft.ask(f"STREAM.UPDATE.{name}", dict(config), "update", headers=_level(draft))


def publish(draft: Draft) -> None:
    """Publish a message with random headers."""
    if draft.configs.get("%S", {}).get("allow_msg_schedules") and draft.happens(0.4):
        publish_schedule(draft)
        return
    headers = {name: str(value) for name, value in draft.some(HEADERS, 3).items()} if draft.happens(0.6) else {}
    text = draft.chance.choice(PAYLOADS)
    if draft.configs.get("%S", {}).get("allow_msg_counter") and draft.often():
        headers, text = {**headers, "Nats-Incr": draft.chance.choice(("1", "+2", "-3", "99999999999999999999"))}, ""
    subject = draft.chance.choice(SUBJECTS)
    draft.publish(subject, text, "pub" if draft.often() else "", headers=headers)


def publish_schedule(draft: Draft) -> None:
    """Publish or cancel a message schedule.

    Only a schedule whose time is in the past fires during a trace. After publishing a schedule with a past time, the
    trace waits for the scheduled message.
    """
    pattern = draft.chance.choice((*SCHEDULES, PAST, PAST, PAST))
    pairs = {"Nats-Schedule": pattern, "Nats-Schedule-Target": draft.chance.choice(SUBJECTS)}
    if draft.happens(0.3):
        pairs = {"Nats-Schedule-Next": "purge", "Nats-Scheduler": draft.chance.choice(SUBJECTS)}
    others = draft.some(SCHEDULED, 2) if draft.happens(0.4) else {}
    others |= draft.some(HEADERS, 1) if draft.happens(0.2) else {}
    headers = pairs | {name: str(value) for name, value in others.items()}
    draft.publish(draft.chance.choice(SUBJECTS), draft.chance.choice(PAYLOADS), "schedule", headers=headers)
    if headers.get("Nats-Schedule") == PAST:
        draft.rest("%S", _FIRING)


def publish_batch(draft: Draft) -> None:
    """Publish an atomic batch, which sometimes has a gap or lacks its commit."""
    draft.batch += 1
    count = draft.chance.randint(1, 3)
    for sequence in range(1, count + 1):
        headers = {"Nats-Batch-Id": f"b{draft.batch}", "Nats-Batch-Sequence": str(sequence)}
        if sequence == count and draft.often():
            headers["Nats-Batch-Commit"] = draft.chance.choice(("1", "1", "1", "eob", "x"))
        if draft.happens(0.3):
            headers.update({name: str(value) for name, value in draft.some(HEADERS, 1).items()})
        if draft.often():
            draft.publish(draft.chance.choice(SUBJECTS), draft.chance.choice(PAYLOADS), "batch", headers=headers)


def get_message(draft: Draft) -> None:
    """Request a stored message with STREAM.MSG.GET."""
    draft.ask(f"STREAM.MSG.GET.{draft.stream()}", draft.some(GET, 2) or None, "get")


def direct_get(draft: Draft) -> None:
    """Request a stored message with a direct get."""
    if draft.happens(0.7):
        draft.ask(f"DIRECT.GET.{draft.stream()}", draft.some(GET, 2) or None, "direct")
    else:
        draft.ask(f"DIRECT.GET.{draft.stream()}.{draft.chance.choice(SUBJECTS)}", kind="direct")


def delete_message(draft: Draft) -> None:
    """Delete a random message."""
    body: Object = {"seq": draft.chance.randint(0, 6)}
    draft.ask(f"STREAM.MSG.DELETE.{draft.stream()}", body | draft.some({"no_erase": (True, False)}, 1), "remove")


def purge(draft: Draft) -> None:
    """Purge all or part of a stream."""
    name, wanted = draft.stream(), draft.some(PURGE, 2)
    retentions = [draft.configs.get(each, {}).get("retention") for each in (name, "%S")]
    if "mirror" in draft.configs.get(name, {}) and "interest" in retentions:
        # nats-server miscounts messages if a mirror is purged beyond the last sequence of its origin stream
        # (docs/divergences.md).
        wanted.pop("seq", None)
    draft.ask(f"STREAM.PURGE.{name}", wanted or None, "purge")


def ask_info(draft: Draft) -> None:
    """Request the info of a stream."""
    draft.ask(f"STREAM.INFO.{draft.stream()}", draft.some(INFO, 2) or None, "info")


def list_streams(draft: Draft) -> None:
    """Request a list of streams or of stream names."""
    endpoint = draft.chance.choice(("STREAM.NAMES", "STREAM.LIST"))
    draft.ask(endpoint, {"subject": draft.chance.choice(PATTERNS), **draft.some({"offset": (0, 1, 9)}, 1)}, "list")


def delete_stream(draft: Draft) -> None:
    """Delete a random stream."""
    name = draft.stream()
    draft.configs.pop(name, None)
    draft.gone[name] = None
    draft.ask(f"STREAM.DELETE.{name}", draft.chance.choice((None, None, {}, {"a": 1})), "delete")


def pass_time(draft: Draft) -> None:
    """Wait so that messages can expire, if this trace depends on time."""
    if draft.timed:
        draft.wait(draft.chance.choice(_GAPS))
