"""Decides when the server deletes a consumer that no client uses.

A consumer with an ``inactive_threshold`` is deleted after it has been idle for that long, whether or not it is durable
(CON-INA-002). A valid pull request, an ack or an update restarts the idle time (CON-ACK-015). nats-server adds a random
delay of up to a second, which this model leaves out.
"""

from refjs.reference.config import DEFAULT_INACTIVE_THRESHOLD
from refjs.reference.pull import PullQueue


def find_deadline(queue: PullQueue) -> int:
    """Return the time when the consumer will have been idle for its threshold, or 0 if it has no threshold."""
    threshold = queue.consumer.config.inactive_threshold
    if threshold < 0 and not queue.consumer.config.durable:  # A stream's negative limit counts as unset (CON-CFG-022).
        threshold = DEFAULT_INACTIVE_THRESHOLD
    return queue.idle_since + threshold if threshold > 0 else 0


def note_waiting_client(queue: PullQueue, now: int) -> None:
    """Restart the idle time if a client is waiting. The server looks only when one of the consumer's timers is due."""
    if queue.has_client() and now in (find_deadline(queue), *queue.deadlines()):
        queue.idle_since = now


def check(queue: PullQueue, now: int) -> bool:
    """Return whether the consumer must be deleted now, because nobody has used it (CON-INA-001)."""
    consumer = queue.consumer
    # A client may still be working on a pulled message, so the consumer is not idle before the last ack wait ends. A
    # message that is due for redelivery gives the client one more ack wait to ask for it.
    if 0 < find_deadline(queue) <= now and not consumer.config.deliver_subject:
        redelivery = consumer.last_requeued + consumer.config.wait_after(1) if consumer.redelivery_queue else 0
        queue.idle_since = max(queue.idle_since, redelivery, *consumer.timers().values())
    return 0 < find_deadline(queue) <= now
