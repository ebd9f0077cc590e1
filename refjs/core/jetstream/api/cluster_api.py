"""The API endpoints that change a stream's leader or peer set, which a standalone server rejects (CLU-CHG)."""

from typing import final

from refjs.core.api_json import answers
from refjs.core.api_json.cluster_requests import decode_peer_remove, decode_step_down, decode_stream_move
from refjs.core.consumer.config import replica_count
from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.metadata_log import MetadataLog
from refjs.core.jetstream.api.request import ApiRequest
from refjs.core.jetstream.api.stream_moves import StreamMoves, make_cancel_move_entry, make_move_entry
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.types.config import Placement
from refjs.core.types.plain import decode_stream_config


@final
class ClusterApi:
    """The handlers for one account's leader step-down, peer removal and stream move requests."""

    def __init__(self, engine: Engine, meta: MetadataLog, streams: AccountStreams) -> None:
        self._engine = engine
        self._meta = meta
        self._streams = streams
        self._cluster_view = engine.cluster_view
        self._moves = StreamMoves(engine, meta)

    # -- leadership -----------------------------------------------------------------------------------------------

    def step_down(self, request: ApiRequest) -> None:
        """Transfer the leadership of a stream and its consumers to another server (CLU-CHG-006)."""
        asked = decode_step_down(request.body, self._engine.profile)
        host = self._streams.hosts.get(request.tokens[0])
        if host is None:
            request.reply_with_error(table.STREAM_NOT_FOUND)
        elif len(request.tokens) > 1 and request.tokens[1] not in host.consumers:
            request.reply_with_error(table.CONSUMER_NOT_FOUND)
        elif _has_one_replica(host, *request.tokens[1:]):  # nats-server does not even read the body.
            _reply_success_or_error(request, None)
        elif isinstance(asked, ApiError):
            _reply_success_or_error(request, asked)
        else:
            _reply_success_or_error(request, self._cluster_view.hand_over(host.assignment.group, asked))

    # -- peer sets and moves --------------------------------------------------------------------------------------

    def remove_peer(self, request: ApiRequest) -> None:
        """Replace one server in a stream's peer set with another server (CLU-CHG-005)."""
        peer = decode_peer_remove(request.body, request.kind, self._engine.profile)
        known = self._streams.assignments.get(request.tokens[0])
        if isinstance(peer, ApiError):
            request.reply_with_error(peer)
        elif known is None:
            request.reply_with_error(table.STREAM_NOT_FOUND)
        elif self._cluster_view.find(peer) not in known.peers:
            request.reply_with_error(table.CLUSTER_PEER_NOT_MEMBER)
        else:
            self._propose_peer_replacement(request, known, self._cluster_view.find(peer))

    def _propose_peer_replacement(self, request: ApiRequest, known: AssignStream, gone: str) -> None:
        config = decode_stream_config(known.config)
        left = [peer for peer in known.peers if peer != gone]
        chosen = self._engine.logs.placement.choose_servers(config, left, without=(gone,))
        if isinstance(chosen, ApiError):
            request.reply_with_error(table.PEER_REMAP)
        else:
            entry = make_move_entry(known, known.config, chosen, self._engine.now)
            self._meta.propose(entry, lambda refused: _reply_success_or_error(request, refused))

    def remove_consumer_peer(self, request: ApiRequest) -> None:
        """Replace one server in a consumer's peer set with another server of its stream (CLU-CHG-010)."""
        peer = decode_peer_remove(request.body, request.kind, self._engine.profile)
        if isinstance(peer, ApiError):
            request.reply_with_error(peer)
            return
        host = request.require_stream()
        if host is None:
            return
        consumer = host.replica.consumers.get(request.tokens[1])
        if consumer is None:
            request.reply_with_error(table.CONSUMER_NOT_FOUND)
        else:
            size = replica_count(consumer.config, host.replica.stream.config)
            _reply_success_or_error(
                request, self._move_leader_to_exclude_peer(host.assignment, size, self._cluster_view.find(peer))
            )

    def _move_leader_to_exclude_peer(self, assignment: AssignStream, size: int, gone: str) -> ApiError | None:
        """Choose a stream leader under which a consumer with ``size`` replicas is not served by the server ``gone``.

        A consumer's peers are the stream leader and the servers whose names follow the leader's name.
        """
        group = self._cluster_view.describe(assignment)
        if group is None or gone not in group.limited_to_replica_count(size).servers():
            return table.CLUSTER_PEER_NOT_MEMBER
        if gone not in assignment.peers:  # The stream is leaving that server, and takes its consumers along.
            return None
        online = [group.leader, *[peer.name for peer in group.replicas if not peer.offline]]
        others = sorted([name for name in online if name != gone], key=lambda name: (name < gone, name))
        if len(others) < size or self._cluster_view.hand_over(assignment.group, Placement(preferred=others[0])):
            return table.PEER_REMAP
        return None

    def cancel_move(self, request: ApiRequest) -> None:
        """Cancel a stream move and return the stream to its original servers (CLU-CHG-004)."""
        known = self._streams.assignments.get(request.tokens[0])
        if known is None:
            request.reply_with_error(table.STREAM_NOT_FOUND)
        elif isinstance(entry := make_cancel_move_entry(known, self._engine.now), ApiError):
            request.reply_with_error(entry)
        else:
            # The stream leader replies to the client after the cancellation is applied.
            entry.reply, entry.kind = request.reply, request.kind
            self._meta.propose(entry)

    def move_stream(self, request: ApiRequest) -> None:
        """Handle an account's request to move one of its own streams to another server (CLU-CHG-009)."""
        if request.tokens[0] == self._streams.account.name:
            asked = decode_stream_move(request.body, self._engine.profile)
            self._moves.move_replica(self._streams, request.tokens[1], asked, request.answer)

    def cancel_move_for_account(self, request: ApiRequest) -> None:
        """Handle an account's request to cancel the move of one of its own streams."""
        if request.tokens[0] == self._streams.account.name:
            self._moves.cancel(self._streams, request.tokens[1], request.answer)


def _reply_success_or_error(request: ApiRequest, refused: ApiError | None) -> None:
    if refused is None:
        request.answer(answers.success(request.kind))
    else:
        request.reply_with_error(refused)


def _has_one_replica(host: StreamHost, consumer: str = "") -> bool:
    """Return whether the stream, or its consumer ``consumer``, has no other replica that could become the leader."""
    if len(host.assignment.replica_servers()) == 1:
        return True
    return bool(consumer) and replica_count(host.replica.consumers[consumer].config, host.replica.stream.config) == 1
