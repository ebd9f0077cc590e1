"""The ``$JS.API.INFO`` endpoint, which reports an account's usage and limits (STR-API-020)."""

from typing import final

from refjs.core.api_json import answers
from refjs.core.engine.engine import Engine
from refjs.core.engine.jobs import walk_values
from refjs.core.jetstream.account_quota import tier_name
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.leader_info import USAGE, AccountUsage, decode_usage_reply, query_stream_leaders
from refjs.core.jetstream.api.request import ApiRequest
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.records import AccountInfo
from refjs.core.types.steps import Steps


@final
class AccountApi:
    """The handler for account info requests."""

    def __init__(self, engine: Engine, streams: AccountStreams) -> None:
        self._engine = engine
        self._streams = streams

    def handle_account_info(self, request: ApiRequest) -> None:
        """Collect the usage of each stream from its leader, and then reply with the account info."""
        engine, streams = self._engine, self._streams
        if engine.cluster_view.is_standalone:  # The response can take several turns.
            streams.request_order.hold_requests(request.client)

        def on_reply(known: dict[str, bytes]) -> None:
            engine.start_job(self._send_account_info(request, known))

        query_stream_leaders(engine, streams, USAGE, list(streams.configs), on_reply)

    def _send_account_info(self, request: ApiRequest, known: dict[str, bytes]) -> Steps[None]:
        """Reply with the account info, using the usage that each stream leader reported."""
        streams = self._streams
        info = AccountInfo(
            limits=streams.quota.limits_info(),
            domain=self._engine.options.domain,
            api_total=streams.api_total + streams.account.remote.api_total,
            api_errors=streams.api_errors + streams.account.remote.api_errors,
        )
        info.tiers = {name: AccountInfo(limits=limits) for name, limits in streams.quota.limits_info_by_tier().items()}
        counts_replicas = self._engine.profile.reports_reserved_replicas and not info.tiers
        for config in walk_values(streams.configs):
            name = config.name
            usage = decode_usage_reply(known[name]) if name in known else self._get_last_reported_stream_usage(name)
            if not self._engine.cluster_view.is_standalone:
                usage.size *= len(streams.assignments[name].peers)
            _count(info, config, usage, config.num_replicas if counts_replicas else 1)
            tier = info.tiers.get(tier_name(config.num_replicas))
            if tier is not None:
                _count(tier, config, usage, 1)
                tier.consumers -= len(usage.small_consumers)
            for replicas in usage.small_consumers:  # A consumer's own replica count determines its tier.
                if (own_tier := info.tiers.get(tier_name(replicas))) is not None:
                    own_tier.consumers += 1
            yield 1
        request.answer(answers.encode_account_info(info, self._engine.profile))
        if self._engine.cluster_view.is_standalone:
            streams.request_order.process_queued_requests(request.client)

    def _get_last_reported_stream_usage(self, name: str) -> AccountUsage:
        """Return the usage that was last reported for a stream whose servers do not respond."""
        consumers = self._engine.cluster_view.last_consumers(self._streams.assignments[name])
        return AccountUsage(self._streams.account.remote.stream_bytes.get(name, 0), len(consumers or ()), [])


def _count(info: AccountInfo, config: StreamConfig, usage: AccountUsage, reservations: int) -> None:
    """Add a stream's usage on all its servers to the totals, and reserve ``max_bytes`` ``reservations`` times."""
    info.streams += 1
    info.consumers += usage.consumers
    if config.storage is StorageKind.MEMORY:
        info.memory += usage.size
        info.reserved_memory += max(config.max_bytes, 0) * reservations
    else:
        info.storage += usage.size
        info.reserved_storage += max(config.max_bytes, 0) * reservations
