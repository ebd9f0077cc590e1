# A second set of bugs, written by a model that had not seen the simulator's code. They measure `refjs sim explore`:
# python -m tools.mutants --against explore tools/mutants/planted_second.yaml

# Raft, membership and catch-up.

# The leader acknowledges a publish and fails before the followers learn the commit index. A read that reaches the new
# leader before its first entry commits does not find the message.
- name: a new leader serves before it has applied earlier entries
  story: A new leader answers requests before it has applied the entries of earlier terms.
  module: refjs.core.raft.node
  function: Raft.leads
  sound: state.applied >= state.lead_began and not state.transfer_to
  faulty: not state.transfer_to
# An isolated meta leader proposes the removal of a server, and the next leader overwrites that entry. If the third
# server then fails, the two remaining servers elect no meta leader and stream creation stalls.
- name: a truncated membership change stays in effect
  story: A server keeps the membership from an uncommitted entry that the leader has overwritten.
  module: refjs.core.raft.state
  function: State.cut_from
  sound: self.members.truncate_from(index)
  faulty: pass
# A stream is scaled from one replica to three, and its first server compacts the log and restarts. That server elects
# itself as the only voter, and acknowledges publishes that the other replicas never store.
- name: a restart prefers the initial peers to the snapshot's
  story: A restarted founding member uses the group's initial membership instead of the membership in its snapshot.
  module: refjs.core.raft.state
  function: _recover_membership
  sound: if recovered.snapshot is None else recovered.snapshot.members
  faulty: if config.peers or recovered.snapshot is None else recovered.snapshot.members
# One follower lags, and the other loses its disk and receives only the first batch of entries before the leader fails.
# The two followers elect a leader that lacks acknowledged messages.
- name: a wiped server votes after its first batch of entries
  story: A server that lost its disk takes its own commit index as the catch-up target instead of the leader's.
  module: refjs.core.raft.follower
  function: _catch_up
  sound: (message.term, message.commit)
  faulty: (message.term, state.commit)
# A stream is deleted and created again while one of its servers is down, and that server catches up from a meta
# snapshot. The server keeps the old stream, so reads return deleted messages or the new stream lacks a replica.
- name: a meta snapshot keeps a stream that was recreated
  story: A server compares the streams in a meta snapshot with its own by name instead of by Raft group.
  module: refjs.core.jetstream.api.jetstream
  function: JetStream._restore
  sound: 'if known.group not in wanted:'
  faulty: 'if (known.account, known.name) not in [(each.account, each.name) for each in wanted.values()]:'

# Storage, snapshots and recovery.

# A subject loses its last message, the server restarts from a checkpoint, and clients publish on two new subjects.
# After the next checkpoint, the message on the second subject cannot be read.
- name: a restart frees the reserved subject ID
  story: Loading an index adds subject ID 0, which marks an empty row, to the list of free IDs.
  module: refjs.core.stream.paging
  function: _load_chains
  sound: if each is None and number]
  faulty: if each is None]
# A standalone server with sync_interval always confirms a consumer's ack and then loses power. The message is
# delivered again after the restart.
- name: a confirmed ack is not fsynced
  story: With sync_interval always, a standalone server skips the fsync for all consumer entries, not only for deliveries.
  module: refjs.core.replica.stream_log
  function: StreamLog.propose
  sound: self.has_promised or not isinstance(entry.entry, (Deliver, ConfirmSent))
  faulty: self.has_promised
# Pipelined publishes overflow a discard-new stream on a standalone server, and a later publish succeeds after a purge.
# After a restart, that message has a higher sequence than its publish ack reported.
- name: rejected publishes use up sequences in a replay
  story: A standalone server logs sequences for pipelined publishes if the first of them fits under max_msgs.
  module: refjs.core.stream.stream
  function: Stream.takes_all
  sound: config.max_msgs < len(self.store) + count
  faulty: config.max_msgs <= len(self.store)
# The newest messages of a stream are deleted while a follower is down, and the follower catches up from a snapshot.
# When that follower becomes leader, it gives a new message the sequence of a deleted one.
- name: a fetched snapshot ends at its last stored message
  story: A follower that fetches a snapshot takes the stream's last sequence from the newest message that still exists.
  module: refjs.core.replica.snapshot_parts
  function: SnapshotBuilder.finish
  sound: store.pass_over(last_seq + 1)
  faulty: store.pass_over(max(first_seq, store.last_seq + 1))
# One record in the middle of a standalone stream's log is damaged, and the server restarts. A read by sequence then
# returns the message that was acknowledged with the next sequence.
- name: messages after a damaged record are renumbered
  story: Recovery reports the messages in a damaged record as lost, but does not skip their sequences.
  module: refjs.core.replica.damaged_replay
  function: Replay.resume_at
  sound: replica.stream.lose(last_seq)
  faulty: replica.stream.count_lost(list(range(replica.stream.store.last_seq + 1, last_seq + 1)))

# Stream rules on replicas, and after a failover or a restart.

# The leader of a stream with max_age changes, and no client publishes afterwards. The stored messages stay readable
# after max_age has passed.
- name: a new leader does not start the expiry timer
  story: After a failover or restart, messages expire only when another publish or a removal sets the timer.
  module: refjs.core.jetstream.streams.stream_host
  function: StreamHost._take_over
  sound: self.expiry.start()
  faulty: self.expiry._is_running = True
# An atomic batch with message IDs commits, but a failover loses the ack and the client sends the batch again. The
# stream stores the batch twice.
- name: a retried atomic batch is stored twice
  story: An atomic batch checks its message IDs against each other, but not against the duplicate window.
  module: refjs.core.stream.batch_validation
  function: _BatchChecker._check_id
  sound: conditions.msg_id in self._ids or self._stream.window.find(conditions.msg_id, message.timestamp)
  faulty: conditions.msg_id in self._ids
# A delivery from the origin does not fit into a full discard-new stream, and a client then makes room. The source
# requests the messages after that delivery, the stream rejects them as out of order, and copying stalls.
- name: a source resumes after the last message that it received
  story: A source that requests a new consumer starts after its last received message instead of its last stored one.
  module: refjs.core.jetstream.streams.sources
  function: SourceReader._ask
  sound: last.seq - last.offset
  faulty: max(self._seq if last.seq else 0, last.seq - last.offset)
# A client purges a replicated stream with `keep`, and the leader then changes. The messages that the purge kept are
# missing on the new leader.
- name: followers ignore the keep count of a purge
  story: The log entry of a purge omits `keep`, so only the leader that proposed the purge retains the newest messages.
  module: refjs.core.stream.entries
  function: _write_removal
  sound: writer.u64(entry.keep)
  faulty: writer.u64(0)
# A message with a long TTL precedes one with a short TTL, and the leader has restored both from a checkpoint. The
# second message stays readable until the first one expires.
- name: a checkpoint orders TTLs by sequence
  story: A checkpoint lists the per-message expiry times in sequence order, and a restart uses that list as a heap.
  module: refjs.core.stream.expiry
  function: Expiry.write
  sound: when, seq = heappop(heap)
  faulty: 'when, seq = heap.pop(heap.index(min(heap, key=lambda each: each[1])))'

# Consumers.

# A consumer with ack policy all delivers messages 1 to 3 and redelivers message 1, and the client acks that redelivery.
# The server confirms the ack of message 3 but ignores it, so messages 2 and 3 are delivered again.
- name: an ack of a redelivery moves the ack floor too far
  story: With ack policy all, the ack floor moves to the consumer sequence of the redelivery instead of the first delivery.
  module: refjs.core.consumer.consumer
  function: Consumer.acknowledge_through
  sound: ack_floor.advance_after_ack_all(self.ack_floor, SequenceInfo(first, seq),
  faulty: ack_floor.advance_after_ack_all(self.ack_floor, SequenceInfo(consumer_seq, seq),
# A late ack or a delete commits just before the delivery of the same message to a pull request for one message. The
# request receives neither the next message nor a timeout status.
- name: a cancelled delivery uses up a pull request
  story: A pull request is charged for a message that was acknowledged or removed before its delivery committed.
  module: refjs.core.jetstream.consumers.consumer_host
  function: ConsumerHost._deliver
  sound: self.service.give_back(decision, index)
  faulty: pass
# A pull request reaches a replicated consumer while a reset to an earlier sequence is uncommitted. The consumer
# continues from its old position and skips the messages that the reset should deliver again.
- name: a delivery that was planned before a reset is applied
  story: A consumer reset does not invalidate the deliveries that the leader proposed from the old position.
  module: refjs.core.consumer.consumer
  function: Consumer._reset
  sound: self.revision += 1
  faulty: pass
# A consumer is at max_ack_pending, and its unacknowledged message is deleted or expires. A waiting client gets no
# further message until another event wakes the consumer.
- name: a removed pending message does not wake its consumer
  story: A consumer that max_ack_pending blocks does not resume when the stream removes an unacknowledged message.
  module: refjs.core.jetstream.streams.stream_reports
  function: publish_terminated
  sound: host.wake()
  faulty: pass
# A message is delivered twice, and the consumer is then restored from a checkpoint or snapshot. The next delivery has
# the delivery count 2 again, so the message can exceed max_deliver.
- name: a snapshot stores redeliveries as deliveries
  story: A consumer's snapshot holds each message's number of redeliveries, which is restored as its number of deliveries.
  module: refjs.core.consumer.snapshot
  function: write_consumer_in_steps
  sound: writer.u64(consumer.deliveries[seq])
  faulty: writer.u64(consumer.deliveries[seq] - 1)
