"""Adjustments to the consumers that a server creates in order to mirror or source a stream (CON-SRC).

A server that mirrors or sources a stream requests an ephemeral consumer that is hidden from consumer lists. With
interest or work queue retention, a message must not be removed before it has been copied. An origin stream with
interest or work queue retention creates a durable consumer with the ack policy ``flow_control`` instead of the
requested ephemeral consumer.
"""

from refjs.core.types.config import AckPolicy, ConsumerConfig, Retention, StreamConfig


def is_sourcing_consumer(config: ConsumerConfig) -> bool:
    """Return whether the consumer feeds a mirror or a source (CON-SRC-004).

    A consumer that feeds a mirror or a source is exempt from the restrictions on work queue consumers.
    """
    return config.direct or config.sourcing


def adapt_to_retention(config: ConsumerConfig, stream: StreamConfig, suffix: str) -> None:
    """Adjust the configuration of a sourcing consumer to the stream's retention policy (CON-SRC-001, CON-SRC-002).

    On a stream with limits retention, ``suffix`` is appended to the requested consumer name.
    """
    if not (config.direct and config.sourcing and config.name):
        return
    if stream.retention is Retention.LIMITS:
        config.name += f"-{suffix}"
        return
    config.durable_name = config.name
    config.direct = False
    config.ack_policy = AckPolicy.FLOW_CONTROL
    config.ack_wait = 0
    config.max_deliver = -1
    config.inactive_threshold = 0


def copy_start_position(config: ConsumerConfig, known: ConsumerConfig) -> None:
    """Copy the start position of an existing mirror or source consumer into ``config`` (CON-SRC-005).

    Keeping the start position lets a repeated create request resume the existing consumer.
    """
    if config.sourcing:
        config.deliver_policy = known.deliver_policy
        config.opt_start_seq = known.opt_start_seq
        config.opt_start_time = known.opt_start_time
