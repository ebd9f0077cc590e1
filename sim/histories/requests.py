"""Converts a JetStream API request into a history record by parsing the request's subject and body."""

from datetime import datetime
from typing import Annotated, Final, final

import msgspec

from refjs.core.types.units import SECOND, Nanos
from sim.histories.records import Action, ConsumerTerms, Requested, StreamTerms
from sim.world.world import EPOCH_NS

_STREAM_ACTIONS: Final = {
    "CREATE": Action.CREATE_STREAM,
    "UPDATE": Action.UPDATE_STREAM,
    "DELETE": Action.DELETE_STREAM,
    "PURGE": Action.PURGE,
}


@final
class _Consumer(msgspec.Struct, frozen=True):
    """The recorded fields of a consumer create request."""

    config: ConsumerTerms = ConsumerTerms()


@final
class _Removal(msgspec.Struct, frozen=True):
    """The recorded fields of a purge request or a message delete request."""

    seq: int = 0
    filter: str = ""
    keep: Annotated[int, msgspec.Meta(ge=0)] = 0


@final
class _Peer(msgspec.Struct, frozen=True):
    """The recorded fields of a request that removes a peer from a stream."""

    peer: str = ""


@final
class _Pause(msgspec.Struct, frozen=True):
    """The recorded fields of a pause request. A missing or past ``pause_until`` resumes the consumer."""

    pause_until: datetime | None = None


@final
class _Placement(msgspec.Struct, frozen=True):
    """The recorded fields of a stream's placement."""

    tags: tuple[str, ...] = ()


@final
class _Placed(msgspec.Struct, frozen=True):
    """A stream configuration, reduced to its ``placement`` field."""

    placement: _Placement | None = None


def parse_recorded_stream_config(body: bytes) -> StreamTerms:
    """Return the recorded fields of a stream configuration. Raise ``msgspec.ValidationError`` if invalid."""
    terms, placement = msgspec.json.decode(body, type=StreamTerms), msgspec.json.decode(body, type=_Placed).placement
    return terms if placement is None else msgspec.structs.replace(terms, tags=placement.tags)


def history_record_for_request(
    now: Nanos, client: str, operation: int, subject: str, body: bytes, *, epoch_ns: Nanos = EPOCH_NS
) -> Requested | None:
    """Return the history record for a request, or ``None`` if the request is irrelevant to the checkers."""
    _, _, room, verb, *names = subject.split(".")
    who = now, client, operation
    if room == "STREAM" and verb in _STREAM_ACTIONS:
        action = _STREAM_ACTIONS[verb]
        if action is Action.PURGE:
            purge = msgspec.json.decode(body or b"{}", type=_Removal)
            return Requested(*who, action, names[0], seq=purge.seq, subject=purge.filter, keep=purge.keep)
        return Requested(*who, action, names[0], stream=parse_recorded_stream_config(body) if body else None)
    if room == "STREAM" and verb == "MSG" and names[0] == "DELETE":
        return Requested(*who, Action.DELETE, names[1], seq=msgspec.json.decode(body, type=_Removal).seq)
    if room == "STREAM" and verb == "PEER":
        return Requested(*who, Action.REMOVE_PEER, names[1], server=msgspec.json.decode(body, type=_Peer).peer)
    target = "/".join(names[-2:])
    if room != "CONSUMER":
        return None
    if verb == "DELETE":
        return Requested(*who, Action.DELETE_CONSUMER, target)
    if verb == "PAUSE":
        pause = msgspec.json.decode(body or b"{}", type=_Pause)
        until = 0 if pause.pause_until is None else int(pause.pause_until.timestamp()) * SECOND - epoch_ns
        return Requested(*who, Action.PAUSE if until > now else Action.RESUME, target, until=max(0, until))
    if verb in {"CREATE", "DURABLE"}:
        return Requested(
            *who, Action.CREATE_CONSUMER, target, consumer=msgspec.json.decode(body, type=_Consumer).config
        )
    return None
