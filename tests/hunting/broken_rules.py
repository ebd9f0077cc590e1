# ruff: noqa: E501 - a rule and what stands in its place are one line
"""A hundred builds of refjs with one rule broken each: what a hunt is to find.

Each is a line of the core, and what stands there instead.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class Broken(NamedTuple):
    """A broken rule: in which module (below ``refjs``) what is written in place of ``sound``, which stands there once."""

    module: str
    sound: str
    broken: str


STREAM: Final = "stream/stream.py"
STORE: Final = "stream/store.py"
CONSUMER: Final = "consumer/consumer.py"
CONSUMER_RULES: Final = "consumer/config_rules.py"
STREAM_RULES: Final = "stream/config.py"
CONDITIONS: Final = "stream/conditions.py"
EXPIRY: Final = "stream/expiry.py"
BATCH: Final = "stream/atomic_batch.py"
QUEUE: Final = "consumer/request_queue.py"
PLAN: Final = "jetstream/consumers/pull_plan.py"
ORDER: Final = "jetstream/consumers/delivery_order.py"
ACKS: Final = "jetstream/consumers/acks.py"
DIRECT: Final = "jetstream/streams/direct_get.py"
ACCOUNT_STREAMS: Final = "jetstream/api/account_streams.py"
STREAM_API: Final = "jetstream/api/stream_api.py"
CONSUMER_API: Final = "jetstream/api/consumer_api.py"
FLOOR: Final = "consumer/ack_floor.py"

BROKEN: Final = (
    # publishing
    Broken(STREAM, "0 <= self.config.max_msg_size < len(entry.body):\n            return Refused(table.STREAM_MESSAGE_EXCEEDS_MAXIMUM)\n        if entry", "0 <= self.config.max_msg_size <= len(entry.body):\n            return Refused(table.STREAM_MESSAGE_EXCEEDS_MAXIMUM)\n        if entry"),
    Broken(STREAM, "if wanted.expected_stream and wanted.expected_stream != self.config.name.encode():", "if False:"),
    Broken(STREAM, "last = self._last_seq_of(wanted.expected_subject or entry.subject)", "last = self._last_seq_of(entry.subject)"),
    Broken(STREAM, "if last != wanted.expected_last_subject_seq:", "if last > wanted.expected_last_subject_seq:"),
    Broken(STREAM, "if wanted.expected_last_seq not in (ABSENT, self.store.last_seq):", "if wanted.expected_last_seq not in (ABSENT, 0, self.store.last_seq):"),
    Broken(STREAM, "wanted.expected_last_msg_id != self.last_msg_id:", "self.last_msg_id and wanted.expected_last_msg_id != self.last_msg_id:"),
    Broken(STREAM, "if not self.config.allow_rollup_hdrs or self.config.deny_purge:", "if not self.config.allow_rollup_hdrs and self.config.deny_purge:"),
    Broken(STREAM, "message = last_matching(self.store, pattern)\n        return 0", "message = self.store.get(self.store.last_seq)\n        return 0"),
    Broken(STREAM, "self._remember(conditions, self.store.last_seq + 1, entry.stamp)\n            return self.skip", "return self.skip"),
    Broken(STREAM, 'self.last_msg_id = b"" if conditions is None else conditions.msg_id', "self.last_msg_id = self.last_msg_id if conditions is None else conditions.msg_id"),
    Broken(STREAM, 'self.store.older_than(message) if scope == b"sub" else self.store.first()', "self.store.older_than(message)"),
    Broken(STREAM, 'if scope == b"sub" and has_wildcards(message.subject):', "if False:"),
    Broken(STREAM, "chain is not None and 0 < limit < chain.count:", "chain is not None and 0 < limit + 1 < chain.count:"),
    Broken(STREAM, "0 < config.max_msgs < len(store) or 0 < config.max_bytes < store.bytes:", "0 < config.max_msgs < len(store) or 0 < config.max_bytes <= store.bytes:"),
    Broken(STREAM, "if 0 < conditions.ttl < marker_ttl and self.config.max_msgs_per_subject != 1:", "if 0 < conditions.ttl < marker_ttl:"),
    Broken(STREAM, "if 0 < config.max_msgs <= len(store) and yields is None:", "if 0 < config.max_msgs < len(store) and yields is None:"),
    Broken(STREAM, "if full and config.discard_new_per_subject and not rolls_up:", "if full and not rolls_up:"),
    Broken(STREAM, "if 0 < config.max_bytes < store.bytes + size and freed < size:", "if 0 < config.max_bytes <= store.bytes + size and freed < size:"),
    Broken(CONDITIONS, "self.rollup = value.lower()", "self.rollup = value"),
    Broken(CONDITIONS, "for line in reversed(lines):", "for line in lines:"),
    Broken(
        STREAM,
        "self.window.remember(self.last_msg_id, seq, stamp)",
        "self.window.remember(self.last_msg_id, seq - 1, stamp)",
    ),
    Broken("stream/duplicate_window.py", "now - self._known[self.ages[0]][0] >= self.window:", "now - self._known[self.ages[0]][0] >= self.window // 2:"),
    Broken("stream/counter.py", 'return -total if text.startswith(b"-") else total', "return total"),
    Broken("stream/counter.py", "if conditions.rollup or expects or any(others):", "if conditions.rollup or expects:"),
    # what leaves a stream
    Broken(STREAM, "doomed = self._matching(entry.subject, seq)", "doomed = self._matching(entry.subject, seq and seq + 1)"),
    Broken(STREAM, "return self._remove_all(doomed[: max(len(doomed) - entry.keep, 0)])", "return self._remove_all(doomed[: max(len(doomed) - entry.keep - 1, 0)] if entry.keep else doomed)"),
    Broken(STREAM, "if self.config.deny_purge:\n", "if False:\n"),
    Broken(STREAM, "if self.config.deny_delete:\n", "if False:\n"),
    Broken(STREAM, "if gone.subject in self.store.subjects or gone", "if gone"),
    Broken(STREAM, 'return has(block, b"Nats-Marker-Reason") or get(block, b"KV-Operation") == b"PURGE"', 'return has(block, b"Nats-Marker-Reason")'),
    Broken(STREAM, "            self._enforce_subject_limits()\n", "            pass\n"),
    Broken(STREAM, "self.window.window = self.config.duplicate_window\n", "pass\n"),
    Broken(EXPIRY, 'if value.lower() == b"never":', 'if value == b"never":'),
    Broken(EXPIRY, "return ttl if 0 < ttl <= _TTL_MAX else INVALID", "return ttl if 0 <= ttl <= _TTL_MAX else INVALID"),
    Broken(EXPIRY, "while message is not None and message.seq in self._forever:", "while False:"),
    Broken(STORE, "self.first_seq = self.last_seq + 1 if first is None else first.seq", "self.first_seq = self.first_seq + 1 if first is None else first.seq"),
    Broken(STORE, "self.last_seq = max(self.last_seq, next_seq - 1)", "self.last_seq = max(self.last_seq, next_seq)"),
    Broken(
        STORE,
        "return self.last_seq - self.first_seq + 1 - len(self) if len(self) else 0",
        "return self.last_seq - self.first_seq - len(self) if len(self) > 1 else 0",
    ),
    Broken(STORE, "self.first_seq, self.first_ts = self.last_seq + 1, None", "self.first_seq = self.last_seq + 1"),
    # configurations of streams
    Broken(STREAM_RULES, "if 0 < config.max_age < SHORTEST_AGE_NS:", "if 0 < config.max_age <= SHORTEST_AGE_NS:"),
    Broken(STREAM_RULES, "if config.max_age and config.duplicate_window > config.max_age:", "if False:"),
    Broken(STREAM_RULES, "            config.duplicate_window = config.max_age\n", ""),
    Broken(STREAM_RULES, "return max(value, -1) or -1", "return max(value, -1)"),
    Broken(STREAM_RULES, "if config.deny_purge and config.allow_rollup_hdrs:", "if False:"),
    Broken(STREAM_RULES, "if config.max_msgs_per_subject <= 0:", "if False:"),
    Broken(STREAM_RULES, "if old.deny_delete and not new.deny_delete:", "if False:"),
    Broken(STREAM_RULES, "if old.storage is not new.storage:", "if False:"),
    Broken(STREAM_RULES, "if old.sealed and not new.sealed:", "if False:"),
    Broken(STREAM_RULES, "Retention.WORK_QUEUE in (old.retention, new.retention)", "True"),
    Broken(STREAM_RULES, "if collides(subject, other):\n            return _invalid", "if subject == other:\n            return _invalid"),
    Broken(
        ACCOUNT_STREAMS,
        "return any(pattern not in ours for patterns in colliding for pattern in patterns)",
        'return any(pattern not in ours for patterns in colliding for pattern in patterns if b"*" not in pattern)',
    ),
    Broken(STREAM_RULES, "deny_delete=True, deny_purge=True, allow_rollup_hdrs=False)", "deny_delete=True, allow_rollup_hdrs=False)"),
    Broken(STREAM_RULES, "if len(config.name.encode()) > NAME_SIZE_MAX:", "if len(config.name.encode()) >= NAME_SIZE_MAX:"),
    # requests about streams
    Broken(STREAM_API, "elif known is not None and known.config != encode_config(config):", "elif known is not None:"),
    Broken(STREAM_API, "range(asked.offset, asked.offset + SUBJECTS_PAGE)", "range(SUBJECTS_PAGE)"),
    Broken(STREAM_API, "page, shown = page_of(names, asked.offset, NAMES_PAGE)", "page, shown = page_of(names, 0, NAMES_PAGE)"),
    Broken(DIRECT, "while message is not None and message.seq > limit:", "while message is not None and message.seq >= limit:"),
    Broken(DIRECT, "left -= 1\n", "left -= 2\n"),
    Broken(DIRECT, "skipped = sum(1 for message in found if message.seq < request.seq)", "skipped = 0"),
    Broken(DIRECT, "pending -= 0 if request.no_hdr else 1  # they are counted in headers", "pending -= 0"),
    # batches
    Broken(BATCH, "if conditions.msg_id in self._ids or self._stream.window.find(conditions.msg_id, message.stamp):", "if conditions.msg_id in self._ids:"),
    Broken(BATCH, "running = self._stream.store.last_seq + self._count", "running = self._stream.store.last_seq"),
    Broken(BATCH, "if 0 < config.max_msgs <= len(store) + self._count:", "if 0 < config.max_msgs <= len(store):"),
    Broken(BATCH, 'if conditions.rollup == b"all" and self._count:', "if False:"),
    # configurations of consumers
    Broken(CONSUMER_RULES, "if config.filter_subject and config.filter_subjects:", "if False:"),
    Broken(CONSUMER_RULES, "if times[one] > 1 or any(other != one and is_subset(one, other) for other in patterns.patterns_colliding(one)):", "if times[one] > 1:"),
    Broken(CONSUMER_RULES, "too_few = config.max_deliver != -1 and len(config.backoff) > config.max_deliver", "too_few = config.max_deliver != -1 and len(config.backoff) >= config.max_deliver"),
    Broken(CONSUMER_RULES, "if any(collides(subject, captured.encode()) for captured in stream.subjects):", "if subject.decode() in stream.subjects:"),
    Broken(CONSUMER_RULES, "if config.idle_heartbeat:\n        return CONSUMER_HB_REQUIRES_PUSH\n", "pass\n"),
    Broken(CONSUMER_RULES, 'return "by start time, but optional start start sequence is also set" if by_seq else ""', 'return ""'),
    Broken(CONSUMER_RULES, "return 0 < len(name) <= GROUP_SIZE_MAX", "return 0 < len(name) < GROUP_SIZE_MAX"),
    Broken(CONSUMER_API, "config.pause_until = known.config.pause_until\n", "pass\n"),
    Broken(CONSUMER_API, "if asked.action is Action.UPDATE:\n                return table.CONSUMER_DOES_NOT_EXIST\n", "pass\n"),
    Broken(CONSUMER_API, "refused = rules.check_unique(config, stream_config, others) or rules.check_update(known.config, config)", "refused = rules.check_update(known.config, config)"),
    # deliveries and what is pending
    Broken(CONSUMER, "if message.seq >= self.next_seq:\n            self.num_pending += 1", "if message.seq > self.next_seq:\n            self.num_pending += 1"),
    Broken(CONSUMER, "elif seq >= self.next_seq and self.wants(message.subject):\n            self.num_pending -= 1", "elif seq >= self.next_seq:\n            self.num_pending = max(self.num_pending - 1, 0)"),
    Broken(CONSUMER, "self.delivered.stream_seq = max(self.delivered.stream_seq, first_seq - 1)\n", "pass\n"),
    Broken(CONSUMER, "return seq in self.pending or seq >= self.next_seq or seq in self.first or seq in self.exhausted", "return seq in self.pending or seq >= self.next_seq or seq in self.first"),
    Broken(CONSUMER, "count = self.deliveries.get(seq, 1) + 1\n", "count = self.deliveries.get(seq, 0) + 1\n"),
    Broken(CONSUMER, "if limit == 1 or 0 < limit < self.deliveries.get(seq, 1):", "if False:"),
    Broken(CONSUMER, "return 0 < self.config.max_deliver <= self.deliveries.get(seq, 1)", "return 0 < self.config.max_deliver < self.deliveries.get(seq, 1)"),
    Broken(CONSUMER, "backoff[min(count, len(backoff)) - 1]", "backoff[0]"),
    Broken(CONSUMER, "settled = self.pending.through(seq) if seq <= self.delivered.stream_seq else []", "settled = [seq] if seq in self.pending else []"),
    Broken(CONSUMER, "if entry.delay > 0:", "if False:"),
    Broken(CONSUMER, "self.pending.extend(entry.seq, entry.stamp + self.ack_wait(self.deliveries.get(entry.seq, 1)))\n", "pass\n"),
    Broken(CONSUMER, "return until is not None and until > now", "return False"),
    Broken(CONSUMER, "return self.ack_floor.stream_seq + 1\n", "return 1\n"),
    Broken(FLOOR, "elif settled == floor.consumer_seq + 1:", "else:"),
    Broken(FLOOR, "floor.consumer_seq, floor.stream_seq = delivered.consumer_seq, delivered.stream_seq", "floor.consumer_seq, floor.stream_seq = settled, delivered.stream_seq"),
    Broken(ACKS, 'return payload in (b"+ACK", b"", b"+OK")', 'return payload in (b"+ACK", b"+OK")'),
    Broken(ACKS, "if payload.startswith(TERM):", "if payload == TERM:"),
    Broken(ORDER, "return len(consumer.pending) + self._new < limit", "return len(consumer.pending) + self._new <= limit"),
    Broken(ORDER, "return consumer.num_pending - new + (not self._is_new), acks", "return consumer.num_pending - new, acks"),
    # pull requests
    Broken(PLAN, "if 0 <= request.bytes_left < size:", "if 0 <= request.bytes_left <= size:"),
    Broken(PLAN, "if for_acks or (request.expires and not request.delivered):", "if for_acks or request.expires:"),
    Broken(PLAN, '(b"Nats-Pending-Messages", b"%d" % request.batch)', '(b"Nats-Pending-Messages", b"%d" % (request.batch + request.delivered))'),
    Broken(PLAN, 'block = headers.with_headers(message.headers(), [(b"Nats-Msg-Size", b"%d" % size)])', 'block = headers.with_headers(b"", [(b"Nats-Msg-Size", b"%d" % size)])'),
    Broken(PLAN, 'decision.after.append((request.reply, status(b"409 Batch Completed", request)))  # (CON-PUL-005)', "pass"),
    Broken(QUEUE, "self._queue.rotate(-1)", "pass"),
    Broken(QUEUE, "            request.bytes_left -= size\n        if request.batch <= 0:", "            request.bytes_left -= 0\n        if request.batch <= 0:"),
)  # fmt: skip
