"""The consumer endpoints of the JetStream API (CON-API)."""

from dataclasses import replace
from typing import Final, final

from refjs.core.api_json import answers
from refjs.core.api_json.consumer_requests import (
    Action,
    ConsumerCreateRequest,
    decode_consumer_create,
    decode_consumer_list_offset,
    decode_consumer_pause,
    set_name_from_subject,
)
from refjs.core.api_json.fields import is_empty_request
from refjs.core.consumer import config as rules
from refjs.core.consumer import sourcing
from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api import offline_consumers
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.consumer_control import build_reset_entry
from refjs.core.jetstream.api.paging import LIST_PAGE, NAMES_PAGE, page_of
from refjs.core.jetstream.api.request import ApiRequest
from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
from refjs.core.jetstream.streams import stream_identity
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import CreateConsumer, ForConsumer
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.types.config import ConsumerConfig, ConsumerLimits, Retention, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import ReleaseBehaviour

_EPHEMERAL_NAME: Final = 8
_UNLIMITED: Final = 1 << 30

_Names = list[str]
"""Inside ``ConsumerApi``, the name ``list`` refers to a method."""


@final
class ConsumerApi:
    """The handlers for one account's consumer requests."""

    def __init__(self, engine: Engine, streams: AccountStreams) -> None:
        self._engine = engine
        self._streams = streams

    # -- creating -------------------------------------------------------------------------------------------------

    def create(self, request: ApiRequest) -> None:
        """Create or update a consumer for a ``CONSUMER.CREATE.<stream>[.<name>[.<filter>]]`` request (CON-API-001)."""
        self._create_consumer(request, durable=False)

    def create_durable(self, request: ApiRequest) -> None:
        """Create or update a consumer for a ``CONSUMER.DURABLE.CREATE.<stream>.<durable>`` request."""
        self._create_consumer(request, durable=True)

    def _create_consumer(self, request: ApiRequest, *, durable: bool) -> None:
        asked = self._decode_and_check_create_request(request, durable=durable)
        if isinstance(asked, ApiError):
            request.reply_with_error(asked)
            return
        stream = self._find_led_stream_or_refuse(request)
        if stream is None:
            return
        if self._must_wait_for_commit(stream, asked.config):
            stream.pending_changes.defer_request(lambda: self._create_consumer(request, durable=durable))
            return
        refusal = self._adapt_sourcing_config(request, stream, asked.config)
        if refusal is not None:
            request.reply_with_error(refusal)
            return
        host = stream.consumers.get(asked.config.name or asked.config.durable_name)
        known = None if host is None else host.consumer.config
        config = self._fill_defaults_and_validate(asked, stream.replica.stream.config, known)
        if isinstance(config, ApiError):
            request.reply_with_error(config)
            return
        name = config.name or self._engine.rng.token(_EPHEMERAL_NAME).decode()
        refusal = self._finalize_and_check_config(stream, name, config, asked)
        if refusal is not None:
            request.reply_with_error(refusal)
        elif known is not None and asked.action is Action.CREATE:
            self._propose_create_or_update(
                request, stream, name, known
            )  # An identical create request changes nothing (CON-API-009).
        else:
            self._propose_create_or_update(request, stream, name, config)

    def find_config_error(self, request: ApiRequest, *, durable: bool) -> ApiError | None:
        """Validate a create request against the stream's configuration in the metadata. This needs no stream leader."""
        asked = self._decode_and_check_create_request(request, durable=durable)
        if isinstance(asked, ApiError):
            return asked
        # Only the stream leader can validate the consumer of a mirror or source, because it first changes the settings.
        if sourcing.is_sourcing_consumer(asked.config):
            return None
        config = self._fill_defaults_and_validate(asked, self._streams.configs[request.tokens[0]], None)
        return config if isinstance(config, ApiError) else None

    def _decode_and_check_create_request(
        self, request: ApiRequest, *, durable: bool
    ) -> ConsumerCreateRequest | ApiError:
        asked = decode_consumer_create(request.body, self._engine.profile)
        if isinstance(asked, ApiError):
            return asked
        error = set_name_from_subject(asked, request.tokens, durable=durable)
        return error or self._engine.cluster_view.check_replicas(asked.config.num_replicas) or asked

    def _fill_defaults_and_validate(
        self, asked: ConsumerCreateRequest, stream_config: StreamConfig, known: ConsumerConfig | None
    ) -> ConsumerConfig | ApiError:
        """Return the requested configuration with its defaults filled in, or the first error in it."""
        profile, quota = self._engine.profile, self._streams.quota
        if (refused := quota.check_consumer_tier(stream_config, asked.config)) is not None:
            return refused
        if profile.corrects_faults and sourcing.is_sourcing_consumer(asked.config):
            # The limits are meant for applications, and would keep a mirror or source from copying (STR-MIR-015).
            stream_config = replace(stream_config, consumer_limits=ConsumerLimits())
        config = rules.with_defaults(asked.config, stream_config, profile, pedantic=asked.pedantic, known=known)
        if isinstance(config, ApiError):
            return config
        ack_pending_max = quota.find_ack_pending_max(stream_config, config)
        is_given = asked.config.max_ack_pending or stream_config.consumer_limits.max_ack_pending
        if not is_given and 0 < ack_pending_max < config.max_ack_pending:
            config.max_ack_pending = ack_pending_max
        if quota.request_batch_max and not config.max_batch and not config.deliver_subject:
            config.max_batch = quota.request_batch_max
        return (
            rules.check(config, stream_config, profile, self._check_batch_and_ack_limits(config, stream_config))
            or config
        )

    def _must_wait_for_commit(self, stream: StreamHost, config: ConsumerConfig) -> bool:
        """Return whether a request to create a consumer must wait for uncommitted consumer changes (CLU-CON-004)."""
        if not stream.pending_changes.has_pending_change():
            return False
        if stream.replica.stream.config.retention is Retention.WORK_QUEUE:  # The filters must not overlap.
            return True
        limit = self._find_lowest_consumer_limit(stream, config)
        room = limit - len(stream.replica.consumers) if limit > 0 else _UNLIMITED
        return stream.pending_changes.must_defer_request(config.name or config.durable_name, room)

    def _adapt_sourcing_config(
        self, request: ApiRequest, stream: StreamHost, config: ConsumerConfig
    ) -> ApiError | None:
        """Adapt the configuration of a consumer that feeds a mirror or source to the stream being copied (CON-SRC).

        Return an error if the create request was meant for a deleted stream that had the same name as the current
        stream.
        """
        if not sourcing.is_sourcing_consumer(config):
            return None
        sourcing.adapt_to_retention(
            config, stream.replica.stream.config, self._engine.rng.token(_EPHEMERAL_NAME).decode()
        )
        config.opt_start_seq = stream_identity.find_first_uncopied_seq(
            request.block, stream.replica.stream.store, config.opt_start_seq
        )
        known = stream.replica.consumers.get(config.name)
        if known is not None:
            sourcing.copy_start_position(config, known.config)
        return stream_identity.check_identity_header(request.block, stream.assignment)

    def _finalize_and_check_config(
        self, stream: StreamHost, name: str, config: ConsumerConfig, asked: ConsumerCreateRequest
    ) -> ApiError | None:
        """Return an error if the consumer cannot be created or updated (CON-API-004, CON-API-009, CON-API-010)."""
        stream_config, profile = stream.replica.stream.config, self._engine.profile
        known = stream.replica.consumers.get(name)
        if known is not None:  # Only a CONSUMER.PAUSE request can change ``pause_until`` (CON-CFG-027).
            config.pause_until = known.config.pause_until
            said = replace(asked.config, pause_until=config.pause_until)
            config.metadata = rules.metadata_with_api_level(said, profile)
        others: list[list[str]] = []
        # Only a work queue stream restricts overlapping consumer filters.
        if stream_config.retention is Retention.WORK_QUEUE:
            consumers = stream.replica.consumers_overlapping_filters(
                [each.encode() for each in rules.filters_of(config)]
            )
            others = [
                rules.filters_of(other.config)
                for other in consumers
                if other is not known and not sourcing.is_sourcing_consumer(other.config)
            ]
        if known is None:
            if asked.action is Action.UPDATE:
                return table.CONSUMER_DOES_NOT_EXIST
            if not sourcing.is_sourcing_consumer(config) and self._is_at_consumer_limit(stream, config):
                return table.MAXIMUM_CONSUMERS_LIMIT
            return rules.check_new(config, stream_config, others)
        if asked.action is Action.CREATE and (
            not rules.is_same_config(known.config, config) or _omits_inactive_threshold(asked.config, profile)
        ):
            return table.CONSUMER_ALREADY_EXISTS
        if known.config == config:
            return None
        refused = rules.check_work_queue_overlap(
            config, stream_config, others, profile
        ) or rules.check_immutable_fields(known.config, config)
        return refused or self._check_deliver_subject_change(known.config, config)

    def _check_batch_and_ack_limits(self, config: ConsumerConfig, stream_config: StreamConfig) -> ApiError | None:
        """Return an error if ``max_batch`` or ``max_ack_pending`` exceeds a limit of the server or the account."""
        batch_max = self._streams.quota.request_batch_max
        if 0 < batch_max < config.max_batch:
            return table.CONSUMER_MAX_REQUEST_BATCH_EXCEEDED.filled(batch_max)
        limit = self._streams.quota.find_ack_pending_max(stream_config, config)
        return table.CONSUMER_MAX_PENDING_ACK_EXCESS.filled(limit) if 0 < limit < config.max_ack_pending else None

    def _check_deliver_subject_change(self, old: ConsumerConfig, new: ConsumerConfig) -> ApiError | None:
        """Reject a change of the deliver subject while the current deliver subject has a subscriber (CON-CFG-037)."""
        target = old.deliver_subject
        if target in ("", new.deliver_subject) or not self._streams.account.has_interest(target.encode()):
            return None
        return table.CONSUMER_NAME_EXIST

    def _is_at_consumer_limit(self, stream: StreamHost, config: ConsumerConfig) -> bool:
        """Return whether the stream, or the tier of a new consumer, has reached its consumer limit (CLU-ACC-004).

        The internal consumers that feed mirrors and sources do not count toward a limit (STR-RET-009).
        """
        consumers, stream_config = stream.replica.consumers, stream.replica.stream.config
        if not 0 < self._find_lowest_consumer_limit(stream, config) <= len(consumers):
            return False
        quota, default = self._streams.quota, self._engine.profile.default_max_consumers
        of_stream, of_tier = quota.find_consumer_limits(stream_config, config, default)
        counted = [each.config for each in consumers.values() if not sourcing.is_sourcing_consumer(each.config)]
        in_tier = sum([quota.is_same_tier(stream_config, config, each) for each in counted])
        return 0 < of_stream <= len(counted) or 0 < of_tier <= in_tier

    def _find_lowest_consumer_limit(self, stream: StreamHost, config: ConsumerConfig) -> int:
        """Return the lowest limit on the number of consumers that applies to a new consumer, or 0 if there is none."""
        default = self._engine.profile.default_max_consumers
        limits = self._streams.quota.find_consumer_limits(stream.replica.stream.config, config, default)
        return min([limit for limit in limits if limit > 0], default=0)

    def _propose_create_or_update(
        self, request: ApiRequest, stream: StreamHost, name: str, config: ConsumerConfig
    ) -> None:
        known = stream.replica.consumers.get(name)
        is_moved = known is not None and known.config.deliver_subject != config.deliver_subject

        def answer(_: GroupOutcome) -> None:
            block = (
                stream_identity.identity_header_block(stream.assignment)
                if sourcing.is_sourcing_consumer(config)
                else b""
            )
            info = stream.consumers[name].info()
            # The response to an update that changes the deliver subject always has ``push_bound`` set to false
            # (CON-PSH-002).
            info.push_bound = info.push_bound and not is_moved
            request.answer(answers.consumer(request.kind, info, self._engine.profile), block)
            stream.pending_changes.end(name)

        stream.pending_changes.record_proposed_change(name)
        # A start time among the messages of this turn is not in the future, although it is after the turn's time.
        latest = min(config.opt_start_time or 0, self._engine.now + self._engine.message_clock.lead)
        create = CreateConsumer(name, encode_config(config), max(stream.timestamp(), latest))
        if config.sourcing and known is not None:
            stream.propose(create)
            stream.propose(ForConsumer(name, build_reset_entry(stream, config, 0)), answer)  # CON-SRC-005
        else:
            stream.propose(create, answer)

    # -- listing --------------------------------------------------------------------------------------------------

    def names(self, request: ApiRequest) -> None:
        """Reply with one page of consumer names (CON-API-014)."""
        offset = decode_consumer_list_offset(request.body, self._engine.profile)
        if isinstance(offset, ApiError):
            request.reply_with_error(offset)
            return
        names = self._list_consumer_names_or_refuse(request)
        if names is not None:
            page, shown = page_of(names, offset, NAMES_PAGE)
            request.answer(answers.encode_consumer_names_response(page, shown))

    def _list_consumer_names_or_refuse(self, request: ApiRequest) -> _Names | None:
        """Return the sorted names of a stream's consumers, or reply with "stream not found" and return None."""
        stream = self._streams.hosts.get(request.tokens[0])
        if stream is not None and stream.leading:
            return _listed_consumer_names(stream)
        names = offline_consumers.known_consumer_names(self._engine, self._streams, request.tokens[0])
        if names is None:
            request.reply_with_error(table.STREAM_NOT_FOUND)
        return names

    def list(self, request: ApiRequest) -> None:
        """Reply with one page of consumer infos (CON-API-015)."""
        offset = decode_consumer_list_offset(request.body, self._engine.profile)
        if isinstance(offset, ApiError):
            request.reply_with_error(offset)
            return
        names, stream = self._list_consumer_names_or_refuse(request), self._streams.hosts.get(request.tokens[0])
        if names is None:
            return
        page, shown = page_of(names, offset, LIST_PAGE)
        if stream is not None and stream.leading:
            request.answer(
                answers.encode_consumer_list_response(page, [stream.consumers[name].info() for name in shown])
            )
        else:
            infos = offline_consumers.build_offline_infos(self._engine, self._streams, request.tokens[0], shown)
            request.answer(answers.encode_consumer_list_response(page, infos, shown))

    def handle_consumer_info(self, request: ApiRequest) -> None:
        """Reply with a consumer's configuration and state (CON-API-012)."""
        host = self._find_consumer_or_refuse(request)
        if host is not None:
            request.answer(answers.consumer(request.kind, host.info(), self._engine.profile))

    def delete(self, request: ApiRequest) -> None:
        """Delete a consumer (CON-API-013)."""
        host = self._find_consumer_or_refuse(request)
        if host is None:
            return

        def answer(_: GroupOutcome) -> None:
            request.answer(answers.success(request.kind))

        host.delete(answer)

    def pause(self, request: ApiRequest) -> None:
        """Pause a consumer until a given time, or resume a paused consumer (CON-PAU-001)."""
        until = decode_consumer_pause(request.body, self._engine.profile)
        if isinstance(until, ApiError):
            request.reply_with_error(until)
            return
        stream = self._find_led_stream_or_refuse(request)
        if stream is None:
            return
        if stream.pending_changes.has_pending_change(request.tokens[1]):
            stream.pending_changes.defer_request(lambda: self.pause(request))
            return
        host = stream.consumers.get(request.tokens[1])
        if host is None:
            request.reply_with_error(table.CONSUMER_NOT_FOUND)
            return
        name = host.name
        config = replace(host.consumer.config, pause_until=until)
        config.metadata = rules.metadata_with_api_level(config, self._engine.profile)

        def answer(_: GroupOutcome) -> None:
            request.answer(answers.consumer_pause(until, self._engine.now))
            stream.pending_changes.end(name)

        if config.pause_until == host.consumer.config.pause_until:
            request.answer(answers.consumer_pause(until, self._engine.now))
        else:
            stream.pending_changes.record_proposed_change(name)
            stream.propose(CreateConsumer(name, encode_config(config), stream.timestamp()), answer)

    # -- lookup ---------------------------------------------------------------------------------------------------

    def _find_led_stream_or_refuse(self, request: ApiRequest) -> StreamHost | None:
        """Return the request's stream, or refuse a request that was queued until this server lost the leadership."""
        name = request.tokens[0]
        stream = self._streams.hosts.get(name)
        if stream is not None and stream.leading:
            return stream
        request.reply_with_error(
            table.CLUSTER_NOT_AVAIL if name in self._streams.assignments else table.STREAM_NOT_FOUND
        )
        return None

    def _find_consumer_or_refuse(self, request: ApiRequest) -> ConsumerHost | None:
        if not is_empty_request(request.body):
            request.reply_with_error(table.NOT_EMPTY_REQUEST)
            return None
        stream = request.require_stream()
        if stream is None:
            return None
        host = stream.consumers.get(request.tokens[1])
        if host is None:
            request.reply_with_error(table.CONSUMER_NOT_FOUND)
        return host


def _listed_consumer_names(stream: StreamHost) -> list[str]:
    """Return the sorted consumer names for list responses, excluding direct consumers (CON-API-016)."""
    if stream.replica.tally.listed == len(stream.replica.consumers):
        return sorted(stream.consumers)
    return sorted(name for name, host in stream.consumers.items() if not host.consumer.config.direct)


def _omits_inactive_threshold(asked: ConsumerConfig, profile: ReleaseBehaviour) -> bool:
    """Return whether a request describes an ephemeral consumer without an inactive threshold.

    Releases that set the default threshold after they compare configurations never treat such a create request as
    identical to an existing consumer (CON-API-009).
    """
    return not profile.threshold_from_request and not asked.durable_name and asked.inactive_threshold <= 0
