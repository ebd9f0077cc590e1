# Bugs that were written by a model that had not seen the exploration's code. They measure `refjs sim explore`:
# python -m tools.mutants --against explore tools/mutants/planted.yaml
- name: a restart forgets the last message ID
  story: After a restart or snapshot, Nats-Expected-Last-Msg-Id is compared with an empty ID.
  module: refjs.core.stream.snapshot
  function: read_stream_head
  sound: stream.last_msg_id = reader.blob()
  faulty: reader.blob()
- name: snapshot chunks are joined in arrival order
  story: A follower joins the chunks of a snapshot in the order in which they arrived.
  module: refjs.core.raft.snapshot_transfer
  function: SnapshotParts.add
  sound: '[self._parts[at] for at in range(message.parts)]'
  faulty: self._parts.values()
- name: a leadership transfer never times out
  story: A leader whose successor does not take over rejects proposals for the rest of its term.
  module: refjs.core.raft.node
  function: _advance_leader
  sound: state.transfer_to = NOBODY
  faulty: state.transfer_at = state.now + state.config.transfer_timeout
- name: a deposed leader applies its own overwritten proposal
  story: A server applies the entry that it proposed at an index, although another leader replaced that entry.
  module: refjs.core.cluster.groups.group
  function: GroupLog._decoded
  sound: own is not None and data is entry.data
  faulty: own is not None
- name: new placement tags do not move a stream
  story: Placement does not check the tags of a server that already holds the stream.
  module: refjs.core.cluster.placement
  function: _satisfies_constraints
  sound: 'if not _matches(placement.tags or [], status.tags, reasons):'
  faulty: 'if not has_it and not _matches(placement.tags or [], status.tags, reasons):'
- name: a handover does not wait for uncommitted requests
  story: A leader that is asked to step down starts the transfer before it has answered the requests in its log.
  module: refjs.core.cluster.clients.handover
  function: Handovers._is_drained
  sound: group.raft.state.applied < group.raft.last_index
  faulty: group.raft.state.applied < group.raft.commit
- name: a snapshot refers to bodies that were not fsynced
  story: A replica writes its index snapshot without an fsync of the message bodies.
  module: refjs.core.cluster.groups.group_bodies
  function: GroupBodies._save
  sound: self._disk.sync_now()
  faulty: pass
- name: only the last stream of a turn decides the fsync
  story: A standalone server skips the fsync if the last stream that it flushed only recorded deliveries.
  module: refjs.core.engine.logs
  function: LocalLogs.flush
  sound: if log.has_promised and gate
  faulty: if log is touched[-1] and log.has_promised and gate
- name: a torn tail stays in the write-ahead log
  story: Recovery ignores a torn record without truncating it, so later records are appended after the torn bytes.
  module: refjs.core.storage.write_ahead_log
  function: Wal._read_records
  sound: self._disk.truncate(self.name, at)
  faulty: pass
- name: a restored replica forgets deliveries outside the filter
  story: After a restart or snapshot, a consumer whose filter was changed is not notified when an earlier delivery's message is removed.
  module: refjs.core.replica.replica
  function: Replica._of
  sound: finish(replica.track_unacked_outside_filters(consumer))
  faulty: pass
- name: interest retention drops a message that reached max_deliver
  story: An interest stream removes a message that one consumer gave up on and never acknowledged.
  module: refjs.core.consumer.consumer
  function: Consumer.awaits
  sound: or seq in self.first or seq in self.exhausted
  faulty: or seq in self.first
- name: a message is delivered after its removal committed
  story: A replica applies a delivery although the message was removed after the delivery was proposed.
  module: refjs.core.replica.replica
  function: Replica._for_consumer
  sound: self._still_there(change)
  faulty: change
- name: an update does not turn off the publish fast path
  story: After an update adds a size limit or discard new, messages without headers still skip the checks when they are applied.
  module: refjs.core.stream.stream
  function: Stream._configure
  sound: self.takes_any = _takes_any(self.config)
  faulty: pass
- name: a snapshot loses per-message TTLs
  story: A replica that caught up from a snapshot never expires the messages in it by their TTL.
  module: refjs.core.stream.snapshot
  function: read_stream
  sound: stream.expiry.add(message)
  faulty: pass
- name: an atomic batch overfills a discard-new stream
  story: The max_msgs check of an atomic batch ignores the batch's earlier messages.
  module: refjs.core.stream.batch_validation
  function: _BatchChecker._check_room
  sound: len(store) + self._count
  faulty: len(store)
- name: a restored consumer forgets its last-per-subject backlog
  story: After a restart or snapshot, a last_per_subject consumer skips the initial messages that it had not delivered yet.
  module: refjs.core.consumer.snapshot
  function: read_consumer
  sound: consumer.first = OrderedDict.fromkeys(reader.u64s())
  faulty: reader.u64s()
- name: an in-progress ack ignores the backoff
  story: An in-progress acknowledgement of a redelivery restarts the first backoff interval instead of the current one.
  module: refjs.core.consumer.consumer
  function: Consumer._extend
  sound: self.ack_wait(self.deliveries.get(entry.seq, 1))
  faulty: self.ack_wait(1)
- name: no timer ends a consumer's pause
  story: A paused consumer resumes only when some other event wakes it.
  module: refjs.core.jetstream.consumers.consumer_host
  function: ConsumerHost._set_timer
  sound: deadlines.append(self._pause.deadline())
  faulty: pass
- name: a source skips a message that a full stream rejected
  story: A stream advances its position in the origin although it rejected the copied message.
  module: refjs.core.replica.replica
  function: Replica._copy
  sound: 'if not isinstance(outcome, Refused):'
  faulty: 'if outcome is not None:'
- name: a mirror closes the gaps of its origin
  story: A mirror numbers messages consecutively although the origin has deleted or filtered messages between them.
  module: refjs.core.stream.copying
  function: copy
  sound: stream.store.pass_over(seq)
  faulty: pass
- name: a full bucket rejects a put that replaces a value
  story: A discard-new stream at max_bytes rejects a message that would replace an equally large message of its subject.
  module: refjs.core.stream.limits
  function: find_limit_error
  sound: and freed < size
  faulty: and freed <= size
- name: an expired old value marks a live key as deleted
  story: A stream writes a delete marker when a message expires although its subject has a newer message.
  module: refjs.core.stream.stream
  function: Stream._mark
  sound: gone.subject not in self.store.subjects and gone.find_loss()
  faulty: gone.find_loss()
