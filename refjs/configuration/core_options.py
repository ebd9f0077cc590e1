"""Converts a server's options to those of its core, for ``refjs serve`` and for the simulator alike."""

# ruff: noqa: PLC0415 - a standalone server starts sooner without the cluster's modules

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from refjs.configuration.options import JetStreamConfig, ServerOptions
from refjs.configuration.ports import ANY_HOST
from refjs.core.account.config import NO_LIMIT
from refjs.core.engine.options import BrokerOptions, FlowLimits
from refjs.core.engine.server_quota import REQUEST_QUEUE_LIMIT, JetStreamBounds
from refjs.core.types.units import ServerId
from refjs.support.release_names import build_api_profile

if TYPE_CHECKING:
    from refjs.core.cluster.options import ClusterOptions

_WINDOW: Final = 32
"""The maximum number of Raft append messages in flight to a follower.

32 append messages can carry everything that clients publish while a follower is waiting for an fsync. The limit of 32
append messages caps the unacknowledged data per follower at 8 MiB.
"""


def build_broker_options(options: ServerOptions, *, memory: int = NO_LIMIT, storage: int = NO_LIMIT) -> BrokerOptions:
    """Return the broker's options. ``memory`` and ``storage`` are the bytes that the machine has for JetStream.

    The caller adds what only a running process knows: its ID, its keys and the addresses that it has bound.
    """
    limits, js = options.limits, options.js
    profile = build_api_profile(options.release)
    most = js.default_max_consumers or profile.default_max_consumers
    return BrokerOptions(
        server_name=options.name,
        host=options.host or ANY_HOST,
        port=options.port,
        cluster_name="" if options.cluster is None else options.cluster.name,
        jetstream=options.jetstream,
        domain=js.domain,
        default_js_domains=options.default_js_domains,
        new_reply_subjects=options.new_reply_subjects,
        max_payload=limits.max_payload,
        max_control_line=limits.max_control_line,
        max_connections=limits.max_connections,
        max_closed_clients=max(limits.max_closed_clients, 0),
        max_subscriptions=limits.max_subscriptions,
        max_sub_tokens=limits.max_subject_tokens,
        ping_interval=limits.ping_interval,
        websocket_ping_interval=options.websocket.ping_interval if options.websocket is not None else 0,
        ping_max=limits.ping_max,
        sync_interval=js.sync_interval,
        sync_always=not js.defers_fsync,
        profile=replace(profile, strict_json=js.strict and profile.strict_json, default_max_consumers=most),
        bounds=_build_jetstream_bounds(js, memory, storage),
        flow=_build_flow_limits(options),
        headers=not options.no_header_support,
        security=options.security,
    )


def _build_flow_limits(options: ServerOptions) -> FlowLimits:
    cluster, leafnodes, deadline = options.cluster, options.leafnodes, options.limits.write_deadline
    return FlowLimits(
        max_pending=options.limits.max_pending,
        stalls_producers=not options.no_fast_producer_stall,
        write_deadline=deadline,
        route_write_deadline=(0 if cluster is None else cluster.write_deadline) or deadline,
        leaf_write_deadline=(0 if leafnodes is None else leafnodes.write_deadline) or deadline,
        imitates_release=options.imitates_release,
    )


def _build_jetstream_bounds(js: JetStreamConfig, memory: int, storage: int) -> JetStreamBounds:
    return JetStreamBounds(
        max_memory=max(js.max_memory, NO_LIMIT),
        max_storage=max(js.max_storage, NO_LIMIT),
        own_memory=memory,
        own_storage=storage,
        max_ack_pending=js.max_ack_pending,
        max_request_batch=js.max_request_batch,
        duplicate_window=js.duplicate_window,
        batches=js.batches,
        request_queue_limit=js.request_queue_limit or REQUEST_QUEUE_LIMIT,
        info_queue_limit=js.info_queue_limit,
    )


def build_cluster_options(options: ServerOptions, name: str) -> ClusterOptions:
    """Return the options of the cluster member ``name``, which learns of the other servers from its routes."""
    from refjs.core.cluster.options import ClusterOptions

    cluster = ClusterOptions(ServerId(name), [ServerId(name)], joins=True, window=_WINDOW, routes_time_out=True)
    apply_placement_options(cluster, options)
    return cluster


def apply_placement_options(cluster: ClusterOptions, options: ServerOptions) -> None:
    """Set the server's placement tags, and the rules by which it places streams as the meta leader."""
    from refjs.core.cluster.placement import Spread

    cluster.tags = list(options.tags)
    cluster.spread = Spread(options.js.unique_tag.lower(), options.js.max_ha_assets)
