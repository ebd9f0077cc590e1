"""The findings for a stream, its messages or a consumer that an earlier examination saw, and that a restart lost."""

from typing import Final

from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.units import Seq
from refjs.explain_rules import fixes
from refjs.explain_rules.facts import ConsumerFacts, StreamFacts
from refjs.explain_rules.phrases import backtick
from refjs.explain_rules.record import Decision

_NO_DELETION: Final = "Its servers have restarted since then, and no deletion was announced."
_DEFAULTS: Final = "The settings that the command does not name get their defaults."


def _advise_storage(config: StreamConfig) -> str:
    if config.storage is StorageKind.MEMORY:
        return "Use file storage, because a restart of all replicas empties a stream with memory storage."
    return "Check the servers' logs and their `store_dir`, and restore a backup."


def explain_lost_stream(account: str, config: StreamConfig, last_seq: Seq) -> Decision:
    """Return the finding that a stream which ended at ``last_seq`` no longer exists."""
    said = f"Stream {backtick(config.name)} and its consumers were lost in a restart."
    found = Decision("lost_in_restart", said, "STR-SEQ-004", _advise_storage(config), account=account)
    found.stream, found.command = config.name, fixes.recreate_stream_command(config)
    found.caution = found.command and f"The new stream is empty. {_DEFAULTS}"
    return found.mark_as_inferred(f"An earlier examination saw it at sequence {last_seq}. {_NO_DELETION}")


def explain_lost_messages(stream: StreamFacts, last_seq: Seq) -> Decision:
    """Return the finding that a stream has fallen back from ``last_seq``."""
    name = stream.config.name
    said = f"Stream {backtick(name)} lost messages in a restart, and uses their sequences again."
    seen = f"Its last sequence went back from {last_seq} to {stream.contents.last_seq}."
    change = _advise_storage(stream.config)
    return Decision("lost_in_restart", said, "STR-SEQ-004", change, account=stream.account, stream=name, evidence=seen)


def explain_lost_consumer(stream: StreamFacts, consumer: ConsumerFacts) -> Decision:
    """Return the finding that a durable consumer no longer exists."""
    said = f"Consumer {backtick(consumer.name)} was lost in a restart."
    found = Decision("consumer_lost", said, "CON-CFG-024", "Create the consumer again, without `mem_storage`.")
    found.account, found.stream, found.consumer = stream.account, stream.config.name, consumer.name
    found.command = fixes.recreate_consumer_command(stream, consumer)
    found.caution = (
        found.command and f"Messages that were acknowledged since the last examination come again. {_DEFAULTS}"
    )
    return found.mark_as_inferred(f"An earlier examination saw its ack floor at {consumer.ack_floor}. {_NO_DELETION}")
