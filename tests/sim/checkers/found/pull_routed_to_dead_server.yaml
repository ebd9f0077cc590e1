# L3: a pull request for a deleted consumer counted as unanswered, although a dead server's open route had swallowed it.
scenario: configurations
seed: 2324307827
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 20, snapshot_part: 4096}
clients:
- {at_ms: 1200, do: add_stream, stream: S1, replicas: 3, config: {allow_direct: true, max_msg_size: 50000, max_msgs: 26, discard: new, max_age: 3000000000, allow_rollup_hdrs: true}}
- {at_ms: 1200, do: add_stream, stream: S2, replicas: 3, config: {republish: {src: s2.>, dest: again.s2.>}, max_msgs: 58, max_msgs_per_subject: 2, duplicate_window: 100000000, allow_atomic: true, allow_rollup_hdrs: true}}
- {at_ms: 1200, do: add_consumer, stream: S2, consumer: d, config: {metadata: {owner: sim}, sample_freq: '50', ack_wait: 200000000, max_ack_pending: 14, filter_subject: s2.*, deliver_policy: last}}
- {at_ms: 1200, do: add_consumer, stream: S2, consumer: pushed, config: {ack_wait: 500000000, deliver_subject: out.s2, deliver_group: clerks}}
- {at_ms: 0, do: publish, client: p1, count: 50, every_ms: 5, ids: own, again_one_in: 5, stream: S1, subject: s1.b, padding: 0}
- {at_ms: 0, do: publish, client: q1, count: 30, every_ms: 50, ids: own, again_one_in: 5, again_after_ms: 810, stream: S2, subject: s2.b, padding: 0}
- {at_ms: 0, do: burst, client: p2, count: 50, every_ms: 5, size: 3, atomic: true, stream: S2, headed_one_in: 3}
- {at_ms: 0, do: work, client: q2, batch: 45, work_ms: 300, progress_ms: 100, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, is_deaf: true, stream: S2, consumer: d, nak_again: 1}
- {at_ms: 0, do: work, client: p3, batch: 1, work_ms: 1, progress_ms: 0, nak_one_in: 2, nak_delay_ms: 600, term_one_in: 0, forget_one_in: 0, is_deaf: false, stream: S2, consumer: pushed, nak_again: 2}
- {at_ms: 1200, do: send, client: o1, count: 100, every_ms: 50, stream: OWN, replicas: 3, keys: 10, text: own, headers: {Nats-Schedule: '@every 1s', Nats-Schedule-Target: own.done.in_time}, config: {allow_msg_schedules: true, storage: memory}, fast: false, erase_one_in: 0}
- {at_ms: 8881, do: delete, stream: S2}
- {at_ms: 8936, do: add_stream, stream: S2, replicas: 3, config: {republish: {src: s2.>, dest: again.s2.>}, allow_direct: true, compression: s2, max_consumers: 20, max_msgs: 58, max_msgs_per_subject: 2, duplicate_window: 100000000, allow_atomic: true, allow_rollup_hdrs: true}}
- {at_ms: 5931, do: publish, client: x12, count: 1, every_ms: 20, ids: shared, again_one_in: 2, again_after_ms: 87, stream: S2, subject: s2.a, padding: 0}
faults:
- {at_ms: 4630, fault: kill, lasting_ms: 801, target: n3}
- {at_ms: 5668, fault: hand_over, lasting_ms: 0, stream: S1, to: n3}
- {at_ms: 5668, fault: hand_over, lasting_ms: 0, stream: S2, to: n3}
- {at_ms: 8363, fault: replace, lasting_ms: 626, target: n2, remove_ms: 29}
- {at_ms: 7234, fault: partition, lasting_ms: 2008, isolated: [leader], hears: false, heard: false, clients: false}
- {at_ms: 1802, fault: ambush, lasting_ms: 7398, cue: votes, blow: kill, victim: itself, down_ms: 1, times: 5, skip: 0, late_ms: 3, fate: partly_kept, writes: 0}
- {at_ms: 6782, fault: ambush, lasting_ms: 2418, cue: hands_over, blow: power_failure, victim: leader, down_ms: 10, times: 2, skip: 1, late_ms: 0, fate: torn, writes: 0}
- {at_ms: 6782, fault: slow_disk, lasting_ms: 2418, target: n1, sync_ms: 2}
heal_ms: 9200
end_ms: 22200
