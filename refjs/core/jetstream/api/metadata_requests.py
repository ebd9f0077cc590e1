"""Cluster administration requests that only the system account may send (CLU-MET).

The system account can make the metadata leader step down, remove or evacuate a server, move a stream, and lower the
metadata quorum.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import final

from refjs.core.account.subscription import Subscription
from refjs.core.api_json import answers
from refjs.core.api_json.cluster_requests import (
    decode_meta_rescue,
    decode_server_evacuate,
    decode_server_remove,
    decode_step_down,
    decode_stream_move,
)
from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api import leader_info
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.metadata_log import MetadataLog
from refjs.core.jetstream.api.stream_moves import Post, StreamMoves
from refjs.core.jetstream.api_level import requires_higher_level
from refjs.core.jetstream.streams.leader_advisories import publish_meta_rescue, publish_server_removed
from refjs.core.types.log_line import Level
from refjs.core.types.message import Message

_Answer = Callable[[ApiError | None], None]
"""A callback that replies to a request with success (None) or with an error."""
_Asked = Callable[[bytes, _Answer], None]

type _Moved = Callable[[AccountStreams, str, bytes, Post], None]


@final
class MetadataRequests:
    """The handlers for cluster administration requests.

    Every server receives a cluster administration request, and the metadata leader replies (EVT-REQ-007).
    """

    def __init__(
        self, engine: Engine, meta: MetadataLog, streams: Mapping[str, AccountStreams], id_of: Callable[[str], str]
    ) -> None:
        """Subscribe to the requests. ``id_of`` returns the ID of a running server, or an empty string."""
        self._id_of = id_of
        self._engine = engine
        self._meta = meta
        self._cluster_view = engine.cluster_view
        self._streams = streams
        self._moves = StreamMoves(engine, meta)
        self._register_endpoint("$JS.API.META.LEADER.STEPDOWN", "meta_leader_stepdown_response", self._step_down)
        self._register_endpoint("$JS.API.SERVER.REMOVE", "meta_server_remove_response", self._remove_server)
        self._register_endpoint("$JS.API.SERVER.EVACUATE", "meta_server_evacuate_response", self._evacuate_server)
        self._subscribe_to_move_requests("MOVE", leader_info.MOVED, self._move_stream)
        self._subscribe_to_move_requests("CANCEL_MOVE", leader_info.MOVED_BACK, self._cancel_move)
        quorum_override = Subscription(b"$JS.API.META.RESCUE", sink=self._answer_meta_rescue_request)
        engine.accounts.system.subscribe(quorum_override)

    def _register_endpoint(self, subject: str, kind: str, asked: _Asked) -> None:
        system = self._engine.accounts.system

        def receive(message: Message) -> bool:
            def answer(refused: ApiError | None) -> None:
                text = answers.success(kind) if refused is None else answers.encode_error_response(kind, refused)
                if message.reply:
                    self._engine.router.post(system, message.reply, b"", 0, text)

            if self._meta.leads() and self._needs_higher_api_level(message):
                answer(table.REQUIRED_API_LEVEL)
            elif self._meta.leads():
                asked(message.payload(), answer)
            return True

        system.subscribe(Subscription(subject.encode(), sink=receive))

    def _needs_higher_api_level(self, message: Message) -> bool:
        return requires_higher_level(message.headers(), self._engine.profile)

    def _subscribe_to_move_requests(self, action: str, kind: str, act: _Moved) -> None:
        """Subscribe to requests that move a stream in any account or cancel such a move (CLU-CHG-009)."""
        system = self._engine.accounts.system

        def receive(message: Message) -> bool:
            if self._meta.leads() and message.reply:
                account, stream = message.subject.decode("utf-8", "replace").split(".")[-2:]
                streams = self._streams.get(account)

                def post(text: bytes) -> None:
                    self._engine.router.post(system, message.reply, b"", 0, text)

                if self._needs_higher_api_level(message):
                    post(answers.encode_error_response(kind, table.REQUIRED_API_LEVEL))
                elif streams is not None:
                    act(streams, stream, message.payload(), post)
                else:
                    unknown = account not in self._engine.accounts.by_name
                    post(answers.encode_error_response(kind, table.NO_ACCOUNT if unknown else table.STREAM_NOT_FOUND))
            return True

        system.subscribe(Subscription(f"$JS.API.ACCOUNT.STREAM.{action}.*.*".encode(), sink=receive))

    def _move_stream(self, streams: AccountStreams, stream: str, body: bytes, post: Post) -> None:
        self._moves.move_replica(streams, stream, decode_stream_move(body, self._engine.profile), post)

    def _cancel_move(self, streams: AccountStreams, stream: str, _body: bytes, post: Post) -> None:
        self._moves.cancel(streams, stream, post)

    def _answer_meta_rescue_request(self, message: Message) -> bool:
        """Handle a META.RESCUE request, to which every reachable server replies (CLU-MET-010)."""
        if message.reply:
            text = self._lower_quorum(message)
            self._engine.router.post(self._engine.accounts.system, message.reply, b"", 0, text)
        return True

    def _lower_quorum(self, message: Message) -> bytes:
        """Lower the metadata quorum if the cluster cannot otherwise make progress, and return the encoded response."""
        engine, name = self._engine, self._engine.options.server_name
        server_id = engine.options.server_id or name
        if self._needs_higher_api_level(message):
            return answers.encode_meta_rescue_error(table.REQUIRED_API_LEVEL, name, server_id)
        quorum = decode_meta_rescue(message.payload(), engine.profile)
        if isinstance(quorum, ApiError):
            return answers.encode_meta_rescue_error(quorum, name, server_id)
        before = self._cluster_view.quorum_override(quorum)
        if isinstance(before, ApiError):
            return answers.encode_meta_rescue_error(before, name, server_id)
        engine.log(Level.WARN, f"JetStream metadata: unsafe quorum rescue applied, {quorum} instead of {before}")
        publish_meta_rescue(engine, before, quorum)
        return answers.meta_rescue(name, server_id, before, quorum)

    def _step_down(self, body: bytes, answer: _Answer) -> None:
        asked = decode_step_down(body, self._engine.profile)
        answer(asked if isinstance(asked, ApiError) else self._cluster_view.hand_over_meta(asked))

    def _remove_server(self, body: bytes, answer: _Answer) -> None:
        """Remove a server from the cluster, and reply after the removal is committed (CLU-MET-007)."""
        server = decode_server_remove(body, self._engine.profile)
        member = "" if isinstance(server, ApiError) else self._cluster_view.find(server)
        if isinstance(server, ApiError):
            answer(server)
        elif refusal := self._cluster_view.dismiss(member, partial(self._confirm_and_announce_removal, member, answer)):
            answer(refusal)

    def _confirm_and_announce_removal(self, server: str, answer: _Answer) -> None:
        answer(None)
        server_id = self._id_of(server)
        if server_id:
            publish_server_removed(self._engine, server, server_id)

    def _evacuate_server(self, body: bytes, answer: _Answer) -> None:
        server = decode_server_evacuate(body, self._engine.profile)
        if isinstance(server, ApiError):
            answer(server)
            return
        member = self._cluster_view.find(server)
        for streams in self._streams.values() if member else ():
            self._moves.evacuate_server(streams, member)
        answer(None if member else table.CLUSTER_SERVER_NOT_MEMBER)
