"""Lists the consumers of a stream that has no leader (CLU-RD-002, CLU-RD-004)."""

from refjs.core.engine.engine import Engine
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.types.plain import decode_consumer_config
from refjs.core.types.records import ConsumerInfo, SequenceInfo


def known_consumer_names(engine: Engine, streams: AccountStreams, stream: str) -> list[str] | None:
    """Return the sorted names of the consumers as far as this server knows them, or None if it does not."""
    host, known = streams.hosts.get(stream), streams.assignments.get(stream)
    if known is None or engine.cluster_view.is_standalone:
        return None
    reported = engine.cluster_view.last_consumers(known)
    if reported is not None:  # The local replica may have been down while consumers were created or deleted.
        return sorted(reported)
    if host is not None and host.replica.revision:  # A restarted replica applies nothing until it has a leader.
        return sorted([name for name, each in host.replica.consumers.items() if not each.config.direct])
    return None


def build_offline_infos(engine: Engine, streams: AccountStreams, stream: str, names: list[str]) -> list[ConsumerInfo]:
    """Return an info with an empty state for each consumer if the stream is offline, and otherwise an empty list."""
    view, known = engine.cluster_view, streams.assignments[stream]
    reported, group, nothing = view.last_consumers(known), view.describe(known), SequenceInfo(0, 0)
    if reported is None or not view.all_offline(known):
        return []
    infos: list[ConsumerInfo] = []
    for name in names:
        created, config = reported[name][0], decode_consumer_config(reported[name][1])
        infos.append(
            ConsumerInfo(stream, name, created, config, nothing, nothing, 0, 0, 0, 0, engine.now, cluster=group)
        )
    return infos
