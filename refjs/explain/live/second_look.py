"""Asks again for streams and consumers whose first answer proves neither a problem nor progress.

A cluster lists a stream or a consumer as missing while it creates or deletes it. A mirror or a source that receives
nothing looks healthy for a moment each time that it creates its consumer again.
"""

from collections.abc import Callable, Collection, Iterator
from typing import Final

from refjs.core.types.config import StreamSource
from refjs.core.types.units import SECOND, Nanos
from refjs.explain.live.fields import Fields
from refjs.explain.live.reader import Read, Reader, RequestError
from refjs.explain_rules.facts import Origin

NOT_FOUND: Final = (10014, 10037, 10059)
"""The error codes for a consumer, a message and a stream that do not exist."""
_PAUSE: Final = SECOND // 2
_ASKED_MAX: Final = 256
"""The number of requests in one round."""

type Names = tuple[str, ...]
"""The name of a stream, or the names of a stream and of its consumer."""


def poll_infos(reader: Reader, pending: Collection[Names], duration: Nanos) -> Iterator[tuple[Names, Fields]]:
    """Yield the infos of ``pending``, which the caller shrinks, until the time is up. An empty info means deleted."""
    end, waiting = reader.link.now() + duration, list[Names]()
    while pending and reader.link.now() < end and not reader.is_out_of_time:
        began, calls = reader.link.now(), {}
        waiting = [each for each in waiting if each in pending] or list(pending)
        for names in waiting[:_ASKED_MAX]:
            try:
                calls[names] = reader.start_call(Read.CONSUMER if names[1:] else Read.STREAM, *names, api="")
            except RequestError:
                continue
        del waiting[:_ASKED_MAX]
        for call in calls.values():
            reader.receive_until(began + 2 * _PAUSE - reader.link.now(), call.is_answered)
            reader.end_call(call)
        if all(each.is_denied for each in calls.values()):
            return
        for names, call in calls.items():
            info = Fields.from_json(next(filter(None, call.responses), b""))
            if info["error"].get_integer("err_code") in NOT_FOUND:
                yield names, Fields()
            elif info["config"]:
                yield names, info
        reader.receive_until(min(began + _PAUSE, end) - reader.link.now() if pending and not waiting else 0)


def lacks_leader(info: Fields) -> bool:
    """Return whether a stream or a consumer has not answered, or has answered without a leader."""
    cluster = info["cluster"]
    return not info or (bool(cluster.get_object_array("replicas")) and not cluster.get_string("leader"))


def await_leaders(
    reader: Reader, names: Collection[Names], shows_outage: Callable[[Fields], bool]
) -> dict[Names, Fields]:
    """Return the newest infos, once all have a leader or are deleted, or one shows that a server is missing."""
    pending, found = dict.fromkeys(names), dict[Names, Fields]()
    settings = reader.settings
    for each, info in poll_infos(reader, pending, settings.limit_wait(settings.timeout, reader.link.now(), share=2)):
        found[each] = info
        if not info or not lacks_leader(info):
            pending.pop(each, None)
        if info and not lacks_leader(info) and shows_outage(info):
            pending.clear()
    return found


def read_origin(source: StreamSource, info: Fields) -> Origin:
    """Find the report of a source in a stream's info. Streams in several domains can have the same name."""
    api = source.external.api if source.external else ""
    own = [
        each
        for each in (info["mirror"], *info.get_object_array("sources"))
        if (each.get_string("name"), each["external"].get_string("api")) == (source.name, api)
    ]
    exact = [each for each in own if each.get_string("filter_subject") == source.filter_subject]
    report = (exact or own or [Fields()])[0]
    active, error = report.get_integer("active"), report["error"].get_string("description")
    position = report.get_integer("seq") if len(exact or own) == 1 else 0
    return Origin(source, error, active < 0, max(active, 0), report.get_integer("lag"), position)
