# A third set of bugs, written by a model that had not seen the simulator's code. They measure `refjs sim explore`:
# python -m tools.mutants --against explore tools/mutants/planted_third.yaml

# Raft, membership, catch-up and metadata.

# A stream is scaled up while a partition separates its leader and the new servers from the other voters. Both sides
# acknowledge publishes, and two different messages get the same sequence.
- name: a learner counts toward the commit quorum
  story: A leader counts the acknowledgements of learners as well as voters when it advances the commit index.
  module: refjs.core.raft.leader
  function: advance_commit
  sound: state.progress.items() if peer in state.members.peers]
  faulty: state.progress.items()]
# An isolated leader appends several entries, and its successor acknowledges a publish and fails. The old leader wins
# the next election with its longer log, and the acknowledged message is lost.
- name: a longer log from an older term wins a vote
  story: A voter accepts a candidate whose log is longer than its own, although the log ends in an older term.
  module: refjs.core.raft.election
  function: _at_least_as_good
  sound: return (request.last_term, request.last_index) >= state.find_required_log_end()
  faulty: |-
    term, index = state.find_required_log_end()
        return request.last_term > term or request.last_index >= index
# A server needs a meta snapshot, and the network loses a chunk. The server never catches up while that leader stays in
# office. If another server then fails, stream creation stalls.
- name: a lost snapshot chunk is never sent again
  story: A leader restarts the timeout of a stalled snapshot transfer without resending the unacknowledged chunks.
  module: refjs.core.raft.leader
  function: _look_after_snapshot
  sound: snapshot_transfer.again()
  faulty: pass
# An isolated leader proposes a publish, and the next leader commits another publish at the same index. After the
# partition heals, the first client gets an ack with the sequence of the other client's message.
- name: a deposed leader acknowledges an overwritten publish
  story: A server keeps its pending publish acks when it loses leadership, and answers them from the new leader's entries.
  module: refjs.core.jetstream.streams.stream_host
  function: StreamHost._stop_serving_if_deposed
  sound: self._acks.forget()
  faulty: pass
# A stream is updated, and the servers then restart from a meta snapshot. The next update gets a success response, but
# the stream keeps its previous configuration.
- name: a meta snapshot resets stream revisions
  story: A meta snapshot stores each stream assignment with revision 1, so replicas ignore the next update as outdated.
  module: refjs.core.replica.metadata_entries
  function: write_assignments
  sound: each.succeeded_by(each.config, each.revision)
  faulty: each.succeeded_by(each.config, 1)

# Storage, checkpoints and recovery.

# A follower receives a second publish while the fsync of the first is in progress. The client gets both acks, and the
# servers then lose power. The second message is missing after the restart.
- name: an earlier fsync releases a later acknowledgement
  story: A follower acknowledges an entry after the oldest pending fsync instead of the fsync that covers the entry.
  module: refjs.core.raft.state
  function: State._ticket_of
  sound: 'if last_index >= index:'
  faulty: 'if last_index > self.durable:'
# A new leader overwrites the uncommitted entries of a former leader, and the former leader restarts later. That server
# finds its log damaged and cannot vote. If another server is down, the stream has no leader and publishes stall.
- name: a log conflict is truncated only in memory
  story: The write-ahead log forgets conflicting records without truncating the file, and appends new records after them.
  module: refjs.core.storage.write_ahead_log
  function: Wal.truncate_from
  sound: self._disk.truncate(self.name, size)
  faulty: pass
# The only message of a subject is deleted between two checkpoints, and no other row of its index page changes. After a
# restart, a read by sequence returns the deleted message.
- name: a removal does not mark its index page as changed
  story: A checkpoint keeps the old copy of an index page if the only change to the page was the removal of a row.
  module: refjs.core.stream.message_index
  function: MessageIndex.remove
  sound: page.changes += 1
  faulty: pass
# A standalone server stores an atomic batch and then writes a checkpoint. The acknowledged messages of the batch can no
# longer be read.
- name: a checkpoint loses the bodies of an atomic batch
  story: A standalone server indexes the messages of an atomic batch as if each one had its own log record.
  module: refjs.core.replica.segment_replay
  function: set_entry_location
  sound: publish.location = -location
  faulty: publish.location = location
# The newest message ID of one checkpoint expires, and a client uses that ID again before the next checkpoint. After a
# restart, the stream stores a retry of that publish a second time.
- name: a checkpoint keeps the expired use of a message ID
  story: The cached encoding of the duplicate window treats an expired ID as current if a later message has the same ID.
  module: refjs.core.stream.encoded_ids
  function: _Block.has_expired
  sound: self.last_id not in known or known[self.last_id][1] != self.last_seq
  faulty: self.last_id not in known

# Stream rules, batches and mirrors.

# A leader loses its quorum while the removal of an expired message is uncommitted, and later becomes leader again.
# Messages then stay readable after max_age has passed.
- name: a re-elected leader never expires messages
  story: A server that loses leadership keeps waiting for its uncommitted expiry entry in its next term as leader.
  module: refjs.core.jetstream.streams.expiry_timer
  function: ExpiryTimer.stop
  sound: self.is_proposed = False
  faulty: pass
# A route loses one delivery from an origin stream to a mirror on another server, and the next delivery arrives. The
# mirror never stores the lost message.
- name: a mirror or source accepts a skipped consumer sequence
  story: A mirror or source requests a new consumer after a repeated consumer sequence, but not after a skipped one.
  module: refjs.core.jetstream.streams.sources
  function: SourceReader._handle_delivery_or_status
  sound: delivered.consumer_seq != self._delivery + 1
  faulty: delivered.consumer_seq <= self._delivery
# A full discard-new stream rejects a publish with a message ID, and the client retries after a purge. The client gets a
# duplicate ack, but the stream never stores the message.
- name: a rejected publish enters the duplicate window
  story: A stream records a message ID before it checks whether it has room for the message.
  module: refjs.core.stream.stream
  function: Stream.publish
  sound: |-
    if not wanted:
                self._remember(conditions, self.store.last_seq + 1, entry.timestamp)
  faulty: |-
    self._remember(conditions, self.store.last_seq + 1, entry.timestamp)
            if not wanted:
# A route loses a message in the middle of an atomic batch, and the commit message arrives. The client gets a success
# ack, and the stream stores the batch without that message.
- name: an atomic batch commits with a missing message
  story: An atomic batch rejects a repeated batch sequence, but accepts a sequence that skips a message.
  module: refjs.core.jetstream.streams.atomic_batches
  function: AtomicBatches._check_sequence
  sound: sequence != taken + 1
  faulty: sequence <= taken
# Two consumers of an interest stream have received a message, and only one has acknowledged it. A client then deletes a
# third consumer. The message is removed, so the consumer that did not acknowledge it gets no redelivery.
- name: deleting a consumer removes a message that another awaits
  story: The sweep of an interest stream removes a delivered message once any remaining consumer has acknowledged it.
  module: refjs.core.replica.retention
  function: find_unneeded_messages
  sound: not any(consumer.awaits(message.seq) for consumer in consumers)
  faulty: not (consumers and all(consumer.awaits(message.seq) for consumer in consumers))

# Consumers.

# A client naks a message with a long delay while a later message is unacknowledged, and the consumer is then restored
# from a checkpoint. The later message is not redelivered after its ack wait, but only when the nak delay ends.
- name: restored ack deadlines expire in sequence order
  story: A consumer assumes that ack deadlines are added in ascending order, which a restored checkpoint does not ensure.
  module: refjs.core.consumer.pending
  function: PendingSet.add
  sound: (latest := self._pending[self._latest]).deadline <= pending.deadline
  faulty: (latest := self._pending[self._latest]) is not None
# A pull request reaches a replicated consumer that has delivered nothing, while an update of its filter is uncommitted.
# The consumer never delivers the stored messages that match the new filter.
- name: a skip that was planned under the old filter is applied
  story: A consumer moves past the messages that its old filter excluded, although the filter has changed since the search.
  module: refjs.core.consumer.consumer
  function: Consumer._skip
  sound: entry.revision == self.revision and not self.delivered.consumer_seq
  faulty: not self.delivered.consumer_seq
# A consumer has two filter subjects, and a client purges or rolls up one of them. The consumer skips its undelivered
# messages on the other subject.
- name: a purge of one subject skips a consumer's other subjects
  story: A filtered purge moves a consumer forward if the purge covers any of its filters instead of all of them.
  module: refjs.core.replica.replica
  function: Replica._notify_purged
  sound: elif all(is_subset(each, pattern) for each in filters)
  faulty: elif any(is_subset(each, pattern) for each in filters)
# A leader that has lost its followers confirms an ack and then fails. The new leader delivers the message again.
- name: an ack is confirmed before it commits
  story: A leader answers an ack with a reply subject when it proposes the entry instead of when it applies the entry.
  module: refjs.core.jetstream.consumers.consumer_host
  function: ConsumerHost._take_ack
  sound: self._propose(ack.entry, acks.confirmation(self.engine.router, self.account, b"" if ack.next else reply))
  faulty: |-
    self._propose(ack.entry)
                self._confirm(b"" if ack.next else reply)
# A client keeps a consumer with inactive_threshold alive with pull requests that find no message, and the leader
# changes. The new leader deletes the consumer immediately, and the client gets "consumer not found".
- name: a new leader deletes a consumer that is in use
  story: A leader measures a consumer's idle time from its last replicated delivery instead of from the start of service.
  module: refjs.core.jetstream.consumers.consumer_host
  function: ConsumerHost.start_serving
  sound: self._idle.since = self.engine.now
  faulty: self._idle.since = self.consumer.timestamp
