"""The UNPIN and RESET endpoints, which change a consumer's state but not its configuration (CON-PRI-004, CON-RST)."""

from typing import final

from refjs.core.api_json import answers
from refjs.core.api_json.consumer_requests import decode_consumer_reset, decode_consumer_unpin
from refjs.core.consumer.config_rules import is_valid_group_name
from refjs.core.consumer.entries import Reset
from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.request import ApiRequest
from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
from refjs.core.jetstream.streams import stream_identity
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import ForConsumer
from refjs.core.replica.outcomes import GroupOutcome
from refjs.core.stream.search import first_seq_since_time
from refjs.core.types.config import ConsumerConfig, DeliverPolicy
from refjs.core.types.units import Seq


@final
class ConsumerControl:
    """The handlers for one account's CONSUMER.UNPIN and CONSUMER.RESET requests."""

    def __init__(self, engine: Engine, streams: AccountStreams) -> None:
        self._engine = engine
        self._streams = streams

    def unpin_client(self, request: ApiRequest) -> None:
        """Unpin a priority group's client, so that another client can be pinned (CON-PRI-004, CON-PRI-005)."""
        group = decode_consumer_unpin(request.body)
        if isinstance(group, ApiError):
            request.reply_with_error(group)
            return
        if not is_valid_group_name(group):
            request.reply_with_error(table.CONSUMER_INVALID_GROUP_NAME)
            return
        stream = request.require_stream()
        if stream is None:
            return
        host = stream.consumers.get(request.tokens[1])
        if host is None:
            request.reply_with_error(table.CONSUMER_NOT_FOUND)
        elif group not in host.consumer.config.priority_groups:
            request.reply_with_error(table.CONSUMER_INVALID_PRIORITY_GROUP)
        else:
            host.unpin_client(group)
            request.answer(answers.encode_consumer_unpin_response())

    def reset_delivery_position(self, request: ApiRequest) -> None:
        """Reset a consumer so that delivery restarts at a given sequence or after the ack floor (CON-RST-001)."""
        stream = self._streams.hosts.get(request.tokens[0])
        host = None if stream is None else stream.consumers.get(request.tokens[1])
        if stream is None or host is None:
            request.drop_without_reply()  # A reset of a missing consumer gets no reply, not even an error.
            return
        seq = decode_consumer_reset(request.body)
        refused = seq if isinstance(seq, ApiError) else _check_reset_allowed(stream, host, seq)
        if refused is not None or isinstance(seq, ApiError):
            request.reply_with_error(refused or table.CONSUMER_NOT_FOUND)
            return

        def answer(_: GroupOutcome) -> None:
            begin = host.consumer.delivered.stream_seq + 1
            block = (
                stream_identity.identity_header_block(stream.assignment)
                if stream_identity.has_identity_header(request.block)
                else b""
            )
            request.answer(answers.encode_consumer_reset_response(host.info(), begin, self._engine.profile), block)

        stream.propose(ForConsumer(host.name, build_reset_entry(stream, host.consumer.config, seq)), answer)


def build_reset_entry(stream: StreamHost, config: ConsumerConfig, seq: Seq) -> Reset:
    """Return the entry for a reset. A ``last_per_subject`` consumer skips the older values again."""
    has_history = stream.replica.stream.config.max_msgs_per_subject != 1
    skips = has_history and config.deliver_policy is DeliverPolicy.LAST_PER_SUBJECT
    return Reset(seq, stream.timestamp(), to_latest=skips)


def _check_reset_allowed(stream: StreamHost, host: ConsumerHost, seq: Seq) -> ApiError | None:
    """Return an error if the consumer's deliver policy does not allow a reset to ``seq`` (CON-RST-002).

    A sequence of 0 resets the consumer to its ack floor, which is always allowed.
    """
    config = host.consumer.config
    if not seq or config.deliver_policy is DeliverPolicy.ALL:
        return None
    if config.deliver_policy is DeliverPolicy.BY_START_SEQUENCE:
        return table.CONSUMER_INVALID_RESET.filled("below start seq") if seq < config.opt_start_seq else None
    if config.deliver_policy is DeliverPolicy.BY_START_TIME:
        early = seq < first_seq_since_time(stream.replica.stream.store, config.opt_start_time or 0)
        return table.CONSUMER_INVALID_RESET.filled("below start time") if early else None
    return table.CONSUMER_INVALID_RESET.filled("not allowed")
