"""A short, unoptimised Python model of the rules of JetStream.

This package models the streams and consumers of a standalone server. The model keeps messages in a list and recomputes
every count on demand. The model imports nothing else from refjs and reads no clock. The rest of refjs is an optimised
implementation of the same JetStream rules. Generated traces compare the model with that implementation, and with
nats-server.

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
2. ``config`` lists the stream and consumer settings and their defaults.
3. ``stream`` covers publishing, deduplication, limits, purging and deleting.
4. ``consumer`` covers start positions, delivery, acknowledgement, redelivery and replay.
5. ``retention`` decides when an acknowledgement removes a message from the stream.
6. ``pull`` decides which pull request receives each message.
7. ``jetstream`` connects the stream to its consumers and advances the simulated clock.
8. ``cluster`` is a separate model of the servers that keep each stream, and of requests while servers are down.

The other modules belong to docs/how-jetstream-works-further.md, and can be read in any order:

- ``push``, ``pubsub`` and ``inactivity`` cover push consumers, their subscribers, and the deletion of idle consumers.
- ``reading`` covers message get and direct get.
- ``markers``, ``counters``, ``schedules`` with ``cron``, ``atomic_batch`` and ``fast_batch`` each cover one feature.
- ``server`` holds several streams. ``copying``, ``transform`` and ``republish`` pass messages on.
- ``stream_validation`` and ``consumer_validation`` list the settings that the server rejects.

The model uses the same field names as the JetStream API. Durations and timestamps are integer nanoseconds, as they are
in the JetStream API. An operation that the server rejects returns an ``ApiError`` and changes nothing. IDs such as
STR-DUP-001 refer to the rule catalogue in docs/spec.

The package leaves out:

- the wire protocol, JSON, the paging of lists, metadata, pedantic mode and advisories;
- accounts and their limits, disks, backups and Raft;
- origins in another account or domain, named consumers of mirrors and sources, and direct gets that a mirror answers;
- streams that capture another stream's republished messages or deliveries;
- a change of the priority policy of an existing consumer;
- timer slack: a server checks ``max_age`` at most once every 250 ms, so it can remove a message up to 250 ms late;
- the nats-server defects that docs/spec marks as "Defect to avoid".
"""

from refjs.reference.cluster import Cluster
from refjs.reference.config import (
    MILLISECOND,
    MINUTE,
    SECOND,
    ConsumerConfig,
    ConsumerLimits,
    Republish,
    Source,
    StreamConfig,
)
from refjs.reference.consumer import ConsumerInfo, Delivery, SequencePair
from refjs.reference.errors import ApiError
from refjs.reference.fast_batch import FastStep
from refjs.reference.jetstream import JetStream
from refjs.reference.pull import PullRequest
from refjs.reference.reading import GetRequest
from refjs.reference.server import Server
from refjs.reference.stream import PubAck, Stream, StreamState
from refjs.reference.transform import Transform

__all__ = [
    "MILLISECOND",
    "MINUTE",
    "SECOND",
    "ApiError",
    "Cluster",
    "ConsumerConfig",
    "ConsumerInfo",
    "ConsumerLimits",
    "Delivery",
    "FastStep",
    "GetRequest",
    "JetStream",
    "PubAck",
    "PullRequest",
    "Republish",
    "SequencePair",
    "Server",
    "Source",
    "Stream",
    "StreamConfig",
    "StreamState",
    "Transform",
]
