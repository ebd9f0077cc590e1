# Hand-written mutants that the simulator's checkers must kill.  docs/internals/testing.md describes the format.

- name: vote sent before it is durable
  story: A voter that loses power votes again in the same term.
  switch: vote_before_sync
  killed_by: [R6, R13]
  scenario: raft_group
  trigger: dark_elections
  contested: true

- name: a candidate requests votes before fsync
  story: A power failure erases the candidate's own vote, and it votes for another server.
  module: refjs.core.raft.state
  function: State.send
  insert: |
    from refjs.core.raft.messages import RequestVote
    if isinstance(message, RequestVote):
        return self.outbox.send(message, 0)
  killed_by: [R13]
  scenario: raft_group

- name: a fence ends before the log is durable
  story: A server that lost its disk votes again as soon as it has received the missing entries.
  module: refjs.core.raft.follower
  function: regain_vote
  sound: (state.memory_log.term_at(stored), stored)
  faulty: state.memory_log.end
  killed_by: [R13]
  scenario: raft_group

- name: entries acknowledged before they are durable
  story: 'nats-server does this unless `sync_interval: always` is set (nats-server #7564, #7567).'
  switch: ack_before_sync
  killed_by: [R8, R13]
  scenario: raft_group

- name: two votes in a term
  story: A server grants its vote to every candidate that asks.
  switch: double_vote
  killed_by: [R1, R6]
  scenario: raft_group
  contested: true

- name: votes without comparing logs
  story: A server that lacks entries can become leader.
  switch: blind_vote
  killed_by: [P1, P2, P3, R3, R4, R5, R7, R8, R10, R11]
  scenario: raft_group

- name: a damaged log votes
  story: 'A server reads its log up to the damage and continues to vote, as nats-server #7549 suggests.'
  switch: vote_with_hole
  killed_by: [P1, P2, P3, R4, R5, R7]
  scenario: raft_group
  trigger: damaged_disk

- name: vote forgotten on stepping down
  story: 'A rejected candidate can vote again in the same term (based on nats-server #7698).'
  module: refjs.core.raft.election
  function: on_vote_reply
  insert: |
    if not reply.granted and reply.term == state.term and state.role is Role.CANDIDATE:
        state.follow(state.term, NOBODY)
        return state.set_hard_state(HardState(state.term, NOBODY, state.hard_state.fence))
  killed_by: [R6]
  scenario: raft_group
  contested: true

- name: term moves back on an old append
  story: 'A server follows the leader of an older term (based on nats-server #5684).'
  module: refjs.core.raft.follower
  function: _accept_leader
  insert: |
    from refjs.core.raft.durable_state import NOBODY
    if message.term < state.term:
        state.hard_state = HardState(message.term, NOBODY, state.hard_state.fence)
  killed_by: [core]
  scenario: raft_group

- name: votes of other terms count
  story: The term of a granted vote is not checked.
  module: refjs.core.raft.election
  function: on_vote_reply
  insert: |
    from dataclasses import replace
    if reply.granted and not reply.pre:
        reply = replace(reply, term=state.term)
  killed_by: [R1]
  scenario: raft_group
  trigger: late_votes
  contested: true
  clients:
  - {do: publish, at_ms: 0, client: p1, count: 1000, every_ms: 4000, ids: none}

- name: pre-votes elect
  story: A pre-vote is counted as a vote.
  module: refjs.core.raft.election
  function: on_vote_reply
  insert: |
    from dataclasses import replace
    if reply.pre and reply.granted and state.role is Role.CANDIDATE:
        reply = replace(reply, pre=False, term=state.term)
  killed_by: [R1]
  scenario: raft_group
  contested: true
  prevotes: true

- name: logs compared by length only
  story: A voter ignores the term of the candidate's last entry.
  module: refjs.core.raft.election
  function: _at_least_as_good
  insert: return request.last_index >= state.memory_log.last_index
  killed_by: [core]
  scenario: raft_group
  trigger: returning_leaders
  contested: true
  clients:
  - {do: publish, at_ms: 0, client: p1, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p2, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p3, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p4, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p5, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p6, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p7, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p8, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p9, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p10, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p11, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p12, count: 1000, every_ms: 3000, ids: none}

- name: half is a quorum
  story: The majority is one server too small.
  module: refjs.core.raft.quorum
  function: Membership.majority
  sound: len(self.peers) // 2 + 1
  faulty: max(1, len(self.peers) // 2)
  killed_by: [R8]
  scenario: raft_group

- name: appends to any log
  story: A follower does not compare the term of the preceding entry.
  module: refjs.core.raft.follower
  function: on_append
  sound: memory_log.term_at(message.prev_index) != message.prev_term
  faulty: memory_log.term_at(message.prev_index) < 0
  killed_by: [R3, R4, R5, R8, R10, R11]
  scenario: raft_group
  trigger: returning_leaders
  contested: true
  clients:
  - {do: publish, at_ms: 0, client: p1, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p2, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p3, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p4, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p5, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p6, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p7, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p8, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p9, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p10, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p11, count: 1000, every_ms: 3000, ids: none}
  - {do: publish, at_ms: 0, client: p12, count: 1000, every_ms: 3000, ids: none}

- name: followers commit all they have
  story: The commit index is not limited to the entries that match the leader's.
  module: refjs.core.raft.follower
  function: _advance_commit
  insert: index = state.memory_log.last_index if index else 0
  killed_by: [core]
  scenario: raft_group
  trigger: minorities
  servers: 5
  contested: true

- name: each append truncates the log
  story: A delayed message removes newer entries.
  module: refjs.core.raft.follower
  function: _take_entries
  append: |
    following = message.prev_index + len(message.entries) + 1
    if message.entries and state.commit < following <= state.memory_log.last_index:
        state.cut_from(following)
  killed_by: [R8, R13]
  scenario: raft_group

- name: sent counts as stored
  story: The leader counts an entry as replicated before the follower replies.
  module: refjs.core.raft.progress
  function: Progress.sent
  append: self.match = max(self.match, last_index)
  killed_by: [R8]
  scenario: raft_group

- name: append accepted before fsync
  story: Only the reply to an append skips the wait for fsync.
  module: refjs.core.raft.outbox
  function: Outbox.send
  insert: |
    from refjs.core.raft.messages import AppendAccepted
    if isinstance(message, AppendAccepted):
        after = 0
  killed_by: [R8, R13]
  scenario: raft_group

- name: learners count
  story: Non-voting members count towards the commit quorum.
  module: refjs.core.raft.leader
  function: advance_commit
  sound: in state.progress.items() if peer in state.members.peers]
  faulty: in state.progress.items()]
  killed_by: [R8]
  scenario: raft_group
  trigger: half_joined
  servers: 5
  contested: true

- name: members change at once
  story: Several servers join or leave in one step.
  switch: hasty_changes
  killed_by: [R9]
  scenario: raft_group
  trigger: smaller_groups
  servers: 5

- name: a leader withdraws entries
  story: Each heartbeat removes the leader's uncommitted entries.
  module: refjs.core.raft.leader
  function: send_heartbeats
  insert: |
    if state.memory_log.last_index > state.commit >= state.lead_began:
        state.cut_from(state.commit + 1)
  killed_by: [P2, P3, R2, R3, R4, R5, R8, R10, R11]
  scenario: raft_group

- name: a candidate tries once
  story: A candidate never campaigns again if its requests are lost.
  module: refjs.core.raft.election
  function: campaign
  append: |
    from refjs.core.types.units import HOUR
    if state.role is not Role.LEADER:
        state.election_at = state.now + HOUR
  killed_by: [L1, L2, L3]
  scenario: raft_group
  trigger: islands

- name: an empty follower does not reply
  story: A server that lost its disk does not report which entries it lacks.
  module: refjs.core.raft.follower
  function: on_append
  insert: |
    if message.prev_index and not state.memory_log.last_index:
        return
  killed_by: [M1, L2, L5]
  scenario: damaged_disk

- name: applied moves back after a snapshot
  story: 'The applied index is one too low (based on nats-server #8321).'
  module: refjs.core.raft.state
  function: State.restore
  append: self.commit = self.applied = snapshot.index - 1
  killed_by: [core]
  scenario: raft_group

- name: an old snapshot replaces a newer log
  story: 'A delayed snapshot undoes later entries (based on nats-server #5700).'
  module: refjs.core.raft.follower
  function: on_snapshot
  insert: |
    if message.term == state.term and state.role is not Role.LEADER and message.snapshot.index < state.commit:
        state.commit = 0
  killed_by: [core]
  scenario: raft_group
  trigger: late_snapshots
  contested: true
  clients:
  - {do: publish, at_ms: 0, client: p1, count: 4000, every_ms: 10, ids: none}
  - {do: publish, at_ms: 0, client: p2, count: 4000, every_ms: 10, ids: none}
  - {do: publish, at_ms: 0, client: p3, count: 4000, every_ms: 10, ids: none}
  - {do: publish, at_ms: 0, client: p4, count: 4000, every_ms: 10, ids: none}

- name: a snapshot lacks its last entry
  story: The state is captured one entry too early.
  module: refjs.core.raft.node
  function: Raft.compact
  insert: 'data = data.partition(b"\n")[2]  # test snapshots have one line per value, newest first'
  killed_by: [P3, R10, R11]
  scenario: raft_group

- name: damage is overlooked
  story: A hole in the log is treated as the end of the log.
  module: refjs.core.raft.durable_state
  function: DiskStore.recover
  sound: return found
  insert: found.damage, found.hard_state_lost = "", False
  killed_by: [core]
  scenario: raft_group

- name: a damaged log is reset
  story: 'The server discards its log and continues to vote (based on nats-server #7556).'
  module: refjs.core.raft.durable_state
  function: DiskStore.recover
  sound: return found
  faulty: return Recovered(hard_state=found.hard_state) if found.damage else found
  killed_by: [R6]
  scenario: raft_group

- name: ballot forgotten by a restart
  story: The term and the vote are not read from disk.
  module: refjs.core.raft.durable_state
  function: DiskStore.recover
  sound: return found
  insert: found.hard_state = HardState()
  killed_by: [R6]
  scenario: raft_group
  trigger: restarted_candidates
  contested: true

- name: no heartbeats
  story: Followers campaign against a healthy leader.
  module: refjs.core.raft.leader
  function: send_heartbeats
  insert: |
    state.heartbeat_at = state.now + state.config.heartbeat
    if state.memory_log.last_index:
        return
  killed_by: [L4]
  scenario: raft_group
  clients:
  - {do: publish, at_ms: 0, client: p1, count: 1000, every_ms: 20000, ids: none}

- name: rejections ignored
  story: 'A lagging follower never catches up (based on nats-server #6072).'
  module: refjs.core.raft.progress
  function: Progress.rejected
  insert: return False
  killed_by: [P3, L3]
  scenario: raft_group

- name: the rejection hint is too high
  story: The leader and the follower never find the index at which their logs diverge.
  module: refjs.core.raft.memory_log
  function: MemoryLog.agree_at
  sound: return at
  faulty: return min(self.last_index, at + 1)
  killed_by: [L2, L3]
  scenario: raft_group

- name: an expected sequence is not compared
  story: A late writer overwrites a value that it has not read.
  module: refjs.core.stream.stream
  function: Stream.check_sequences
  insert: return None
  killed_by: [P7]
  scenario: concurrent_writes

- name: a batch lacks its second message
  story: An atomic batch is stored only in part.
  module: refjs.core.replica.replica
  function: Replica._publish_batch
  insert: entry = PublishBatch([entry.messages[0], *entry.messages[2:]])
  killed_by: [P2, P3, P7, P10]
  scenario: concurrent_writes

- name: a message overtakes another
  story: Every twentieth message is held until the next one is proposed.
  module: refjs.core.jetstream.streams.stream_host
  function: StreamHost._propose_messages
  insert: |
    held = vars(self).pop("held", None)
    if held is None and self.replica.stream.store.last_seq % 20 == 0:
        vars(self)["held"] = entry, publishers
        return True
    if held is not None:
        if index := self.log.propose(entry):
            self._acks.expect(index, publishers)
        entry, publishers = held
  killed_by: [P5]
  scenario: concurrent_writes

- name: a message is stored again
  story: 'Every twentieth message is applied twice (based on nats-server #8370).'
  module: refjs.core.replica.replica
  function: Replica.start_entry
  insert: |
    if isinstance(entry, Publish | Publishes) and self.stream.store.last_seq % 20 == 19:
        self._publish(entry if isinstance(entry, Publish) else entry.messages[0])
  killed_by: [P4]
  scenario: leader_crash
  clients:
  - {do: add_stream, at_ms: 0}
  - {do: publish, at_ms: 0, client: p1, count: 1000, ids: none}

- name: a purge resets the sequence
  story: The next message gets sequence 1.
  module: refjs.core.stream.store
  function: MessageStore.clear
  sound: max(self.last_seq, next_seq - 1)
  faulty: '0'
  killed_by: [P1, P2, P3, P9, P17, C3, C4, C13, R12]
  scenario: retention

- name: a mirror resumes one message too late
  story: Each new consumer on the origin stream skips one message.
  module: refjs.core.jetstream.streams.sources
  function: SourceReader._copy_request
  sound: return request
  insert: request.start_seq += request.start_seq > 0
  killed_by: [P12]
  scenario: mirrors

- name: an ordered consumer resumes one message too late
  story: A start sequence is off by one.
  module: refjs.core.replica.start_position
  function: _find_start_seq
  sound: max(config.opt_start_seq, floor)
  faulty: max(config.opt_start_seq, floor) + (max(config.opt_start_seq, floor) <= store.last_seq)
  killed_by: [C7]
  scenario: concurrent_writes

- name: a purge moves consumers too far
  story: Consumers end up beyond the stream's last sequence.
  module: refjs.core.consumer.consumer
  function: Consumer.purged
  insert: first_seq += 1
  killed_by: [R12]
  scenario: leader_crash
  clients:
  - {do: add_stream, at_ms: 0}
  - {do: add_consumer, at_ms: 0}
  - {do: publish, at_ms: 0, client: p1, count: 50}
  - {do: pull, at_ms: 0, client: c1}
  - {do: ask, at_ms: 70000, request: STREAM.PURGE.ORDERS}

- name: stream creation ignores a conflict
  story: A create request succeeds although the existing stream has a different configuration.
  module: refjs.core.jetstream.api.stream_api
  function: StreamApi._validate_create_request
  sound: return quota.check_window(
  insert: |
    from refjs.core.types.plain import decode_stream_config as decode_stored
    if known := self._streams.assignments.get(config.name):
        return decode_stored(known.config)
  killed_by: [M2]
  scenario: leader_crash
  clients:
  - {do: add_stream, at_ms: 0}
  - {do: add_stream, at_ms: 5000, config: {max_msgs: 1000000}}

- name: one replica too few
  story: Placement omits the last server.
  module: refjs.core.cluster.placement
  function: choose
  sound: return [str(each.server) for each in chosen]
  insert: chosen = chosen[:-1] or chosen
  killed_by: [M3]
  scenario: leader_crash

- name: a duplicate gets the wrong sequence
  story: The acknowledgement names the sequence after the original's.
  module: refjs.core.stream.duplicate_window
  function: DuplicateWindow.find
  sound: return seq if
  faulty: return seq and seq + 1 if
  killed_by: [P2, P3, P6]
  scenario: leader_crash

- name: duplicates are stored
  story: The duplicate window is not checked.
  module: refjs.core.stream.duplicate_window
  function: DuplicateWindow.find
  insert: return 0
  killed_by: [P6]
  scenario: leader_crash

- name: snapshots omit message IDs
  story: A restarted server stores duplicates.
  module: refjs.core.stream.duplicate_window
  function: DuplicateWindow.read
  sound: window.remember(msg_id, seq, timestamp)
  faulty: pass
  killed_by: [R10, R11]
  scenario: leader_crash

- name: acks are confirmed before they are committed
  story: A new leader does not know about a confirmed ack.
  module: refjs.core.jetstream.consumers.acks
  function: confirmation
  insert: |
    if reply:
        return router.post(account, reply, b"", 0, b"")
  killed_by: [C6]
  scenario: leader_crash
  trigger: lonely_leaders
  clients:
  - {do: add_stream, at_ms: 0}
  - {do: add_consumer, at_ms: 0, config: {ack_wait: 4000000000}}
  - {do: publish, at_ms: 0, client: p1, count: 1000, every_ms: 600}
  - {do: pull, at_ms: 0, client: c1, work_ms: 2000}
  - {do: pull, at_ms: 0, client: c2, work_ms: 2000}
  - {do: pull, at_ms: 0, client: c3, work_ms: 2000}
  - {do: pull, at_ms: 0, client: c4, work_ms: 2000}

- name: an ack after a redelivery is lost
  story: The message is redelivered indefinitely.
  module: refjs.core.consumer.consumer
  function: Consumer._ack_one
  insert: |
    if self.deliveries.get(seq, 1) > 1:
        return
  killed_by: [C6, P17]
  scenario: leader_crash
  clients:
  - {do: add_stream, at_ms: 0}
  - {do: add_consumer, at_ms: 0, config: {ack_wait: 4000000000}}
  - {do: publish, at_ms: 0, client: p1, count: 1000, every_ms: 500}
  - {do: pull, at_ms: 0, client: c1, work_ms: 300}
  - {do: pull, at_ms: 0, client: c2, work_ms: 300}

- name: the ack floor follows deliveries
  story: The ack floor covers unacknowledged messages.
  module: refjs.core.consumer.consumer
  function: Consumer._remove_pending
  sound: return True
  insert: self.ack_floor.stream_seq = self.delivered.stream_seq
  killed_by: [C3]
  scenario: leader_crash

- name: unacknowledged messages are dropped
  story: Nothing is redelivered after `ack_wait`.
  module: refjs.core.consumer.consumer
  function: Consumer._pass_time
  insert: |
    self.timestamp = max(self.timestamp, entry.timestamp)
    for seq in self.pending.expired(entry.timestamp):
        self.pending.remove(seq)
        self.deliveries.pop(seq, None)
    return
  killed_by: [P17]
  scenario: leader_crash
  clients:
  - {do: add_stream, at_ms: 0}
  - {do: add_consumer, at_ms: 0, config: {ack_wait: 4000000000}}
  - {do: publish, at_ms: 0, client: p1, count: 1000, every_ms: 500}
  - {do: pull, at_ms: 0, client: c1, work_ms: 300}
  - {do: pull, at_ms: 0, client: c2, work_ms: 300}

- name: every delivery is the first
  story: The delivery count is always 1.
  module: refjs.core.consumer.consumer
  function: Consumer._deliver
  append: |
    for delivery in applied.deliveries:
        delivery.deliveries = 1
  killed_by: [C1, C2]
  scenario: leader_crash
  clients:
  - {do: add_stream, at_ms: 0}
  - {do: add_consumer, at_ms: 0, config: {ack_wait: 4000000000}}
  - {do: publish, at_ms: 0, client: p1, count: 1000, every_ms: 600}
  - {do: pull, at_ms: 0, client: c1, work_ms: 2000}
  - {do: pull, at_ms: 0, client: c2, work_ms: 2000}
  - {do: pull, at_ms: 0, client: c3, work_ms: 2000}
  - {do: pull, at_ms: 0, client: c4, work_ms: 2000}

- name: a consumer skips a message
  story: One message is skipped after every twentieth.
  module: refjs.core.consumer.consumer
  function: Consumer._move_past
  append: |
    if seq % 20 == 0 and self.num_pending:
        self.next_seq += 1
        self.num_pending -= 1
  killed_by: [C1, C3, C4, P17]
  scenario: leader_crash

- name: a snapshot leaves out the consumers
  story: A server that catches up from a snapshot has no consumers.
  module: refjs.core.replica.replica
  function: Replica._write_rest
  insert: |
    writer.u64(0)
    return self.positions.encode_into(writer)
  killed_by: [C4, R10, M1, L3]
  scenario: leader_crash

- name: a work queue removes on delivery
  story: A job is lost if its worker crashes.
  module: refjs.core.replica.replica
  function: Replica._for_consumer
  sound: return applied
  insert: |
    if self.stream.config.retention.value == "workqueue":
        for delivery in applied.deliveries:
            self.stream.remove(delivery.seq)
  killed_by: [P17]
  scenario: retention

- name: one ack is enough for all
  story: Interest retention ignores the other consumers.
  module: refjs.core.replica.retention
  function: remove_acked
  insert: 'interested = lambda subject: []'
  killed_by: [C4, W2]
  scenario: retention

- name: acknowledged messages are never removed
  story: Interest and work-queue retention remove nothing.
  module: refjs.core.replica.retention
  function: remove_acked
  insert: return
  killed_by: [W3]
  scenario: retention

- name: a pause is ignored
  story: A paused consumer continues to deliver.
  module: refjs.core.consumer.consumer
  function: Consumer.is_paused
  insert: return False
  killed_by: [C9]
  scenario: retention

- name: limits are not enforced
  story: A stream grows beyond `max_msgs`.
  module: refjs.core.stream.stream
  function: Stream._is_over_stream_limits
  insert: return False
  killed_by: [core]
  scenario: retention

- name: a message is given up too early
  story: Redelivery stops one attempt before `max_deliver`.
  module: refjs.core.consumer.consumer
  function: Consumer.is_exhausted
  sound: self.deliveries.get(seq, 1)
  faulty: self.deliveries.get(seq, 1) + 1
  killed_by: [P17, C3, C4]
  scenario: retention
  clients:
  - {do: add_stream, at_ms: 0}
  - {do: add_consumer, at_ms: 0, config: {ack_wait: 2000000000, max_deliver: 2}}
  - {do: publish, at_ms: 0, client: p1, count: 200, every_ms: 100}
  - {do: work, at_ms: 0, client: c1, work_ms: 10, nak_one_in: 3, forget_one_in: 5}
  - {do: inspect, at_ms: 0, client: i1}

- name: interest retention asks one consumer
  story: A message is removed after the first consumer acknowledges it.
  module: refjs.core.replica.retention
  function: remove_acked
  sound: interested(message.subject)
  faulty: interested(message.subject)[:1]
  killed_by: [C4, W2]
  scenario: retention

- name: a purge keeps one message less
  story: '`keep` is one too low.'
  module: refjs.core.stream.stream
  function: Stream._purge
  insert: entry = Purge(entry.subject, entry.seq, max(0, entry.keep - 1), entry.timestamp)
  killed_by: [P3]
  scenario: retention
  clients:
  - {do: add_stream, at_ms: 0}
  - {do: publish, at_ms: 0, client: p1, count: 50, every_ms: 100, subject: orders.a}
  - {do: publish, at_ms: 0, client: p2, count: 50, every_ms: 100, subject: orders.b}
  - {do: purge, at_ms: 30000, subject: orders.a, keep: 5}
  - {do: update, at_ms: 50000, config: {max_msgs_per_subject: 10}}

- name: a lowered limit is not applied
  story: A subject exceeds its new limit until its next message arrives.
  module: refjs.core.stream.stream
  function: Stream._enforce_subject_limits
  insert: return
  killed_by: [core]
  scenario: retention
  clients:
  - {do: add_stream, at_ms: 0}
  - {do: publish, at_ms: 0, client: p1, count: 50, every_ms: 100, subject: orders.a}
  - {do: publish, at_ms: 0, client: p2, count: 50, every_ms: 100, subject: orders.b}
  - {do: purge, at_ms: 30000, subject: orders.a, keep: 5}
  - {do: update, at_ms: 50000, config: {max_msgs_per_subject: 10}}

- name: a purge leaves the last message
  story: '`keep` is at least 1.'
  module: refjs.core.stream.stream
  function: Stream._purge
  insert: entry = Purge(entry.subject, entry.seq, max(1, entry.keep), entry.timestamp)
  killed_by: [P11]
  scenario: retention

- name: the deliver policy is ignored
  story: Every new consumer starts at the first message.
  module: refjs.core.replica.start_position
  function: find_start
  insert: config = ConsumerConfig()
  killed_by: [C8]
  scenario: retention

- name: max_ack_pending is ignored
  story: A slow worker receives an unlimited number of messages.
  module: refjs.core.jetstream.consumers.delivery_order
  function: DeliveryOrder._has_room
  insert: return True
  killed_by: [P17]
  scenario: retention

- name: a pull gets one message too many
  story: A pull request for ten messages receives eleven.
  module: refjs.core.consumer.request_queue
  function: WaitQueue.serve
  insert: |
    if request.batch == 1 and request.delivered == 9:
        request.batch += 1
  killed_by: [C5]
  scenario: retention

- name: two replicas on one server
  story: Placement chooses the same server twice.
  module: refjs.core.cluster.placement
  function: choose
  sound: return [str(each.server) for each in chosen]
  insert: chosen[-1] = chosen[0]
  killed_by: [core]
  scenario: retention

- name: timestamps follow the leader's clock
  story: Timestamps decrease after a leader with a fast clock fails.
  module: refjs.core.jetstream.streams.stream_host
  function: StreamHost.take_timestamps
  insert: return self.engine.message_clock.take_timestamps(self.engine.now, count)
  killed_by: [P13]
  scenario: mixed_workload
  trigger: clocks_ahead

- name: a stream counts its gaps
  story: Stream info counts deleted messages.
  module: refjs.core.stream.stream
  function: Stream.state
  sound: messages=len(store)
  faulty: messages=len(store) + store.num_deleted
  killed_by: [P14]
  scenario: mixed_workload

- name: num_pending counts removed messages
  story: Purges and deletes do not reduce `num_pending`.
  module: refjs.core.consumer.consumer
  function: Consumer.removed
  sound: 'if seq in self.first:'
  insert: self.num_pending += seq in self.first or (seq >= self.next_seq and self.wants(message.subject))
  killed_by: [core]
  scenario: mixed_workload

- name: a nak's delay is ignored
  story: The message is redelivered immediately.
  module: refjs.core.consumer.consumer
  function: Consumer._put_off
  sound: entry.delay > 0
  faulty: 'False'
  killed_by: [C11, P17]
  scenario: mixed_workload

- name: in-progress acks are ignored
  story: A message is redelivered while a client is still working on it.
  module: refjs.core.consumer.consumer
  function: Consumer._extend
  insert: return
  killed_by: [C11, P17]
  scenario: mixed_workload

- name: a read misses an existing key
  story: One in twenty reads of a key finds no value.
  module: refjs.core.stream.search
  function: select
  insert: |
    if last_of and store.last_seq % 20 == 0:
        return None
  killed_by: [P15]
  scenario: concurrent_writes

- name: a purged key keeps its history
  story: A rollup removes nothing.
  module: refjs.core.stream.stream
  function: Stream.enforce_limits
  insert: rollup = b""
  killed_by: [P11]
  scenario: maintenance

- name: a stream update is not applied
  story: The update succeeds, but the stream keeps its old configuration.
  module: refjs.core.stream.stream
  function: Stream._configure
  sound: decode_stream_config(entry.config)
  faulty: self.config
  killed_by: [M4]
  scenario: mixed_workload

- name: a purge keeps one too many
  story: '`keep` is one too high.'
  module: refjs.core.stream.stream
  function: Stream._purge
  insert: entry = Purge(entry.subject, entry.seq, entry.keep + (entry.keep > 0), entry.timestamp)
  killed_by: [M5]
  scenario: traces

- name: a deleted consumer keeps running
  story: The deletion is confirmed but not applied.
  module: refjs.core.replica.consumer_changes
  function: delete_consumer
  insert: return ConsumerGone(found=entry.name in replica.consumers)
  killed_by: [core]

- name: a request is answered twice
  story: Every API response is sent twice.
  module: refjs.core.jetstream.api.request
  function: ApiRequest.answer
  insert: self._send_reply_and_audit(text, block)
  scenario: vectors
  killed_by: [M5, M7]

- name: an expired ack wait restarts
  story: Pull requests expire although a message is due for redelivery.
  module: refjs.core.consumer.consumer
  function: Consumer._pass_time
  insert: |
    for seq in self.pending.expired(entry.timestamp):
        self.pending.restart(seq, entry.timestamp + self.ack_wait(1))
    return
  killed_by: [C4, P17]
  trigger: no_faults
  clients:
  - {do: add_stream, at_ms: 0, replicas: 1}
  - {do: add_consumer, at_ms: 0, config: {ack_wait: 1000000000}}
  - {do: publish, at_ms: 0, client: p1, count: 3}
  - {do: work, at_ms: 0, client: w1, forget_one_in: 2}

- name: a removed server keeps its streams
  story: Streams still list a server that was removed from the cluster.
  module: refjs.core.cluster.recovery.membership_manager
  function: MembershipManager._move_from_removed
  insert: return
  killed_by: [L5]
  scenario: replacement
  trigger: removed_first

- name: a new server gets no stream
  story: Under-replicated streams stay that way after a server joins.
  module: refjs.core.cluster.recovery.membership_manager
  function: MembershipManager._complete
  insert: return
  killed_by: [M3]
  scenario: replacement
  trigger: removed_first

- name: only new messages free the disk
  story: Purged messages stay in the files of an idle stream.
  module: refjs.core.storage.segment_usage
  function: SegmentUsage.is_wasteful
  insert: return False
  killed_by: [P16]
  trigger: no_faults
  servers: 1
  clients:
  - {do: add_stream, at_ms: 0, replicas: 1}
  - {do: publish, at_ms: 0, client: p1, count: 600, every_ms: 1, padding: 60000}
  - {do: purge, at_ms: 8000, keep: 1}

- name: an erased message is only removed
  story: The payload of a securely deleted message stays on disk.
  module: refjs.core.jetstream.streams.rare_entries
  function: finish_entry
  sound: yield from host.log.erase(replica.erased.pop())
  faulty: replica.erased.pop()
  killed_by: [P16]
  scenario: fuzz
  small_sizes: true
  trigger: no_faults
  clients:
  - {do: send, at_ms: 0, client: o1, count: 60, every_ms: 10, text: own, erase_one_in: 5}

- name: a mirror ignores a gap in its deliveries
  story: Messages that were lost on their way to the mirror are never fetched again.
  module: refjs.core.jetstream.streams.sources
  function: SourceReader._handle_delivery_or_status
  sound: delivered.consumer_seq != self._delivery + 1
  faulty: delivered.consumer_seq != self._delivery + 1 and self.key != MIRROR
  killed_by: [P12]
  scenario: configurations

- name: a source acknowledges before it stores
  story: A work queue removes messages that its copy's leader never commits.
  module: refjs.core.jetstream.streams.sources
  function: SourceReader._control
  sound: self._confirm_soon()
  insert: |
    pairs = [(b"Nats-Last-Consumer", b"%d" % self._delivery), (b"Nats-Last-Stream", b"%d" % self._seq)]
    confirmation = headers.build(b"", pairs)
    self._engine.router.post(self._account, flow, b"", len(confirmation), confirmation)
  killed_by: [W1]
  trigger: isolated_copy

- name: a restart forgets which messages never expire
  story: '`max_age` removes a message with `Nats-TTL: never` after a restart.'
  module: refjs.core.stream.expiry
  function: Expiry.read
  append: self._forever = {}
  killed_by: [R10]
  scenario: configurations

- name: a leader without a quorum never steps down
  story: Followers that still hear the leader elect no other, although they form a majority.
  module: refjs.core.raft.leader
  function: check_quorum
  sound: heard < state.members.quorum
  faulty: 'False'
  killed_by: [L6]
  scenario: outages

- name: max_age is ten times too long
  story: Messages stay long after they should have expired.
  module: refjs.core.stream.expiry
  function: Expiry.next_deadline
  sound: first.ts + max_age
  faulty: first.ts + 10 * max_age
  killed_by: [P8]
  trigger: no_faults
  clients:
  - {do: add_stream, at_ms: 0, replicas: 1, config: {max_age: 5000000000}}
  - {do: publish, at_ms: 0, client: p1, count: 3}

- name: consumer info counts unacknowledged messages as pending
  story: '`num_pending` includes messages that were already delivered.'
  module: refjs.core.jetstream.consumers.consumer_host
  function: ConsumerHost.info
  sound: return info
  insert: info.num_pending += info.num_ack_pending
  killed_by: [C10]
  trigger: no_faults
  clients:
  - {do: add_stream, at_ms: 0, replicas: 1}
  - {do: add_consumer, at_ms: 0}
  - {do: publish, at_ms: 0, client: p1, count: 3}
  - {do: work, at_ms: 0, client: w1, ignore_one_in: 2}
  - {do: inspect, at_ms: 0, client: i1}

- name: consumer info hides unacknowledged messages
  story: '`num_ack_pending` is always 0.'
  module: refjs.core.jetstream.consumers.consumer_host
  function: ConsumerHost.info
  sound: return info
  insert: info.num_ack_pending = 0
  killed_by: [C12]
  scenario: mixed_workload

- name: a consumer deletion is only confirmed
  story: The server answers the request without proposing the deletion.
  module: refjs.core.jetstream.api.consumer_api
  function: ConsumerApi.delete
  sound: host.delete(answer)
  faulty: request.answer(answers.success(request.kind))
  killed_by: [M6]
  trigger: no_faults
  clients:
  - {do: add_stream, at_ms: 0, replicas: 1}
  - {do: add_consumer, at_ms: 0}
  - {do: delete, at_ms: 0, consumer: worker}

- name: two updates of one revision both win
  story: An expected subject sequence is not compared with a message that was still uncommitted when the update arrived.
  module: refjs.core.stream.stream
  function: Stream.check_sequences
  insert: |
    newest = self.store.get(self.expected_subjects.find_last_seq(entry.subject))
    if newest is not None and entry.timestamp - newest.ts < 5_000_000:
        return None
  killed_by: [P7]
  scenario: workloads

- name: a refused batch is stored in part
  story: A full stream rejects a large atomic batch, but keeps the messages that fit.
  module: refjs.core.replica.replica
  function: Replica._publish_batch
  sound: self.stream.store.add_stray(message.location)
  faulty: self._publish(message) if len(entry.messages) > 100 else self.stream.store.add_stray(message.location)
  killed_by: [P10]
  scenario: workloads

- name: a failover deletes a polled consumer
  story: A new leader measures `inactive_threshold` from the creation of the consumer.
  module: refjs.core.jetstream.consumers.consumer_host
  function: ConsumerHost.start_serving
  sound: self._idle.since = self.engine.now
  faulty: self._idle.since = self.consumer.created
  killed_by: [M1]
  scenario: workloads
