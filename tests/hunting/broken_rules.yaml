# One hundred patches that each break one rule of JetStream, for `python -m tools.mutants --against conform`.
# docs/internals/testing.md describes the format.

- name: rule 0
  module: refjs.core.stream.stream
  sound: "0 <= self.config.max_msg_size < len(entry.body):\n            return Refused(table.STREAM_MESSAGE_EXCEEDS_MAXIMUM)\n        if entry"
  faulty: "0 <= self.config.max_msg_size <= len(entry.body):\n            return Refused(table.STREAM_MESSAGE_EXCEEDS_MAXIMUM)\n        if entry"

- name: rule 1
  module: refjs.core.stream.stream
  sound: 'if wanted.expected_stream and wanted.expected_stream != self.config.name.encode():'
  faulty: 'if False:'

- name: rule 2
  module: refjs.core.stream.stream
  sound: last = self.expected_subjects.find_last_seq(wanted.expected_subject or entry.subject)
  faulty: last = self.expected_subjects.find_last_seq(entry.subject)

- name: rule 3
  module: refjs.core.stream.stream
  sound: 'if last != wanted.expected_last_subject_seq:'
  faulty: 'if last > wanted.expected_last_subject_seq:'

- name: rule 4
  module: refjs.core.stream.stream
  sound: 'if wanted.expected_last_seq not in (ABSENT, self.store.last_seq):'
  faulty: 'if wanted.expected_last_seq not in (ABSENT, 0, self.store.last_seq):'

- name: rule 5
  module: refjs.core.stream.stream
  sound: 'wanted.expected_last_msg_id != self.last_msg_id:'
  faulty: 'self.last_msg_id and wanted.expected_last_msg_id != self.last_msg_id:'

- name: rule 6
  module: refjs.core.stream.stream
  sound: 'if not self.config.allow_rollup_hdrs or self.config.deny_purge:'
  faulty: 'if not self.config.allow_rollup_hdrs and self.config.deny_purge:'

- name: rule 7
  module: refjs.core.stream.expected_subjects
  function: ExpectedSubjects.find_last_seq
  insert: |
    if self._store.subjects.get(pattern) is None:
        return self._store.last_seq if self._store.last_seq in self._store else 0

- name: rule 8
  module: refjs.core.stream.stream
  sound: "self._remember(conditions, self.store.last_seq + 1, entry.timestamp)\n            self.remove_ended_schedule"
  faulty: self.remove_ended_schedule

- name: rule 9
  module: refjs.core.stream.stream
  sound: self.last_msg_id = b"" if conditions is None else conditions.msg_id
  faulty: self.last_msg_id = self.last_msg_id if conditions is None else conditions.msg_id

- name: rule 10
  module: refjs.core.stream.stream
  sound: message.subject if rollup == b"sub" else ANY_REST
  faulty: message.subject

- name: rule 11
  module: refjs.core.stream.stream
  sound: self._remove_matching(message.subject if
  faulty: self._remove_matching((b"_" if has_wildcards(message.subject) else message.subject) if

- name: rule 12
  module: refjs.core.stream.stream
  sound: 'chain is not None and 0 < limit < chain.count:'
  faulty: 'chain is not None and 0 < limit + 1 < chain.count:'

- name: rule 13
  module: refjs.core.stream.stream
  function: Stream._is_over_stream_limits
  sound: 0 < config.max_bytes < store.bytes
  faulty: 0 < config.max_bytes <= store.bytes

- name: rule 14
  module: refjs.core.stream.stream
  sound: 'if 0 < ttl < marker_ttl and self.config.max_msgs_per_subject != 1:'
  faulty: 'if 0 < ttl < marker_ttl:'

- name: rule 15
  module: refjs.core.stream.limits
  sound: 'if 0 < config.max_msgs <= len(store) and yields is None:'
  faulty: 'if 0 < config.max_msgs < len(store) and yields is None:'

- name: rule 16
  module: refjs.core.stream.limits
  sound: 'if full and config.discard_new_per_subject and not rolls_up:'
  faulty: 'if full and not rolls_up:'

- name: rule 17
  module: refjs.core.stream.limits
  sound: 'if 0 < config.max_bytes < store.bytes + size and freed < size:'
  faulty: 'if 0 < config.max_bytes <= store.bytes + size and freed < size:'

- name: rule 18
  module: refjs.core.stream.publish_headers
  sound: self.rollup = value.lower()
  faulty: self.rollup = value

- name: rule 19
  module: refjs.core.stream.publish_headers
  sound: 'for line in reversed(lines):'
  faulty: 'for line in lines:'

- name: rule 20
  module: refjs.core.stream.stream
  sound: self.window.remember(self.last_msg_id, seq, timestamp)
  faulty: self.window.remember(self.last_msg_id, seq - 1, timestamp)

- name: rule 21
  module: refjs.core.stream.duplicate_window
  sound: 'now - self._known[self.ages[0]][0] >= self.window:'
  faulty: 'now - self._known[self.ages[0]][0] >= self.window // 2:'

- name: rule 22
  module: refjs.core.stream.counter
  sound: return -total if text.startswith(b"-") else total
  faulty: return total

- name: rule 23
  module: refjs.core.stream.counter
  sound: 'if conditions.rollup or expects or any(others):'
  faulty: 'if conditions.rollup or expects:'

- name: rule 24
  module: refjs.core.stream.stream
  sound: entry.subject or ANY_REST, seq or self.store.last_seq + 1
  faulty: entry.subject or ANY_REST, (seq or self.store.last_seq) + 1

- name: rule 25
  module: refjs.core.stream.stream
  function: Stream._purge
  sound: entry.keep))
  faulty: entry.keep and entry.keep + 1))

- name: rule 26
  module: refjs.core.stream.stream
  sound: 'if self.config.deny_purge:'
  faulty: 'if False:'

- name: rule 27
  module: refjs.core.stream.stream
  sound: 'if self.config.deny_delete:'
  faulty: 'if False:'

- name: rule 28
  module: refjs.core.stream.stream
  sound: is_last = gone.subject not in self.store.subjects and gone
  faulty: is_last = gone

- name: rule 29
  module: refjs.core.stream.markers
  sound: return has_reason or get(block, b"KV-Operation") == b"PURGE"
  faulty: return has_reason

- name: rule 30
  module: refjs.core.stream.stream
  sound: yield from self._enforce_subject_limits()
  faulty: pass

- name: rule 31
  module: refjs.core.stream.stream
  sound: self.window.window = self.config.duplicate_window
  faulty: pass

- name: rule 32
  module: refjs.core.stream.expiry
  sound: 'if value.lower() == b"never":'
  faulty: 'if value == b"never":'

- name: rule 33
  module: refjs.core.stream.expiry
  sound: return ttl if 0 < ttl <= _TTL_MAX else INVALID
  faulty: return ttl if 0 <= ttl <= _TTL_MAX else INVALID

- name: rule 34
  module: refjs.core.stream.expiry
  sound: 'while message is not None and message.seq in self._forever:'
  faulty: 'while False:'

- name: rule 35
  module: refjs.core.stream.store
  sound: self.first_seq = self.last_seq + 1 if first is None else first.seq
  faulty: self.first_seq = self.first_seq + 1 if first is None else first.seq

- name: rule 36
  module: refjs.core.stream.store
  sound: self.last_seq = max(self.last_seq, next_seq - 1)
  faulty: self.last_seq = max(self.last_seq, next_seq)

- name: rule 37
  module: refjs.core.stream.store
  sound: return self.last_seq - self.first_seq + 1 - len(self) if len(self) else 0
  faulty: return self.last_seq - self.first_seq - len(self) if len(self) > 1 else 0

- name: rule 38
  module: refjs.core.stream.store
  sound: self.first_seq, self.first_ts = self.last_seq + 1, None
  faulty: self.first_seq = self.last_seq + 1

- name: rule 39
  module: refjs.core.stream.config
  sound: 'if 0 < config.max_age < SHORTEST_AGE_NS:'
  faulty: 'if 0 < config.max_age <= SHORTEST_AGE_NS:'

- name: rule 40
  module: refjs.core.stream.config
  sound: 'if config.max_age and config.duplicate_window > config.max_age:'
  faulty: 'if False:'

- name: rule 41
  module: refjs.core.stream.config
  sound: config.duplicate_window = config.max_age
  faulty: pass

- name: rule 42
  module: refjs.core.stream.config
  sound: return max(value, -1) or -1
  faulty: return max(value, -1)

- name: rule 43
  module: refjs.core.stream.config
  sound: 'if config.deny_purge and config.allow_rollup_hdrs:'
  faulty: 'if False:'

- name: rule 44
  module: refjs.core.stream.config
  sound: 'if config.max_msgs_per_subject <= 0:'
  faulty: 'if False:'

- name: rule 45
  module: refjs.core.stream.config
  sound: 'if old.deny_delete and not new.deny_delete:'
  faulty: 'if False:'

- name: rule 46
  module: refjs.core.stream.config
  sound: 'if old.storage is not new.storage:'
  faulty: 'if False:'

- name: rule 47
  module: refjs.core.stream.config
  sound: 'if old.sealed and not new.sealed:'
  faulty: 'if False:'

- name: rule 48
  module: refjs.core.stream.config
  sound: Retention.WORK_QUEUE in (old.retention, new.retention)
  faulty: 'True'

- name: rule 49
  module: refjs.core.stream.config
  sound: "if patterns_overlap(subject, other):\n            return _invalid"
  faulty: "if subject == other:\n            return _invalid"

- name: rule 50
  module: refjs.core.jetstream.api.account_streams
  sound: return any(pattern not in ours for patterns in colliding for pattern in patterns)
  faulty: return any(pattern not in ours for patterns in colliding for pattern in patterns if b"*" not in pattern)

- name: rule 51
  module: refjs.core.stream.config
  sound: deny_delete=True, deny_purge=True, allow_rollup_hdrs=False)
  faulty: deny_delete=True, allow_rollup_hdrs=False)

- name: rule 52
  module: refjs.core.stream.config
  sound: 'if len(config.name.encode()) > NAME_SIZE_MAX:'
  faulty: 'if len(config.name.encode()) >= NAME_SIZE_MAX:'

- name: rule 53
  module: refjs.core.jetstream.api.stream_api
  sound: 'if known is not None and known.config != encode_config(config):'
  faulty: 'if known is not None:'

- name: rule 54
  module: refjs.core.jetstream.api.stream_api
  sound: range(asked.offset, asked.offset + SUBJECTS_PAGE)
  faulty: range(SUBJECTS_PAGE)

- name: rule 55
  module: refjs.core.jetstream.api.stream_api
  sound: page, shown = page_of(names, asked.offset, NAMES_PAGE)
  faulty: page, shown = page_of(names, 0, NAMES_PAGE)

- name: rule 56
  module: refjs.core.jetstream.streams.direct_get
  sound: 'while message is not None and message.seq > limit:'
  faulty: 'while message is not None and message.seq >= limit:'

- name: rule 57
  module: refjs.core.jetstream.streams.direct_get
  sound: left -= 1
  faulty: left -= 2

- name: rule 58
  module: refjs.core.jetstream.streams.direct_get
  sound: '[seq for seq in found if seq >= request.seq]'
  faulty: found

- name: rule 59
  module: refjs.core.jetstream.streams.direct_get
  sound: batch.pending -= 0 if batch.request.no_hdr else 1
  faulty: batch.pending -= 0

- name: rule 60
  module: refjs.core.stream.batch_validation
  sound: 'if conditions.msg_id in self._ids or self._stream.window.find(conditions.msg_id, message.timestamp):'
  faulty: 'if conditions.msg_id in self._ids:'

- name: rule 61
  module: refjs.core.stream.batch_validation
  sound: running = self._stream.store.last_seq + self._count
  faulty: running = self._stream.store.last_seq

- name: rule 62
  module: refjs.core.stream.batch_validation
  sound: 'if 0 < config.max_msgs <= len(store) + self._count:'
  faulty: 'if 0 < config.max_msgs <= len(store):'

- name: rule 63
  module: refjs.core.stream.batch_validation
  sound: 'if conditions.rollup == b"all" and self._count:'
  faulty: 'if False:'

- name: rule 64
  module: refjs.core.consumer.config_rules
  sound: 'if config.filter_subject and config.filter_subjects:'
  faulty: 'if False:'

- name: rule 65
  module: refjs.core.consumer.config_rules
  sound: 'if times[one] > 1 or any(other != one and is_subset(one, other) for other in patterns.overlapping_patterns(one)):'
  faulty: 'if times[one] > 1:'

- name: rule 66
  module: refjs.core.consumer.config_rules
  sound: too_few = config.max_deliver != -1 and len(config.backoff) > config.max_deliver
  faulty: too_few = config.max_deliver != -1 and len(config.backoff) >= config.max_deliver

- name: rule 67
  module: refjs.core.consumer.config_rules
  sound: 'if any(patterns_overlap(subject, captured.encode()) for captured in stream.subjects):'
  faulty: 'if subject.decode() in stream.subjects:'

- name: rule 68
  module: refjs.core.consumer.config_rules
  sound: "if config.idle_heartbeat:\n        return CONSUMER_HB_REQUIRES_PUSH"
  faulty: pass

- name: rule 69
  module: refjs.core.consumer.config_rules
  sound: return "by start time, but optional start start sequence is also set" if by_seq else ""
  faulty: return ""

- name: rule 70
  module: refjs.core.consumer.config_rules
  sound: return 0 < len(name) <= GROUP_SIZE_MAX
  faulty: return 0 < len(name) < GROUP_SIZE_MAX

- name: rule 71
  module: refjs.core.jetstream.api.consumer_api
  sound: config.pause_until = known.config.pause_until
  faulty: pass

- name: rule 72
  module: refjs.core.jetstream.api.consumer_api
  sound: "if asked.action is Action.UPDATE:\n                return table.CONSUMER_DOES_NOT_EXIST"
  faulty: pass

- name: rule 73
  module: refjs.core.jetstream.api.consumer_api
  sound: refused = rules.check_work_queue_overlap(config, stream_config, others, profile) or rules.check_immutable_fields(known.config, config)
  faulty: refused = rules.check_immutable_fields(known.config, config)

- name: rule 74
  module: refjs.core.consumer.consumer
  sound: "if message.seq >= self.next_seq:\n            self.num_pending += 1"
  faulty: "if message.seq > self.next_seq:\n            self.num_pending += 1"

- name: rule 75
  module: refjs.core.consumer.consumer
  sound: "elif seq >= self.next_seq and self.wants(message.subject):\n            self.num_pending -= 1"
  faulty: "elif seq >= self.next_seq:\n            self.num_pending = max(self.num_pending - 1, 0)"

- name: rule 76
  module: refjs.core.consumer.consumer
  sound: self.delivered.stream_seq = max(self.delivered.stream_seq, first_seq - 1)
  faulty: pass

- name: rule 77
  module: refjs.core.consumer.consumer
  sound: return seq in self.pending or seq >= self.next_seq or seq in self.first or seq in self.exhausted
  faulty: return seq in self.pending or seq >= self.next_seq or seq in self.first

- name: rule 78
  module: refjs.core.consumer.consumer
  sound: count = self.deliveries.get(seq, 1) + 1
  faulty: count = self.deliveries.get(seq, 0) + 1

- name: rule 79
  module: refjs.core.consumer.consumer
  sound: 'if limit == 1 or 0 < limit < self.deliveries.get(seq, 1):'
  faulty: 'if False:'

- name: rule 80
  module: refjs.core.consumer.consumer
  sound: return 0 < self.config.max_deliver <= self.deliveries.get(seq, 1)
  faulty: return 0 < self.config.max_deliver < self.deliveries.get(seq, 1)

- name: rule 81
  module: refjs.core.consumer.consumer
  sound: backoff[min(count, len(backoff)) - 1]
  faulty: backoff[0]

- name: rule 82
  module: refjs.core.consumer.consumer
  sound: 'while 0 < (acked := self.pending.lowest_stream_seq()) <= seq:'
  faulty: 'for acked in [seq] if seq in self.pending else []:'

- name: rule 83
  module: refjs.core.consumer.consumer
  sound: 'if entry.delay > 0:'
  faulty: 'if False:'

- name: rule 84
  module: refjs.core.consumer.consumer
  sound: self.pending.extend(entry.seq, entry.timestamp + self.ack_wait(self.deliveries.get(entry.seq, 1)))
  faulty: pass

- name: rule 85
  module: refjs.core.consumer.consumer
  sound: return until is not None and until > now
  faulty: return False

- name: rule 86
  module: refjs.core.consumer.consumer
  sound: return self.ack_floor.stream_seq + 1
  faulty: return 1

- name: rule 87
  module: refjs.core.consumer.ack_floor
  sound: 'elif acked == floor.consumer_seq + 1:'
  faulty: 'else:'

- name: rule 88
  module: refjs.core.consumer.ack_floor
  sound: floor.consumer_seq, floor.stream_seq = delivered.consumer_seq, delivered.stream_seq
  faulty: floor.consumer_seq, floor.stream_seq = acked, delivered.stream_seq

- name: rule 89
  module: refjs.core.jetstream.consumers.acks
  sound: return payload in (b"+ACK", b"", b"+OK")
  faulty: return payload in (b"+ACK", b"+OK")

- name: rule 90
  module: refjs.core.jetstream.consumers.acks
  sound: 'if payload.startswith(TERM):'
  faulty: 'if payload == TERM:'

- name: rule 91
  module: refjs.core.jetstream.consumers.delivery_order
  sound: return len(consumer.pending) + self._new < limit
  faulty: return len(consumer.pending) + self._new <= limit

- name: rule 92
  module: refjs.core.jetstream.consumers.delivery_order
  sound: return consumer.num_pending - new + (not self._is_new), acks
  faulty: return consumer.num_pending - new, acks

- name: rule 93
  module: refjs.core.jetstream.consumers.pull_plan
  sound: 'if 0 <= request.bytes_left < size:'
  faulty: 'if 0 <= request.bytes_left <= size:'

- name: rule 94
  module: refjs.core.jetstream.consumers.pull_plan
  sound: 'if for_acks or (request.expires and not request.delivered):'
  faulty: 'if for_acks or request.expires:'

- name: rule 95
  module: refjs.core.jetstream.consumers.pull_plan
  sound: (b"Nats-Pending-Messages", b"%d" % request.batch)
  faulty: (b"Nats-Pending-Messages", b"%d" % (request.batch + request.delivered))

- name: rule 96
  module: refjs.core.jetstream.consumers.pull_plan
  sound: block = headers.with_headers(message.headers(), [(b"Nats-Msg-Size", b"%d" % size)])
  faulty: block = headers.with_headers(b"", [(b"Nats-Msg-Size", b"%d" % size)])

- name: rule 97
  module: refjs.core.jetstream.consumers.pull_plan
  sound: decision.after.append((request.reply, status(b"409 Batch Completed", request)))
  faulty: pass

- name: rule 98
  module: refjs.core.consumer.request_queue
  sound: self._queue.rotate(-1)
  faulty: pass

- name: rule 99
  module: refjs.core.consumer.request_queue
  sound: "request.bytes_left -= size\n        if request.batch <= 0:"
  faulty: "request.bytes_left -= 0\n        if request.batch <= 0:"
