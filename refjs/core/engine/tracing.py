"""The beginning and the end of a message trace on one server, and traced messages on routes (PRO-TRC-001, 002).

A server applies stream imports before it routes a message, so a peer can be owed one delivery for each importing
account. A trace shows a single hop to that peer, and the peer's trace shows the imports.
``end_trace_and_route_message`` therefore combines the deliveries for each peer into one routed message, and
``deliver_routed_traced_message`` takes them apart.
"""

from functools import partial

from refjs.core.account.account import Account
from refjs.core.engine import message_trace
from refjs.core.engine.engine import Engine
from refjs.core.engine.message_trace import ALWAYS, HOP, ROUTE, MessageTrace, Party
from refjs.core.engine.router import RouteTo, TracedHop
from refjs.core.subject.grammar import is_publishable
from refjs.core.types.message import Message
from refjs.core.types.units import Subject
from refjs.core.wire import headers


def find_trace_destination(engine: Engine, account: Account, block: bytes, *, continues: bool = False) -> Subject:
    """Return the subject for the trace of a message with the headers ``block``, or empty bytes if it is not traced.

    If the message came from another server (``continues``) that has traced it, sampling does not apply again.
    """
    config = account.config
    is_sampled = config.trace_sampling >= ALWAYS or (continues and headers.has_header(block, HOP))
    is_sampled = is_sampled or engine.rng.below(ALWAYS) < config.trace_sampling
    return message_trace.destination_from_headers(block, config.trace_dest if is_sampled else "")


def begin_message_trace(engine: Engine, account: Account, target: Subject, block: bytes, size: int) -> MessageTrace:
    """Start tracing the next message, and publish its trace on ``target`` in ``account`` when the trace ends."""
    router = engine.router
    router.propose_deferred()  # Earlier messages must not appear in this message's trace.
    router.trace = trace = MessageTrace(target, block, size, engine.now, partial(_publish_trace, engine, account))
    return trace


def end_trace_and_route_message(engine: Engine) -> None:
    """End the current trace, and send the traced message to the cluster servers that need it."""
    router = engine.router
    trace, router.trace = router.trace, None
    if trace is None:
        return
    hops, router.traced_hops = router.traced_hops, {}
    for routed in hops.values():
        _route_traced_to_peer(engine, trace, routed)
    trace.finish()


def deliver_routed_traced_message(engine: Engine, account: Account, routed: RouteTo, hop: TracedHop) -> None:
    """Deliver and trace a traced message from another cluster server."""
    message, router = routed.message, engine.router
    block = message.headers()
    trace = begin_message_trace(
        engine, account, find_trace_destination(engine, account, block, continues=True), block, len(message.body)
    )
    trace.record_server_ingress(
        Party(ROUTE, engine.hooks.route_id(hop.sender), hop.sender), account.name, message.target
    )
    for part in hop.parts:
        receiver = engine.accounts.get(part.account)
        if receiver is account and part.message.target == message.target:
            router.receive_routed(account, part)
        elif receiver is not None:
            trace.begin_stream_import(account, message.target, receiver.name, part.message.target)
            router.receive_routed(receiver, part)
            trace.end_stream_import()
    end_trace_and_route_message(engine)


def _route_traced_to_peer(engine: Engine, trace: MessageTrace, routed: RouteTo) -> None:
    """Record the hop to a peer and queue the message."""
    hop, router = routed.traced, engine.router
    assert hop is not None, "the router collects only traced messages"
    receiver = Party(ROUTE, engine.hooks.route_id(routed.peer), routed.peer)
    number = trace.record_server_egress(receiver)
    hop.sender = engine.options.server_name
    for each in [routed, *hop.parts]:
        each.message = message_trace.with_hop_header(each.message, number)
    router.routed.append(routed)


def _publish_trace(engine: Engine, account: Account, trace: MessageTrace) -> None:
    if is_publishable(trace.target):
        engine.router.queue_server_message(
            account, Message(trace.target, b"", 0, trace.message(engine.hooks.describe()))
        )
