"""Names the known bugs of a nats-server release that concern a user's streams, and that a result may not show.

``known_bugs.json`` is written by ``make lists``. Each bug has conditions on one stream and its consumers. A condition
is a setting that is in use (``max_age``, ``consumer.backoff``), a setting with its value (``retention=workqueue``), or
one of ``replicated``, ``copy`` (the stream has a mirror or sources) and ``copied`` (it is the origin of one).
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache
from pathlib import Path  # noqa: TID251 - the list is a file in the package
from typing import TYPE_CHECKING, Final, NamedTuple, final

from refjs.support.release_names import ReleaseRange, describe_release, parse_release

if TYPE_CHECKING:
    from refjs.core.jetstream.streams.stream_host import StreamHost

RECORD: Final = Path(__file__).with_name("known_bugs.json")
_DEFAULTS: Final = {"storage": "file", "retention": "limits"}


class ReleaseBug(NamedTuple):
    """A bug of nats-server. ``source`` says where it was reported or observed."""

    text: str
    source: str
    conditions: tuple[str, ...]
    releases: ReleaseRange


@final
class StreamUsage:
    """The conditions that each of a user's streams has met. A stream stays here after it has been deleted."""

    def __init__(self) -> None:
        self._conditions: dict[str, set[str]] = {}
        self._latest: dict[str, list[object]] = {}

    def add_stream(self, config: object, consumers: Iterable[object] = ()) -> None:
        """Add a stream. A configuration is a mapping or an object with the field names of the JetStream API."""
        met = self._conditions.setdefault(str(_read_setting(config, "name")), set())
        consumers = list(consumers)
        for prefix, each in (("", config), *(("consumer.", consumer) for consumer in consumers)):
            for name in _list_tested_settings(prefix):
                if _is_set(value := _read_setting(each, name)):
                    met |= {prefix + name, f"{prefix}{name}={value}"} if isinstance(value, str) else {prefix + name}
        replicas, sources = _read_setting(config, "num_replicas"), _read_setting(config, "sources")
        if isinstance(replicas, int) and replicas > 1:
            met.add("replicated")
        if any(_read_setting(each, "direct") or _read_setting(each, "sourcing") for each in consumers):
            met.add("copied")
        for origin in filter(
            None, (_read_setting(config, "mirror"), *(sources if isinstance(sources, Sequence) else ()))
        ):
            met.add("copy")
            if not _read_setting(origin, "external"):
                self._conditions.setdefault(str(_read_setting(origin, "name")), set()).add("copied")

    def add_replica(self, host: StreamHost) -> None:
        """Add a stream of a running server. This is cheap if the stream and its consumers have not changed."""
        config = host.replica.stream.config
        configs: list[object] = [config, *(each.config for each in host.replica.consumers.values())]
        if self._latest.get(config.name) != configs:
            self._latest[config.name] = configs
            self.add_stream(config, configs[1:])

    def list_known_bugs(self, release: str) -> list[str]:
        """Return a description of each bug of ``release`` that concerns one of the streams. refjs has none."""
        release, found = parse_release(release), list[str]()
        for bug in load_release_bugs():
            if bug.releases.includes(release) and any(met >= {*bug.conditions} for met in self._conditions.values()):
                found.append(f"{bug.text} ({bug.source})")
        return list(dict.fromkeys(found))


def list_known_bugs(release: str, streams: Iterable[tuple[object, Iterable[object]]]) -> list[str]:
    """Return the bugs of ``release`` that concern the streams, which are pairs of a stream and its consumers."""
    usage = StreamUsage()
    for config, consumers in streams:
        usage.add_stream(config, consumers)
    return usage.list_known_bugs(release)


def describe_known_bugs(release: str, bugs: Collection[str]) -> list[str]:
    """Return the lines that follow a result, or none if there is no bug to name."""
    title = f"These known bugs of {describe_release(release)} concern your streams, and the result may not show them:"
    return [title, *(f"  {each}" for each in bugs)] if bugs else []


@cache
def load_release_bugs() -> tuple[ReleaseBug, ...]:
    """Return all bugs that have conditions."""
    return tuple(
        ReleaseBug(each["text"], each["source"], (*each["when"],), ReleaseRange((*each["fixed_in"],), each["since"]))
        for each in json.loads(RECORD.read_text(encoding="utf-8"))
    )


@cache
def _list_tested_settings(prefix: str) -> frozenset[str]:
    names = {each.partition("=")[0] for bug in load_release_bugs() for each in bug.conditions}
    return frozenset(name.removeprefix(prefix) for name in names if name.startswith("consumer.") == bool(prefix))


def _read_setting(config: object, name: str) -> object:
    value = config.get(name) if isinstance(config, Mapping) else getattr(config, name, None)
    return _DEFAULTS.get(name) if value is None else value


def _is_set(value: object) -> bool:
    """Return whether a setting is in use. The API writes an absent limit as 0 or -1."""
    return value > 0 if isinstance(value, int | float) else bool(value)
