"""Compares what the servers of a cluster report in JSZ about their replicas of one stream and its consumers."""

from collections.abc import Iterator, Sequence
from typing import Final

from refjs.conform.language.matching import Json

JSZ_OPTIONS: Final[dict[str, Json]] = {"accounts": True, "streams": True, "consumer": True, "config": True}
_OF_STREAM: Final = ("messages", "bytes", "first_seq", "last_seq", "num_subjects", "num_deleted")
_OF_CONSUMER: Final = ("num_ack_pending", "num_redelivered")
"""``num_pending`` and ``num_waiting`` are left out, because only a leader keeps them."""
_POSITIONS: Final = ("delivered", "ack_floor")


def list_differing_fields(responses: Sequence[Json], stream: str) -> list[str]:
    """Return the fields in which the replicas of ``stream`` differ. Each response is that of one replica's server."""
    states = [dict(_list_fields(_find_stream(each, stream))) for each in responses]
    consumers = [{consumer for consumer, _ in each} for each in states]
    shared = set.intersection(*consumers)
    keys = {key for state in states for key in state if key[0] in shared}
    differing = {name for consumer, name in keys if len({repr(each.get((consumer, name))) for each in states}) > 1}
    return sorted(differing | ({"the set of consumers"} if any(each != shared for each in consumers) else set()))


def _find_stream(response: Json, name: str) -> Json:
    accounts = _get_list(_get_member(response, "data"), "account_details")
    streams = (stream for account in accounts for stream in _get_list(account, "stream_detail"))
    return next((each for each in streams if _get_member(each, "name") == name), None)


def _list_fields(stream: Json) -> Iterator[tuple[tuple[str, str], Json]]:
    """Yield each value under the name of its consumer, which is empty for the stream, and the name of its field."""
    yield from ((("", f"stream {name}"), _get_member(_get_member(stream, "state"), name)) for name in _OF_STREAM)
    yield from ((("", f"stream {name}"), value) for name, value in _list_settings(stream))
    for consumer in _get_list(stream, "consumer_detail"):
        fields = [(name, _get_member(consumer, name)) for name in _OF_CONSUMER]
        fields += [
            (f"{position}.{name}", _get_member(_get_member(consumer, position), name))
            for position in _POSITIONS
            for name in ("consumer_seq", "stream_seq")
        ]
        for name, value in (*fields, *_list_settings(consumer)):
            yield (str(_get_member(consumer, "name")), f"consumer {name}"), value


def _list_settings(info: Json) -> list[tuple[str, Json]]:
    config = _get_member(info, "config")
    return [(f"config.{name}", value) for name, value in config.items()] if isinstance(config, dict) else []


def _get_member(value: Json, name: str) -> Json:
    return value.get(name) if isinstance(value, dict) else None


def _get_list(value: Json, name: str) -> list[Json]:
    member = _get_member(value, name)
    return member if isinstance(member, list) else []
