"""Builds API requests that change nothing in a cluster. Most have one fault, and the others only read."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from refjs.conform.clusters.actions import ACCOUNT, Action, Verb, Via
from refjs.conform.clusters.operator import API
from refjs.conform.matching import Json

_UNKNOWN: Final = "X"
"""A name that no stream, consumer, server or account has."""
_PEER: Final = {"peer": _UNKNOWN}
_CONFIG: Final = {"name": _UNKNOWN, "max_age": -1}
_CONSUMER: Final = {"stream_name": _UNKNOWN, "config": {"durable_name": _UNKNOWN, "ack_wait": -1}}
_PLACEMENT: Final = {"placement": {"cluster": _UNKNOWN}}

REQUESTS: Final[dict[str, Json]] = {
    "INFO": None,
    "STREAM.CREATE.{stream}": _CONFIG,
    "STREAM.UPDATE.{stream}": _CONFIG,
    "STREAM.RESTORE.{stream}": {"config": _CONFIG, "state": {}},
    "STREAM.DELETE.{stream}": {"seq": 1},
    "STREAM.NAMES": {"subject": "S", "offset": 1},
    "STREAM.LIST": {"subject": "T", "offset": -1},
    "STREAM.INFO.{stream}": {"subjects_filter": ">"},
    "STREAM.PURGE.{stream}": {"seq": 1, "keep": 1},
    "STREAM.SNAPSHOT.{stream}": {"deliver_subject": "a..b"},
    "STREAM.MSG.GET.{stream}": {"seq": 1, "last_by_subj": "S"},
    "STREAM.MSG.DELETE.{stream}": {"seq": 1000},
    "STREAM.LEADER.STEPDOWN.{stream}": _PLACEMENT,
    "STREAM.PEER.REMOVE.{stream}": _PEER,
    "STREAM.PEER.EVACUATE.{stream}": _PEER,
    "STREAM.CANCEL_MOVE.{stream}": None,
    "CONSUMER.CREATE.{stream}.{consumer}": _CONSUMER,
    "CONSUMER.DURABLE.CREATE.{stream}.{consumer}": _CONSUMER,
    "CONSUMER.NAMES.{stream}": {"offset": 1},
    "CONSUMER.LIST.{stream}": {"offset": 0},
    "CONSUMER.INFO.{stream}.{consumer}": {"seq": 1},
    "CONSUMER.DELETE.{stream}.{consumer}": {"seq": 1},
    "CONSUMER.PAUSE.{stream}.{consumer}": {"pause_until": 7},
    "CONSUMER.UNPIN.{stream}.{consumer}": {"group": _UNKNOWN},
    "CONSUMER.RESET.{stream}.{consumer}": {"seq": -1},
    "CONSUMER.LEADER.STEPDOWN.{stream}.{consumer}": _PLACEMENT,
    "CONSUMER.PEER.REMOVE.{stream}.{consumer}": _PEER,
    "CONSUMER.PEER.EVACUATE.{stream}.{consumer}": _PEER,
    "META.LEADER.STEPDOWN": _PLACEMENT,
    "META.RESCUE": {"quorum_needed": 99},
    "SERVER.REMOVE": _PEER,
    "SERVER.EVACUATE": _PEER,
    "ACCOUNT.PURGE.{account}": None,
    "ACCOUNT.STREAM.MOVE.{account}.{stream}": {"server": _UNKNOWN},
    "ACCOUNT.STREAM.CANCEL_MOVE.{account}.{stream}": None,
}
"""Each endpoint, with a body that is valid JSON and changes nothing."""
_OF_SYSTEM: Final = ("META.", "SERVER.", "ACCOUNT.")
_NEEDS_NO_BODY: Final = ("DELETE", "PURGE", "STEPDOWN", "PAUSE", "RESET", "STREAM.MOVE")
"""The requests that an empty body would make valid."""


def faulty_requests(template: str, stream: str, consumer: str, *, has_importer: bool) -> Iterator[Action]:
    """Yield the variants of one of the ``REQUESTS`` for an existing stream and consumer."""
    names, is_of_system = {"stream": stream, "consumer": consumer, "account": ACCOUNT}, template.startswith(_OF_SYSTEM)
    via = Via.SYSTEM if is_of_system else Via.OWNER
    request = Action(do=Verb.REQUEST, subject=API + template.format(**names), json=REQUESTS[template], via=via)
    yield replace(request, headers={"Nats-Required-Api-Level": "99"})
    for name in (each for each in names if f"{{{each}}}" in template):
        yield replace(request, subject=API + template.format(**names | {name: _UNKNOWN}))
    if has_importer and not is_of_system:
        yield replace(request, via=Via.DISABLED)
    if request.json is not None:
        yield from (request, replace(request, json=7))
        if not any(each in template for each in _NEEDS_NO_BODY):
            yield replace(request, json=None)
