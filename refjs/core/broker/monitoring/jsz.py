"""The ``/jsz`` page, which shows JetStream's accounts, streams and consumers (EVT-MON-005, EVT-MON-006)."""

from typing import Final, final

from refjs.core.account.config import NO_LIMIT
from refjs.core.api_json.answers import consumer_info_fields, stream_state_json
from refjs.core.api_json.cluster_json import cluster_info_json
from refjs.core.api_json.config_json import source_info_json, stream_config_json
from refjs.core.broker.monitoring.assets import LocalStream, local_streams
from refjs.core.broker.monitoring.page_options import BadOptionError, PageOptions
from refjs.core.broker.monitoring.page_source import PAGE_LIMIT, PageSource
from refjs.core.broker.monitoring.raft import meta_group_json
from refjs.core.broker.monitoring.varz import (
    add_jetstream_stats,
    add_storage_usage,
    jetstream_config_json,
    jetstream_limits_json,
)
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.config import StorageKind
from refjs.core.types.json_members import Members, json_array
from refjs.core.types.json_text import quote
from refjs.core.types.time_text import format_time

_UNLIMITED: Final = (1 << 64) - 1


@final
@dataclass(slots=True)
class JszOptions:
    """The options of the ``/jsz`` page.

    A ``/jsz`` request for consumer details also returns stream details, and a request for stream details also returns
    account details.
    """

    account: str = ""
    accounts: bool = False
    streams: bool = False
    consumers: bool = False
    direct_consumers: bool = False
    """Whether to show the internal consumers of mirrors and sources, which are normally hidden."""
    config: bool = False
    raft: bool = False
    leader_only: bool = False
    stream_leader_only: bool = False
    offset: int = 0
    limit: int = 0


def read_jsz_options(given: PageOptions) -> JszOptions:
    """Parse the ``/jsz`` options. Raise ``BadOptionError`` if an option is invalid."""
    direct_consumers = given.get_bool("direct-consumers", "direct_consumer")
    consumers = given.get_bool("consumers", "consumer")
    streams = given.get_bool("streams") or consumers
    return JszOptions(
        account=given.get_string("acc", "account"),
        accounts=given.get_bool("accounts") or streams,
        streams=streams,
        consumers=consumers,
        direct_consumers=direct_consumers,
        config=given.get_bool("config"),
        raft=given.get_bool("raft"),
        leader_only=given.get_bool("leader-only", "leader_only"),
        stream_leader_only=given.get_bool("stream-leader-only", "stream_leader_only"),
        offset=given.get_integer("offset"),
        limit=given.get_integer("limit"),
    )


def jsz(source: PageSource, options: JszOptions) -> str:
    """Return the ``/jsz`` page. Raise ``BadOptionError`` for ``leader_only`` unless this is the meta leader."""
    if options.leader_only and (source.jetstream is None or not source.jetstream.leads()):
        raise BadOptionError("filtered response: not leader")
    members, is_off = Members(), source.jetstream is None or source.jetstream.ended
    add_jetstream_stats(members, source)
    members.text("server_id", source.server_id)
    members.add_timestamp("now", source.engine.now)
    members.add_bool_if_true("disabled", value=is_off)
    members.add_raw_json("config", jetstream_config_json(source, source.process.facts().store_dir))
    if not is_off:
        members.add_raw_json_if_set("limits", jetstream_limits_json(source))
    accounts = [] if source.jetstream is None else list(source.jetstream.streams.values())
    _add_stream_totals(members, local_streams(source), raft=options.raft)
    members.add_raw_json_if_set("meta_cluster", "" if is_off else meta_group_json(source))
    shown = _select_accounts(accounts, options)
    if shown:
        members.add_raw_json(
            "account_details", json_array([_account_json(source, streams, options) for streams in shown])
        )
    members.number("total", len(accounts))
    return members.to_json()


def account_jsz(source: PageSource, name: str, options: JszOptions) -> str:
    """Return the ``/jsz`` details of one account.

    Raise ``BadOptionError`` if the account does not exist or does not have JetStream enabled.
    """
    streams = None if source.jetstream is None else source.jetstream.streams.get(name)
    if source.engine.accounts.get(name) is None:
        raise BadOptionError(f'account "{name}" not found')
    if streams is None:
        raise BadOptionError(f'account "{name}" not jetstream enabled')
    return _account_json(source, streams, options)


def _select_accounts(accounts: list[AccountStreams], options: JszOptions) -> list[AccountStreams]:
    if options.account:
        return [streams for streams in accounts if streams.account.name == options.account]
    if not options.accounts:
        return []
    offset = max(options.offset, 0)
    limit = options.limit if options.limit > 0 else PAGE_LIMIT
    return sorted(accounts, key=lambda streams: streams.account.name)[offset : offset + limit]


def _add_stream_totals(members: Members, streams: list[LocalStream], *, raft: bool) -> None:
    hosts, leading = [each.host for each in streams], [each for each in streams if each.host.leading]
    members.number("streams", len(hosts))
    if raft:
        members.add_int_if_nonzero("streams_leader", len(leading))
    members.number("consumers", sum([each.non_direct_consumer_count() for each in streams]))
    if raft:
        members.add_int_if_nonzero("consumers_leader", sum([each.non_direct_consumer_count() for each in leading]))
    members.number("messages", sum([len(host.replica.stream.store) for host in hosts]))
    members.number("bytes", sum([host.replica.stream.store.bytes for host in hosts]))


def _account_json(source: PageSource, streams: AccountStreams, options: JszOptions) -> str:
    """Return an account's details. In a cluster, its usage and API counts cover all servers (EVT-MON-016)."""
    used, remote = dict.fromkeys(StorageKind, 0), streams.account.remote
    for name, assignment in streams.assignments.items():
        host = streams.hosts.get(name)
        size = remote.stream_bytes.get(name, 0) if host is None else host.replica.stream.store.bytes
        used[streams.configs[name].storage] += size * max(len(assignment.peers), 1)
    limits = streams.quota.limits
    members = Members()
    members.text("name", streams.account.tag)
    members.text("id", streams.account.name)
    reserved = {
        StorageKind.MEMORY: _limit_or_max_uint64(limits.max_memory),
        StorageKind.FILE: _limit_or_max_uint64(limits.max_storage),
    }
    add_storage_usage(members, used, reserved)
    members.number("accounts", 0)
    members.number("ha_assets", 0)
    total, errors = streams.api_total + remote.api_total, streams.api_errors + remote.api_errors
    members.add_raw_json("api", f'{{"level":0,"total":{total},"errors":{errors}}}')
    if options.streams:
        shown = [host for host in streams.hosts.values() if host.leading or not _is_leader_only(options)]
        if shown:
            members.add_raw_json(
                "stream_detail", json_array([_stream_json(LocalStream(source, host), options) for host in shown])
            )
    return members.to_json()


def _is_leader_only(options: JszOptions) -> bool:
    return options.leader_only or options.stream_leader_only


def _limit_or_max_uint64(limit: int) -> int:
    """Return a limit as nats-server displays it, using the largest 64-bit unsigned integer for "unlimited"."""
    return _UNLIMITED if limit <= NO_LIMIT else limit


def _stream_json(stream: LocalStream, options: JszOptions) -> str:
    info = stream.host.monitoring_info()
    info.state.consumer_count = stream.non_direct_consumer_count()
    members = Members()
    members.text("name", stream.host.name)
    members.add_raw_json("created", f'"{format_time(info.created)}"')
    members.add_raw_json("cluster", cluster_info_json(stream.reported_cluster_info()))
    if options.config:
        members.add_raw_json("config", stream_config_json(info.config, None))
    members.add_raw_json("state", stream_state_json(info.state))
    for name, wanted, direct in (
        ("consumer_detail", options.consumers, False),
        ("direct_consumer_detail", options.consumers and options.direct_consumers, True),
    ):
        consumers = [stream.consumer_info(each) for each in stream.consumers if wanted and each.config.direct is direct]
        shown = [f"{{{consumer_info_fields(each, config=options.config)}}}" for each in consumers]
        members.add_raw_json_if_set(name, json_array(shown) if shown else "")
    if info.mirror is not None:
        members.add_raw_json("mirror", source_info_json(info.mirror))
    if info.sources:
        members.add_raw_json("sources", json_array([source_info_json(each) for each in info.sources]))
    if options.raft and stream.group_name:
        members.text("stream_raft_group", stream.group_name)
        members.add_raw_json_if_set(
            "consumer_raft_groups", _consumer_raft_groups_json(stream) if options.consumers else ""
        )
    return members.to_json()


def _consumer_raft_groups_json(stream: LocalStream) -> str:
    groups = [
        f'{{"name":{quote(each.name)},"raft_group":{quote(stream.consumer_raft_group_name(each))}}}'
        for each in stream.consumers
        if not each.config.direct
    ]
    return json_array(groups) if groups else ""
