"""Moving stream replicas between the servers of a cluster (CLU-CHG)."""

from collections.abc import Callable
from dataclasses import replace
from typing import final

from refjs.core.api_json import answers
from refjs.core.api_json.cluster_requests import MoveRequest
from refjs.core.engine.cluster_view import ClusterView
from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api import leader_info
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.metadata_log import MetadataLog
from refjs.core.replica.metadata_entries import AssignStream, ReassignStream
from refjs.core.types.config import Placement, StreamConfig
from refjs.core.types.plain import decode_stream_config, encode_config
from refjs.core.types.units import Nanos

type Post = Callable[[bytes], None]
"""A callback that sends an encoded response to the requesting client."""


def make_move_entry(known: AssignStream, config: bytes, peers: list[str], timestamp: Nanos) -> ReassignStream:
    """Build a metadata entry that reassigns a stream to the servers ``peers`` without replying to a client."""
    entry = ReassignStream(
        known.account, known.name, config, known.group, b"", update=True, peers=peers, timestamp=timestamp
    )
    entry.basis = known.revision
    return entry


def make_cancel_move_entry(known: AssignStream, timestamp: Nanos) -> ReassignStream | ApiError:
    """Build the metadata entry that cancels a move and returns the stream to its original servers (CLU-CHG-004)."""
    if known.move is None:
        return table.STREAM_RECONFIGURE_NOT_IN_PROGRESS
    before = decode_stream_config(known.move.config)
    config = replace(decode_stream_config(known.config), num_replicas=before.num_replicas, placement=before.placement)
    return make_move_entry(known, encode_config(config), known.move.origin[: before.num_replicas], timestamp)


def check_move_or_scale(assignment: AssignStream, wanted: StreamConfig, view: ClusterView) -> ApiError | None:
    """Return an error if a stream update both moves and scales the stream, or conflicts with a change in progress.

    A stream update that omits the ``placement`` field does not count as moving the stream.
    """
    known = decode_stream_config(assignment.config)
    moves = wanted.placement is not None and wanted.placement != known.placement
    scales = wanted.num_replicas != known.num_replicas
    if moves and scales:
        return table.STREAM_MOVE_AND_SCALE
    if assignment.move is None or not (moves or scales):
        return None
    if moves:
        return _check_can_start_move(assignment, view)
    before = decode_stream_config(assignment.move.config)
    is_moving = before.num_replicas == known.num_replicas and before.placement != known.placement
    return table.STREAM_MOVE_IN_PROGRESS if is_moving else None


def _check_can_start_move(assignment: AssignStream, view: ClusterView) -> ApiError | None:
    """Return an error if a change is in progress. A scale-up to a server that is down could block a move for ever."""
    if assignment.move is None:
        return None
    if (
        decode_stream_config(assignment.move.config).num_replicas
        == decode_stream_config(assignment.config).num_replicas
    ):
        return table.STREAM_MOVE_IN_PROGRESS
    is_stuck = any(assignment.is_moving_to(each) and not view.is_online(each) for each in assignment.peers)
    return None if is_stuck else table.STREAM_RECONFIGURE_IN_PROGRESS


def has_same_placement(one: StreamConfig, other: StreamConfig) -> bool:
    """Return whether two stream configurations have the same replica count and placement."""
    return (one.num_replicas, one.placement) == (other.num_replicas, other.placement)


@final
class StreamMoves:
    """Moves streams on behalf of an operator, who may belong to a different account than the streams."""

    def __init__(self, engine: Engine, meta: MetadataLog) -> None:
        self._engine = engine
        self._meta = meta
        self._cluster_view = engine.cluster_view

    def move_replica(self, streams: AccountStreams, name: str, asked: MoveRequest | ApiError, post: Post) -> None:
        """Move one replica of a stream to another server (CLU-CHG-009).

        If the move request does not name the server to move the replica from, any one of the stream's servers is
        chosen.
        """
        known = streams.assignments.get(name)
        found: ReassignStream | ApiError = table.STREAM_NOT_FOUND
        if isinstance(asked, ApiError):
            found = asked
        elif known is not None:
            found = self._plan_move(known, asked)
        self._propose_move(streams, name, found, leader_info.MOVED, post)

    def cancel(self, streams: AccountStreams, name: str, post: Post) -> None:
        """Cancel a stream move and return the stream to its original servers."""
        known = streams.assignments.get(name)
        found = table.STREAM_NOT_FOUND if known is None else make_cancel_move_entry(known, self._engine.now)
        self._propose_move(streams, name, found, leader_info.MOVED_BACK, post)

    def evacuate_server(self, streams: AccountStreams, server: str) -> None:
        """Move all of an account's stream replicas from ``server`` to other servers (CLU-CHG-007).

        If no replacement server is available, the stream continues with one replica fewer. The last replica of a stream
        is never removed.
        """
        for name in list(streams.assignments):
            self._move_replica_off(streams, name, server)

    def _move_replica_off(self, streams: AccountStreams, name: str, server: str) -> None:
        """Move a stream's replica off ``server``, retrying if the stream's assignment changes concurrently."""
        known = streams.assignments.get(name)
        if known is None or server not in known.peers:
            return
        left = [peer for peer in known.peers if peer != server]
        leaves = [] if known.move is None else [peer for peer in known.move.origin if peer not in known.peers]
        config = decode_stream_config(known.config)
        chosen = self._engine.logs.placement.choose_servers(config, left, without=(server, *leaves))
        # If no other server is suitable, reuse a server that the stream is moving away from.
        if isinstance(chosen, ApiError):
            chosen = self._engine.logs.placement.choose_servers(config, left, without=(server,))
        peers = left if isinstance(chosen, ApiError) else chosen

        def done(refused: ApiError | None) -> None:
            if refused is table.STREAM_RECONFIGURE_IN_PROGRESS and streams.assignments.get(name) is not known:
                self._move_replica_off(streams, name, server)

        if peers:
            self._meta.propose(make_move_entry(known, known.config, peers, self._engine.now), done)

    def _plan_move(self, known: AssignStream, asked: MoveRequest) -> ReassignStream | ApiError:
        config = decode_stream_config(known.config)
        gone = self._cluster_view.find(asked.server) if asked.server else self._pick_peer_to_replace(known)
        if not gone:
            return table.CLUSTER_SERVER_NOT_MEMBER
        if gone not in known.peers:
            return table.CLUSTER_PEER_NOT_MEMBER
        if refused := _check_can_start_move(known, self._cluster_view):
            return refused
        left = [peer for peer in known.peers if peer != gone]
        chosen = self._engine.logs.placement.choose_servers(
            _build_config_for_extra_peer(config, asked.tags), [], without=known.peers, beside=left
        )
        if isinstance(chosen, ApiError):
            return chosen
        return make_move_entry(known, known.config, left + chosen, self._engine.now)

    def _pick_peer_to_replace(self, known: AssignStream) -> str:
        """Return one of the stream's peers, preferring a server that is not the leader."""
        leader = self._cluster_view.leader_of(known)
        return next((peer for peer in known.peers if peer != leader), known.peers[0])

    def _propose_move(
        self, streams: AccountStreams, name: str, found: ReassignStream | ApiError, kind: str, post: Post
    ) -> None:
        """Propose a stream move, and then reply with the stream info from the stream leader."""

        def done(refused: ApiError | None) -> None:
            if refused is not None:
                post(answers.encode_error_response(kind, refused))
            else:
                leader_info.query_stream_leaders(self._engine, streams, kind, [name], on_leader_reply)

        def on_leader_reply(known: dict[str, bytes]) -> None:
            if name in known:
                post(known[name])

        if isinstance(found, ApiError):
            done(found)
        else:
            self._meta.propose(found, done)


def _build_config_for_extra_peer(config: StreamConfig, tags: list[str]) -> StreamConfig:
    """Return a stream configuration for selecting one additional server that has ``tags``.

    The additional server must have both the requested tags and the stream's placement tags. The servers that already
    host the stream do not need the requested tags.
    """
    placement = config.placement or Placement()
    return replace(config, num_replicas=1, placement=replace(placement, tags=[*(placement.tags or []), *tags]))
