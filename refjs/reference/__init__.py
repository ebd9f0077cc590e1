"""A short, unoptimised Python model of the rules of JetStream.

This package models one stream and its pull consumers on a standalone server. The model keeps messages in a list and
recomputes every count on demand. The model imports nothing else from refjs, reads no clock and does no I/O. The rest of
refjs is an optimised implementation of the same JetStream rules, and property tests compare that implementation with
this model.

>>> js = JetStream(StreamConfig(retention="workqueue"))
>>> js.publish("orders.new", b"book")
PubAck(seq=1, duplicate=False)
>>> js.add_consumer("worker", ConsumerConfig(ack_policy="explicit"))
>>> [delivery] = js.pull("worker").messages
>>> js.ack(delivery)
>>> js.stored()
[]

Read the modules in this order, next to docs/how-jetstream-works.md:

1. ``subjects``, ``errors`` and ``message`` define subject matching, API errors and the message type.
2. ``config`` lists the stream and consumer settings, their defaults, and the combinations that the server rejects.
3. ``stream`` covers publishing, deduplication, limits, purging and deleting.
4. ``consumer`` covers start positions, delivery, acknowledgement, redelivery and replay.
5. ``retention`` decides when an acknowledgement removes a message from the stream.
6. ``pull`` decides which pull request receives each message.
7. ``jetstream`` connects the stream to its consumers and advances the simulated clock.
8. ``cluster`` is a separate model of the servers that keep each stream, and of requests while servers are down.

The model uses the same field names as the JetStream API. Durations and timestamps are integer nanoseconds, as they are
in the JetStream API. An operation that the server rejects returns an ``ApiError`` and changes nothing. IDs such as
STR-DUP-001 refer to the rule catalogue in docs/spec.

The package leaves out:

- the wire protocol, accounts, account limits, advisories, persistence, restarts and Raft;
- a stream's ``subjects`` (this stream captures every publish), mirrors, sources, subject transforms, republishing,
  atomic batches, counters, schedules, delete markers and direct get;
- push consumers, flow control, heartbeats, ``inactive_threshold``, ``max_expires``, and ``max_bytes`` in pull requests;
- timer slack: a server checks ``max_age`` at most once every 250 ms, so it can remove a message up to 250 ms late;
- the validation of names, of subject syntax and of negative values;
- the nats-server defects that docs/spec marks as "Defect to avoid".
"""

from refjs.reference.cluster import Cluster
from refjs.reference.config import MILLISECOND, MINUTE, SECOND, ConsumerConfig, StreamConfig
from refjs.reference.consumer import ConsumerInfo, Delivery, SequencePair
from refjs.reference.errors import ApiError
from refjs.reference.jetstream import JetStream
from refjs.reference.pull import PullRequest
from refjs.reference.stream import PubAck, Stream, StreamState

__all__ = [
    "MILLISECOND",
    "MINUTE",
    "SECOND",
    "ApiError",
    "Cluster",
    "ConsumerConfig",
    "ConsumerInfo",
    "Delivery",
    "JetStream",
    "PubAck",
    "PullRequest",
    "SequencePair",
    "Stream",
    "StreamConfig",
    "StreamState",
]
