"""Combines the user's files into the settings of each stream, and records what was read, assumed and ignored."""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from refjs.core.types.units import MILLISECOND, MINUTE, Nanos
from refjs.support.input_files import FileTooLargeError, read_text_file
from refjs.support.known_bugs import list_known_bugs
from refjs.support.release_names import NEWEST, REFJS, describe_release
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import format_count
from sim.whatif.failures import consumer_config
from sim.whatif.info_json import ConsumerFile, StreamFile, parse_stream_or_consumer_info
from sim.whatif.nats_conf import ServerFile, list_setting_names, parse_server_settings
from sim.whatif.settings import (
    CONSUMERS_MAX,
    SERVERS_MAX,
    SYNC_INTERVAL,
    BadSettingsError,
    Consumer,
    Provenance,
    Settings,
    Used,
    format_short_duration,
    format_sync_interval,
)
from sim.whatif.site_layout import SiteOptions, choose_layout, parse_site_options
from sim.workbench import RefusedError, Workbench

FILE_BYTES_MAX: Final = 16 << 20
WAIT_MAX: Final[Nanos] = 10 * MINUTE
"""The longest ``sync_interval`` and ``ack_wait`` that are simulated, because a run must last as long as they do."""
_SYNC_MIN: Final[Nanos] = 10 * MILLISECOND
_ACK_WAIT_MIN: Final[Nanos] = 10 * MILLISECOND
_DEFAULT: Final = "default"
_USUAL_SIZE: Final = 3
_BACKOFF_SHOWN: Final = 10
_NO_SITES: Final = SiteOptions()
NO_STREAM_INFO: Final = "assumed, because no stream info was given"


def read_stream_settings(
    paths: Iterable[Path], servers: int | None = None, sites: SiteOptions = _NO_SITES, release: str = NEWEST
) -> list[tuple[Settings, Provenance]]:
    """Return the settings of each stream in the files, or of a default stream if the files describe none.

    ``servers`` overrides the cluster size that the files suggest. The warnings name the known bugs of ``release`` that
    concern a stream. Raises ``BadSettingsError`` for unusable input.
    """
    files = [_read_input_file(path) for path in dict.fromkeys(paths)]
    configs = [file for file in files if isinstance(file, ServerFile)]
    streams = [file for file in files if isinstance(file, StreamFile)]
    consumers = [file for file in files if isinstance(file, ConsumerFile)]
    for file in consumers:
        if all(stream.settings.stream != file.stream for stream in streams):
            raise BadSettingsError(
                f"{file.path} describes a consumer of {escape_control_chars(file.stream)}; also pass the output of "
                "`nats stream info --json` for that stream"
            )
    found: list[tuple[Settings, Provenance]] = []
    chosen: list[StreamFile | None] = [*streams] or [None]
    for stream in chosen:
        own = [file for file in consumers if stream and file.stream == stream.settings.stream]
        settings, notes = _combine_settings(configs, stream, own, servers, sites, release)
        bugs = list_known_bugs(release, [(stream.config if stream else settings, [file.config for file in own])])
        notes.warnings += [
            f"The simulated failures may not trigger this bug of {describe_release(release)}: {bug}" for bug in bugs
        ]
        found.append((settings, notes))
    return found


def _read_input_file(path: Path) -> ServerFile | StreamFile | ConsumerFile:
    try:
        text = read_text_file(path, FILE_BYTES_MAX, errors="replace")
    except FileTooLargeError:
        raise BadSettingsError(
            f"{path} is larger than {FILE_BYTES_MAX >> 20} MiB, which is too large for a configuration"
        ) from None
    except OSError as error:
        raise BadSettingsError(f"cannot read {path}: {error.strerror}") from None
    return parse_stream_or_consumer_info(text, str(path)) or parse_server_settings(text, str(path))


def _combine_settings(
    configs: list[ServerFile],
    stream: StreamFile | None,
    consumers: list[ConsumerFile],
    servers: int | None,
    sites: SiteOptions,
    release: str,
) -> tuple[Settings, Provenance]:
    notes = Provenance()
    size, why = (servers, "--servers") if servers else _infer_cluster_size(configs, stream)
    if sites.sites and not servers:
        size, why = len(parse_site_options(sites.sites)), "--site"
    settings = stream.settings if stream else Settings(num_replicas=min(_USUAL_SIZE, size))
    if size < settings.num_replicas:
        raise BadSettingsError(
            f"{escape_control_chars(settings.stream)} has {settings.num_replicas} replicas, so {why} is too small"
        )
    if size > SERVERS_MAX:
        notes.warnings.append(f"Only {SERVERS_MAX} of the {size} servers are simulated.")
    size = min(size, SERVERS_MAX)
    notes.used.append(Used("servers", str(size), why))
    settings = replace(settings, servers=size, sync_interval=_choose_and_record_sync_interval(configs, notes))
    settings = replace(settings, server_config=_choose_and_record_server_config(configs, release, notes))
    settings = replace(settings, layout=choose_layout(configs, size, stream.holders if stream else (), sites, notes))
    origin = stream.path if stream else NO_STREAM_INFO
    window = format_short_duration(settings.duplicate_window)
    values = {"num_replicas": settings.num_replicas, "storage": settings.storage, "duplicate_window": window}
    notes.used += [Used(name, str(value), origin) for name, value in values.items()]
    notes.warnings += stream.warnings if stream else ()
    files: list[ServerFile | StreamFile | ConsumerFile] = [*configs, *([stream] if stream else []), *consumers]
    notes.ignored = {file.path: list(file.ignored) for file in files if file.ignored}
    if len(consumers) > CONSUMERS_MAX:
        raise BadSettingsError(
            f"pass at most {CONSUMERS_MAX} consumers of {escape_control_chars(settings.stream)}, not {len(consumers)}"
        )
    if not consumers:
        notes.used += _list_used_consumer_settings(Consumer(), "assumed, because no consumer info was given")
        return settings, notes
    return replace(
        settings, consumers=tuple(_validate_and_record_consumer(file, settings, notes) for file in consumers)
    ), notes


def _infer_cluster_size(configs: list[ServerFile], stream: StreamFile | None) -> tuple[int, str]:
    """Return the number of servers that the files suggest, and the evidence for that number."""
    sizes = [(1, "no file mentions a cluster")] if configs or stream else [(_USUAL_SIZE, "assumed")]
    for config in configs:
        if config.routes is not None:
            # A list of routes may omit the server itself, or name only a seed. Clusters usually have an odd size.
            size = max(_USUAL_SIZE, config.routes | 1)
            sizes.append((size, f"inferred from {format_count(config.routes, 'route')} in {config.path}"))
    clustered = sum(config.routes is not None for config in configs)
    if clustered > 1 and all((config.routes or 0) <= clustered for config in configs):
        sizes = [(clustered, "the number of configuration files")]
    if stream is not None and stream.is_clustered:
        least = stream.settings.num_replicas if clustered else max(_USUAL_SIZE, stream.settings.num_replicas)
        sizes.append((least, f"inferred from {stream.path}"))
    return max(sizes, key=lambda size: size[0])


def _choose_and_record_sync_interval(configs: list[ServerFile], notes: Provenance) -> Nanos:
    """Return the longest ``sync_interval`` of any server."""
    found = [
        (SYNC_INTERVAL, _DEFAULT) if each.sync_interval is None else (each.sync_interval, each.path) for each in configs
    ]
    interval, origin = max(found, default=(SYNC_INTERVAL, _DEFAULT))
    if len({value for value, _ in found}) > 1:
        notes.warnings.append("The servers differ in `sync_interval`. All of them are simulated with the longest one.")
    notes.used.append(Used("sync_interval", format_sync_interval(interval), origin))
    simulated = interval and min(max(interval // MILLISECOND * MILLISECOND, _SYNC_MIN), WAIT_MAX)
    if simulated != interval:
        notes.warnings.append(
            f"`sync_interval` is simulated as {format_short_duration(simulated)}. A loss grows with it."
        )
    return simulated


def _choose_and_record_server_config(configs: list[ServerFile], release: str, notes: Provenance) -> str:
    """Return the settings of the first file, which all servers get. The report shows only their names."""
    if not configs or not any(each.config for each in configs):
        return "{}"
    if release == REFJS:
        notes.warnings.append("refjs is simulated without the limits, timeouts and accounts of the servers' files.")
        return "{}"
    first = configs[0]
    if any(each.config != first.config for each in configs):
        notes.warnings.append(
            f"The servers differ in their limits, timeouts or accounts. All get those of {first.path}."
        )
    if first.config:
        notes.used.append(Used("the settings", ", ".join(list_setting_names(first.config)), first.path))
    return json.dumps(first.config)


def _validate_and_record_consumer(file: ConsumerFile, settings: Settings, notes: Provenance) -> Consumer:
    consumer = file.consumer
    bench = Workbench()
    bench.stream("S", "s")
    try:
        bench.consumer("S", "C", **consumer_config(consumer, 0))
    except RefusedError as error:
        raise BadSettingsError(f"a server would reject the consumer in {file.path}: {error}") from None
    notes.used += _list_used_consumer_settings(consumer, file.path)
    if file.in_memory or 0 < file.replicas < settings.num_replicas:
        notes.warnings.append(
            f"The consumer {consumer.name} has fewer replicas than its stream or is stored in memory, which is not "
            "simulated. On nats-server, a failure of its server can stop it or reset its position."
        )
    ack_wait, *backoff = (min(max(wait, _ACK_WAIT_MIN), WAIT_MAX) for wait in (consumer.ack_wait, *consumer.backoff))
    if ack_wait != consumer.ack_wait:
        notes.warnings.append(f"`ack_wait` of {consumer.name} is simulated as {format_short_duration(ack_wait)}.")
    return replace(consumer, ack_wait=backoff[0] if backoff else ack_wait, backoff=tuple(backoff))


def _list_used_consumer_settings(consumer: Consumer, origin: str) -> list[Used]:
    values: dict[str, object] = {"mode": "push" if consumer.is_push else "pull", "ack_policy": consumer.ack_policy}
    if consumer.ack_policy != "none":
        values |= {"ack_wait": format_short_duration(consumer.ack_wait), "max_ack_pending": consumer.max_ack_pending}
        values |= {"max_deliver": consumer.max_deliver}
    if consumer.backoff:
        shown = " ".join(map(format_short_duration, consumer.backoff[:_BACKOFF_SHOWN]))
        hidden = len(consumer.backoff) - _BACKOFF_SHOWN
        values["backoff"] = f"{shown} and {hidden:,} more" if hidden > 0 else shown
    return [Used(f"{consumer.name}.{name}", str(value), origin) for name, value in values.items()]
