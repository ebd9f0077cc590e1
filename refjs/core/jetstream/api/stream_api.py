"""The stream endpoints of the JetStream API (STR)."""

from functools import partial
from typing import Final, final

from refjs.core.api_json import answers
from refjs.core.api_json.fields import is_empty_request
from refjs.core.api_json.stream_config_request import StreamConfigRequest, decode_stream_config
from refjs.core.api_json.stream_requests import (
    MessageGetRequest,
    StreamInfoRequest,
    decode_message_delete,
    decode_message_get,
    decode_purge,
    decode_stream_info,
    decode_stream_list,
    decode_stream_names,
)
from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.info_details import InfoDetails, SubjectCounts
from refjs.core.jetstream.api.leader_info import build_page_query, consumers_over_limits_query, query_stream_leaders
from refjs.core.jetstream.api.metadata_log import MetadataLog
from refjs.core.jetstream.api.paging import LIST_PAGE, NAMES_PAGE, page_of
from refjs.core.jetstream.api.request import ApiRequest
from refjs.core.jetstream.api.stream_moves import check_move_or_scale
from refjs.core.jetstream.disk_space import has_room_for_secure_delete
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.metadata_entries import AssignStream, MetaEntry, ReassignStream, RemoveStream
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream import config as rules
from refjs.core.stream.entries import DeleteMessage, Purge, Refused, Removed
from refjs.core.stream.incremental import MissingSeqs
from refjs.core.stream.origin_rules import check_filters
from refjs.core.stream.search import select_in_steps
from refjs.core.types.config import ConsumerLimits, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.records import StreamInfo, StreamState
from refjs.core.types.rule_set import RULES_6
from refjs.core.types.steps import Steps

SUBJECTS_PAGE: Final = 100_000


@final
class StreamApi:
    """The handlers for one account's stream requests."""

    def __init__(self, engine: Engine, meta: MetadataLog, streams: AccountStreams) -> None:
        self._engine = engine
        self._meta = meta
        self._streams = streams

    # -- creating, updating, deleting -----------------------------------------------------------------------------

    def create(self, request: ApiRequest) -> None:
        """Create a stream, or reply with the existing stream if it has an identical configuration (STR-CRT)."""
        asked = decode_stream_config(request.body, self._engine.profile)
        if isinstance(asked, ApiError):
            request.reply_with_error(asked)
            return
        config = self._validate_create_request(asked, request.tokens[0])
        if isinstance(config, ApiError):
            request.reply_with_error(config)
            return
        known = self._streams.assignments.get(config.name)
        if known is not None and self._engine.profile.versioned_assets:
            config = rules.with_required_level_of(self._streams.configs[config.name], config)
        refused = self._check_can_create_stream(config, known, names_storage=asked.names_storage)
        if refused is None:
            self._propose_assignment(request, config, known)
        else:
            request.reply_with_error(refused)

    def _check_can_create_stream(
        self, config: StreamConfig, known: AssignStream | None, *, names_storage: bool
    ) -> ApiError | None:
        """Return why a stream cannot be created. The order of the checks is that of STR-CRT-004."""
        quota, is_standalone = self._streams.quota, self._engine.cluster_view.is_standalone
        reserves_late = is_standalone and not names_storage
        limited = quota.precheck_new_stream(config, with_proposed=True, with_reservation=not reserves_late)
        limited = limited or quota.check_max_bytes(config)
        refused = (self._check_enough_peers(config) or limited) if is_standalone else quota.check_stream(config)
        if refused is not None:
            return refused
        if known is not None and known.config != encode_config(config):
            return table.STREAM_NAME_EXIST
        if reason := self._streams.offline.get(config.name):
            return table.STREAM_OFFLINE_REASON.filled(reason)
        if reserves_late and known is None and (refused := quota.check_reservation(config, with_proposed=True)):
            return refused
        overlap = table.STREAM_SUBJECT_OVERLAP if known is None and self._streams.overlaps(config) else None
        return (
            check_filters(config) or overlap or limited or (self._check_enough_peers(config) if known is None else None)
        )

    def update(self, request: ApiRequest, violators: bytes | None = None) -> None:
        """Update a stream's configuration after any earlier change to the stream has been applied (STR-UPD).

        ``violators`` lists the consumers that exceed the new consumer limits. Only the stream leader knows which
        consumers exceed the limits, so ``violators`` is None until the stream leader has been queried.
        """
        late = self._streams.updates.get(request.tokens[0])
        if late is not None:
            self._meta.postpone_stream_update(partial(self.update, request), late)
            return
        config = self._parse_update_request(request)
        if isinstance(config, ApiError):
            request.reply_with_error(config)
        elif reason := self._streams.offline.get(config.name):
            request.reply_with_error(table.STREAM_OFFLINE_REASON.filled(reason))
        elif refused := self._check_update_limits_and_moves(config):
            request.reply_with_error(refused)
        elif violators is None and config.consumer_limits != ConsumerLimits():
            self._query_consumers_over_limits(request, config)
        elif violators:
            request.reply_with_error(
                table.STREAM_UPDATE.filled(f"change to limits violates consumers: {violators.decode()}")
            )
        elif self._streams.overlaps(config):
            request.reply_with_error(table.STREAM_SUBJECT_OVERLAP)
        elif refused := self._engine.cluster_view.check_servers(self._streams.assignments[config.name], config):
            request.reply_with_error(refused)
        else:
            self._propose_assignment(request, config, self._streams.assignments[config.name])

    def _check_update_limits_and_moves(self, config: StreamConfig) -> ApiError | None:
        """Return the first error that nats-server gives if the limits or a change in progress rule out an update."""
        quota = self._streams.quota
        return (
            (quota.check_reservation(config) if quota.has_limits_for_replica_count(config) else None)
            or check_move_or_scale(self._streams.assignments[config.name], config, self._engine.cluster_view)
            or quota.check_tier_change(config)
        )

    def _query_consumers_over_limits(self, request: ApiRequest, config: StreamConfig) -> None:
        """Ask the stream leader which consumers exceed the new limits, and then resume the update (STR-CFG-028)."""

        def on_leader_reply(known: dict[str, bytes]) -> None:
            self.update(request, known.get(config.name, b""))

        query_stream_leaders(
            self._engine,
            self._streams,
            consumers_over_limits_query(config.consumer_limits),
            [config.name],
            on_leader_reply,
        )

    def _validate_create_request(self, asked: StreamConfigRequest, name: str) -> StreamConfig | ApiError:
        """Validate a STREAM.CREATE request for the stream ``name``, and fill in the defaults (STR-CRT-001)."""
        profile, quota = self._engine.profile, self._streams.quota
        refused = rules.check_name_matches_request(asked.config, name) or rules.check_allowed_on_create(asked.config)
        others = self._streams.configs
        config = refused or rules.with_defaults(asked.config, profile, pedantic=asked.pedantic, others=others)
        if isinstance(config, ApiError):
            if refused is None and self._engine.cluster_view.is_standalone:
                return quota.precheck_new_stream(asked.config, with_reservation=asked.names_storage) or config
            return config
        return quota.check_window(config, asked.config) or config

    def _parse_update_request(self, request: ApiRequest) -> StreamConfig | ApiError:
        """Decode and validate the configuration in a STREAM.UPDATE request (STR-UPD-001)."""
        profile, name = self._engine.profile, request.tokens[0]
        asked = decode_stream_config(request.body, profile)
        if isinstance(asked, ApiError):
            return asked
        config = rules.with_defaults(asked.config, profile, pedantic=asked.pedantic, others=self._streams.configs)
        if isinstance(config, ApiError):
            return config
        if config.name != name:
            return table.STREAM_MISMATCH
        quota = self._streams.quota
        if name not in self._streams.assignments:
            return quota.check_max_bytes(config) or table.STREAM_NOT_FOUND
        refused = quota.check_window(config, asked.config) or quota.check_stream(config)
        if refused is not None:
            return refused
        view = self._engine.cluster_view
        if view.is_standalone:
            refused = self._check_enough_peers(config)
        elif view.all_offline(self._streams.assignments[name]):  # No stream leader could respond to the update.
            refused = table.STREAM_OFFLINE
        return refused or check_filters(config) or rules.with_update(self._streams.configs[name], config, profile)

    def _check_enough_peers(self, config: StreamConfig) -> ApiError | None:
        """Return an error if there are too few suitable servers for the requested number of replicas."""
        chosen = self._engine.logs.placement.choose_servers(config, [])
        return chosen if isinstance(chosen, ApiError) else None

    def _propose_assignment(self, request: ApiRequest, config: StreamConfig, known: AssignStream | None) -> None:
        entry: MetaEntry
        account, name, reply, encoded = self._streams.account.name, config.name, request.reply, encode_config(config)
        if known is not None:
            update = request.kind == "stream_update_response"
            peers = self._engine.cluster_view.peers_after(known, config) if update else []
            entry = ReassignStream(
                account, name, encoded, known.group, reply, update=update, peers=peers, timestamp=self._engine.now
            )
            # In a cluster, another update of the stream may be committed first, so record the revision that this update
            # is based on.
            if update and not self._engine.cluster_view.is_standalone:
                entry.basis = known.revision
        else:
            chosen = self._engine.logs.placement.choose_servers(config, [])
            assert not isinstance(chosen, ApiError), (
                "the placement must have been validated before the stream is assigned"
            )
            entry = AssignStream(
                account,
                name,
                encoded,
                self._streams.new_group_name(name, self._engine.rng),
                chosen,
                reply,
                self._engine.now,
            )

        def done(refused: ApiError | None) -> None:
            if refused is None:
                self._streams.api_total += 1  # The stream leader sends the response.
            elif refused is table.STREAM_RECONFIGURE_IN_PROGRESS and self._streams.assignments.get(name) is not known:
                self.update(request)  # A concurrent update was applied first, so retry against the new configuration.
            elif refused is table.STREAM_NOT_FOUND and request.kind == "stream_create_response":
                self.create(request)  # The stream that had this name was deleted first.
            else:
                request.reply_with_error(refused)

        self._meta.propose(entry, done)

    def delete(self, request: ApiRequest) -> None:
        """Delete a stream with its messages and consumers (STR-DEL-001)."""
        name = request.tokens[0]
        if not is_empty_request(request.body):
            request.reply_with_error(table.NOT_EMPTY_REQUEST)
        elif name not in self._streams.assignments:
            request.reply_with_error(table.STREAM_NOT_FOUND)
        elif (
            self._streams.has_unusable_files(name) and self._engine.cluster_view.is_standalone
        ):  # Deleting a stream with unusable files would leave the files on disk.
            request.reply_with_error(table.STREAM_OFFLINE_REASON.filled(self._streams.offline[name]))
        else:

            def done(refused: ApiError | None) -> None:
                if refused is not None:
                    request.reply_with_error(refused)
                else:
                    request.answer(answers.success(request.kind))

            self._meta.propose(RemoveStream(self._streams.account.name, name), done)

    # -- listing --------------------------------------------------------------------------------------------------

    def names(self, request: ApiRequest) -> None:
        """Reply with one page of stream names (STR-INF-010)."""
        asked = decode_stream_names(request.body, self._engine.profile)
        if isinstance(asked, ApiError):
            request.reply_with_error(asked)
            return
        names = self._streams.names(asked.subject)
        page, shown = page_of(names, asked.offset, NAMES_PAGE)
        request.answer(answers.stream_names(page, shown, clustered=not self._engine.cluster_view.is_standalone))

    def list(self, request: ApiRequest) -> None:
        """Reply with one page of stream infos (STR-INF-011)."""
        asked = decode_stream_list(request.body, self._engine.profile)
        if isinstance(asked, ApiError):
            request.reply_with_error(asked)
            return
        page, names = page_of(self._streams.names(asked.subject), asked.offset, LIST_PAGE)

        def on_leader_reply(known: dict[str, bytes]) -> None:
            offline = {name: reason for name, reason in self._streams.offline.items() if name in names}
            missing = [name for name in names if name not in known or name in offline]
            absent = set(missing)
            items = [
                item
                for name in names
                if (item := self._encode_list_item_if_offline(name) if name in absent else known[name])
            ]
            request.answer(answers.encode_stream_list_response(items, page, missing, offline))

        query_stream_leaders(self._engine, self._streams, build_page_query(self._engine, names), names, on_leader_reply)

    def _encode_list_item_if_offline(self, name: str) -> bytes:
        """Return the list item of a stream whose servers are all down (CLU-RD-004), and otherwise empty bytes."""
        view, known = self._engine.cluster_view, self._streams.assignments.get(name)
        if view.is_standalone or known is None or not view.all_offline(known):
            return b""
        config, now = self._streams.configs[name], self._engine.now
        info = StreamInfo(config, known.timestamp, StreamState(), now, cluster=view.describe(known))
        return answers.stream_list_item_json(info, self._engine.profile)

    def handle_stream_info(self, request: ApiRequest) -> None:
        """Reply with a stream's configuration and state (STR-INF)."""
        asked = decode_stream_info(request.body, self._engine.profile)
        if isinstance(asked, ApiError):
            request.reply_with_error(asked)
            return
        host = request.require_stream()
        if host is not None:
            host.pause.read(self._answer_stream_info(request, host, asked))

    def _answer_stream_info(self, request: ApiRequest, host: StreamHost, asked: StreamInfoRequest) -> Steps[None]:
        order, client, options = self._streams.request_order, request.client, self._engine.options
        has_details = bool(asked.subjects_filter) or asked.deleted_details
        if has_details:
            order.hold_requests(client)
        info = host.info()
        page, subjects = yield from _select_subject_page(host, asked)
        if not self._engine.cluster_view.is_standalone:  # nats-server reports alternates only in a cluster.
            info.alternates = self._streams.stream_and_mirror_names(info.config.name)

        def reply_with_info(subjects: str, deleted: str) -> None:
            info.state.subjects, info.state.deleted = subjects, deleted
            request.answer(
                answers.stream_info(info, page, options.profile, leader=options.server_name, domain=options.domain)
            )
            order.process_queued_requests(client)

        if subjects is None and not asked.deleted_details:
            reply_with_info("", "")
            return
        missing = MissingSeqs(host.replica.stream.store) if asked.deleted_details else None
        shown = range(asked.offset, asked.offset + SUBJECTS_PAGE)
        InfoDetails(self._engine, subjects, shown, missing, reply_with_info).continue_encoding(self._engine.now)

    # -- messages -------------------------------------------------------------------------------------------------

    def purge(self, request: ApiRequest) -> None:
        """Purge messages from a stream (STR-PRG)."""
        asked = decode_purge(request.body, self._engine.profile)
        if isinstance(asked, ApiError):
            request.reply_with_error(asked)
            return
        host = request.require_stream()
        if host is None:
            return

        def answer(outcome: GroupOutcome) -> None:
            if isinstance(outcome, Refused):
                request.reply_with_error(outcome.error)
            elif isinstance(outcome, Removed):
                request.answer(answers.encode_stream_purge_response(outcome.count))

        host.propose(Purge(asked.filter.encode(), asked.seq, asked.keep, host.timestamp()), answer)

    def get_message(self, request: ApiRequest) -> None:
        """Reply with one stored message (STR-MGET)."""
        asked = decode_message_get(request.body, self._engine.profile)
        if isinstance(asked, ApiError):
            request.reply_with_error(asked)
            return
        host = request.require_stream()
        if host is not None:
            host.pause.read(self._answer_message_get(request, host, asked))

    def _answer_message_get(self, request: ApiRequest, host: StreamHost, asked: MessageGetRequest) -> Steps[None]:
        last_of, next_of = asked.last_by_subj.encode(), asked.next_by_subj.encode()
        try:
            message = yield from select_in_steps(
                host.replica.stream.store, asked.seq, last_of, next_of, asked.start_time
            )
            loss = None if message is None else message.find_loss()
        except UnreadableMessage as error:
            self._engine.hooks.await_message(error)
            request.reply_with_error(table.STREAM_STORE_FAILED.filled("the disk cannot read the message"))
            return
        found = 0 if message is None else message.seq
        if last_of and (outdated := host.replica.stream.lost_totals.check_latest(last_of, found)) is not None:
            request.reply_with_error(outdated)
        elif message is None:
            request.reply_with_error(table.NO_MESSAGE_FOUND)
        elif loss is not None:
            request.reply_with_error(table.STREAM_STORE_FAILED.filled(f"message {loss.seq} is lost"))
            host.remove_unreadable_message(loss)
        else:
            request.reply_without_stats_or_audit(
                answers.encode_stream_msg_get_response(message, no_headers=asked.no_hdr)
            )

    def delete_message(self, request: ApiRequest) -> None:
        """Delete one message from a stream (STR-MDEL)."""
        asked = decode_message_delete(request.body, self._engine.profile)
        if isinstance(asked, ApiError):
            request.reply_with_error(asked)
            return
        host = request.require_stream()
        if host is None:
            return
        if not asked.no_erase and not has_room_for_secure_delete(self._engine, host.replica.stream):
            request.reply_with_error(
                table.STREAM_MSG_DELETE_FAILED.filled("no space left to erase a compressed message")
            )
            return
        try:
            message = host.replica.stream.store.get(asked.seq)
            if message is not None and not asked.no_erase:
                message.find_loss()
        except UnreadableMessage as error:  # Applying the deletion would fail, and close the stream.
            self._engine.hooks.await_message(error)
            request.reply_with_error(table.STREAM_MSG_DELETE_FAILED.filled("the disk cannot read the message"))
            return

        def answer(outcome: GroupOutcome) -> None:
            config = host.replica.stream.config
            if not isinstance(outcome, Refused):
                host.log.call_when_erased(partial(request.answer, answers.success(request.kind)))
            elif config.sealed or config.deny_delete:
                request.reply_with_error(outcome.error)
            # If the message store fails to delete the message, the API statistics do not count an error (STR-API-016).
            else:
                request.answer(answers.encode_error_response(request.kind, outcome.error))

        host.propose(DeleteMessage(asked.seq, host.timestamp(), erases=not asked.no_erase, rules=RULES_6), answer)


def _select_subject_page(
    host: StreamHost, asked: StreamInfoRequest
) -> Steps[tuple[answers.Page, SubjectCounts | None]]:
    """Return the paging fields of a STREAM.INFO response and the subjects that match the request's filter.

    The subjects are None if the requested page is empty (STR-INF-004).
    """
    found = SubjectCounts()
    if asked.subjects_filter:
        yield from found.collect(host.replica.stream.store, asked.subjects_filter.encode())
    if not found.subjects:
        return answers.NO_PAGE, None
    page = answers.Page(len(found.subjects), asked.offset, SUBJECTS_PAGE)
    return page, found if asked.offset < page.total else None
