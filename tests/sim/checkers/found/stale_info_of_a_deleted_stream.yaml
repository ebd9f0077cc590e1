# P14: a partitioned leader reported a stream that had been deleted, and was compared with an empty stream.
scenario: configurations
seed: 471181307
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 10, snapshot_part: 128}
clients:
- {at_ms: 1200, do: add_stream, stream: S1, replicas: 3}
- {at_ms: 1200, do: add_consumer, stream: S1, consumer: pushed, config: {ack_wait: 1000000000, deliver_subject: out.s1, max_ack_pending: 2}}
- {at_ms: 0, do: publish, client: p1, count: 7, every_ms: 5, ids: shared, again_one_in: 5, again_after_ms: 78, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 0, do: work, client: q1, batch: 19, work_ms: 1, progress_ms: 100, nak_one_in: 2, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 5, ignore_one_in: 7, is_deaf: true, stream: S1, consumer: pushed, nak_again: 1}
- {at_ms: 0, do: inspect, client: i1, every_ms: 200, stream: S1}
- {at_ms: 1200, do: send, client: o1, count: 20, every_ms: 50, stream: OWN, replicas: 3, keys: 10, text: own, config: {republish: {src: own.>, dest: own-again.>}, storage: file}, fast: false, erase_one_in: 0}
- {at_ms: 3836, do: delete, stream: S1}
faults:
- {at_ms: 2002, fault: step_down, lasting_ms: 150, every_ms: 100}
- {at_ms: 2002, fault: ambush, lasting_ms: 1380, cue: hands_over, blow: power_failure, victim: leader, down_ms: 1258, times: 1, skip: 0, late_ms: 0, fate: lost, writes: 1}
- {at_ms: 3335, fault: kill, lasting_ms: 142, target: n3}
- {at_ms: 3940, fault: kill, lasting_ms: 170, target: n1}
- {at_ms: 2784, fault: ambush, lasting_ms: 1817, cue: installs_a_snapshot, blow: partition, victim: leader, down_ms: 1234, times: 1, skip: 1, late_ms: 0, fate: lost, writes: 0}
heal_ms: 4358
end_ms: 12358
