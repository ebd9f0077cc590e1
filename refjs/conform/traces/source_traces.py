"""Generates random traces that test a mirror or a stream with sources.

Copying from an origin stream is asynchronous, and its result depends on timing. To get a repeatable result, the trace
waits after each action until the destination stream is idle. The traces never start two sources at once, recreate an
origin stream or fill the destination stream, because nats-server behaves nondeterministically in those cases
(docs/divergences.md).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from refjs.conform.matching import Json
from refjs.conform.traces import publish_requests as requests
from refjs.conform.traces.builder import Object
from refjs.conform.traces.draft import Choices, Draft

_COPY: Final = "%C"
_ORIGINS: Final = ("%S", "%T")
_SUBJECTS: Final = {"%S": ["%.>"], "%T": ["t%.>", "%z.a"]}
_QUIET: Final = 30
"""The time in ms within which refjs copies all available messages to a mirror or from a source."""
_REPORTED: Final = 1_500
"""The time in ms within which an interest or work-queue origin stream is notified that it can remove the copied
messages.
"""

_ORIGIN: Final[Choices] = {
    "max_msgs": (3, 5),
    "max_msgs_per_subject": (1, 2),
    "allow_rollup_hdrs": (True,),
    "allow_msg_ttl": (True,),
    "allow_atomic": (True,),
    "allow_direct": (True,),
    "first_seq": (10,),
    "subject_transform": ({"src": "%.a", "dest": "%.b"},),
    "republish": ({"src": "%.>", "dest": "r%.>"},),
    "compression": ("s2",),
}
_COPYING: Final[Choices] = {
    "max_msgs": (2, 4),
    "max_msgs_per_subject": (1, 2),
    "max_bytes": (250,),
    "allow_rollup_hdrs": (True,),
    "allow_msg_ttl": (True,),
    "allow_direct": (True,),
    "mirror_direct": (True,),
    "deny_delete": (True,),
    "deny_purge": (True,),
    "subject_transform": ({"src": "%.*", "dest": "c%.{{wildcard(1)}}"}, {"src": ">", "dest": "c%.>"}),
    "republish": ({"src": "%.a", "dest": "r%.copied"}, {"src": ">", "dest": "r%.copied.>"}),
    "retention": ("workqueue", "interest"),
    "metadata": ({"k": "v"},),
}
_FORMS: Final[Choices] = {
    "filter_subject": ("%.a", "%.x.*", "%.>", "%.none"),
    "subject_transforms": (
        [{"src": "%.a", "dest": "d%.a"}],
        [{"src": "%.x.*", "dest": "d%.{{wildcard(1)}}"}, {"src": "%.b", "dest": ""}],
        [{"src": ">", "dest": "d%.>"}],
    ),
    "opt_start_seq": (1, 2, 3, 12),
    "opt_start_time": ("2020-01-01T00:00:00Z", "2090-01-01T00:00:00Z"),
}


def write_copies(draft: Draft) -> None:
    """Add random operations on one or two origin streams and on the stream that mirrors or sources them."""
    draft.timed = False
    draft.streams = ("%S", "%S", _COPY, _COPY)
    retention = draft.chance.choice(("limits", "limits", "limits", "limits", "workqueue", "interest"))
    for name in _ORIGINS:
        storage = draft.chance.choice(("memory", "memory", "file"))
        config = {"name": name, "subjects": _SUBJECTS[name], "storage": storage, "retention": retention}
        draft.configs[name] = {**config, **draft.some(_ORIGIN, 2)}
        draft.ask(f"STREAM.CREATE.{name}", dict(draft.configs[name]), "create")
    for _ in range(draft.chance.choice((0, 0, 2, 5))):
        requests.publish(draft)
    _create(draft)
    for action in draft.actions(_WEIGHTS, 4, 16):
        if action is not requests.direct_get or not _has_two_responders(draft):
            action(draft)
            _rest(draft)
    for seq in range(1, 5):
        draft.ask(f"STREAM.MSG.GET.{_COPY}", {"seq": seq}, "get")


def _has_two_responders(draft: Draft) -> bool:
    """Return whether a mirror may answer a direct get with a message that its origin has already removed.

    The mirror starts to answer after a delay, which only the pauses for interest or work-queue retention outlast.
    """
    origin, is_mirrored = draft.configs["%S"], "mirror" in draft.configs.get(_COPY, {})
    return is_mirrored and bool(origin.get("allow_direct")) and origin["retention"] != "limits"


def _rest(draft: Draft) -> None:
    """Wait until the destination stream has copied all messages from the origin stream.

    If the origin has interest or work-queue retention, also wait until the copied messages are acknowledged.
    """
    waits = draft.configs["%S"]["retention"] != "limits"
    for name in (_COPY, "%S") if waits else (_COPY,):
        draft.rest(name, _REPORTED if waits else _QUIET)


def _create(draft: Draft) -> None:
    """Create the destination stream, or repeat its create request."""
    if _COPY not in draft.configs:
        draft.configs[_COPY] = _config(draft)
    draft.ask(f"STREAM.CREATE.{_COPY}", dict(draft.configs[_COPY]), "create")
    _rest(draft)


def _config(draft: Draft) -> Object:
    storage = "memory" if _COPY in draft.gone else draft.chance.choice(("memory", "memory", "file"))
    config: Object = {"name": _COPY, "storage": storage, **draft.some(_COPYING, 3)}
    if draft.happens(0.5):
        config["mirror"] = _origin(draft, "%S")
        if draft.configs["%S"].get("allow_direct") and config.get("retention") == "interest":
            # Avoid interest retention, because the mirror would stay empty but still answer some direct gets for the
            # origin stream.
            del config["retention"]
    else:
        config["sources"] = [_origin(draft, "%S")]
        config.pop("mirror_direct", None)
        if config.get("retention") == "interest":
            # Avoid interest retention, because nats-server reports `seq` unpredictably if no consumer has interest
            # (docs/divergences.md).
            del config["retention"]
        if draft.happens(0.5):
            config["subjects"] = ["o%.>"]
    return config


def _origin(draft: Draft, name: str) -> Json:
    form = draft.some(_FORMS, 2)
    if "filter_subject" in form and draft.often():
        form.pop("subject_transforms", None)
    return {"name": name, **form}


def _update(draft: Draft) -> None:
    """Update the destination stream's configuration or its list of sources."""
    config = dict(draft.configs.get(_COPY, {"name": _COPY}))
    config |= draft.some({name: values for name, values in _COPYING.items() if name != "retention"}, 2)
    sources = config.get("sources")
    if isinstance(sources, list) and draft.happens(0.5):
        named = [source for source in sources if isinstance(source, dict) and source["name"] == "%T"]
        # Set the start sequence explicitly, because nats-server may not start a newly added source at sequence 1.
        from_the_start: Json = {"name": "%T", "opt_start_seq": 1}
        if named:
            config["sources"] = [each for each in sources if each not in named]
            draft.gone["%T"] = None
        elif "%T" not in draft.gone:
            config["sources"] = [*sources, from_the_start]
    elif "mirror" in config and draft.happens(0.3):
        # Promote the mirror to an ordinary stream. Also remove mirror_direct, or nats-server would keep answering
        # direct gets for the origin stream.
        del config["mirror"]
        config.pop("mirror_direct", None)
        config["subjects"] = ["o%.>"]
    draft.configs[_COPY] = config
    draft.ask(f"STREAM.UPDATE.{_COPY}", config, "update")


def _delete(draft: Draft) -> None:
    """Delete the destination stream and create a new one."""
    draft.configs.pop(_COPY, None)
    draft.gone[_COPY] = None
    draft.ask(f"STREAM.DELETE.{_COPY}", kind="delete")
    if draft.configs["%S"]["retention"] != "limits":
        draft.rest("%S", _REPORTED)
    _create(draft)


def _publish_own(draft: Draft) -> None:
    """Publish to the second origin stream or directly to the destination stream."""
    draft.publish(draft.chance.choice(("t%.a", "o%.a")), draft.chance.choice(requests.PAYLOADS), "pub")


_WEIGHTS: Final[dict[Callable[[Draft], None], int]] = {
    requests.publish: 12,
    requests.publish_batch: 1,
    _publish_own: 5,
    requests.get_message: 3,
    requests.direct_get: 3,
    requests.delete_message: 3,
    requests.purge: 3,
    requests.ask_info: 1,
    _update: 3,
    _delete: 1,
}
