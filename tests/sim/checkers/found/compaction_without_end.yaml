# time: an idle stream wrote checkpoints for ever, because each compaction filled a segment that was sparse again.
scenario: fuzz
seed: 1321909384
setup: {servers: 1, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 5, small_sizes: [pages, caches, segments, blocks, steps, turns], unique_tag: '', without_jetstream: 0}
clients:
- {at_ms: 1200, do: add_stream, stream: S1, replicas: 1, config: {max_age: 1000000000, duplicate_window: 1000000000, allow_rollup_hdrs: true}}
- {at_ms: 1200, do: add_consumer, stream: S1, consumer: pushed, config: {ack_wait: 50000000, deliver_subject: out.s1, deliver_group: clerks, max_deliver: 1}}
- {at_ms: 0, do: publish, client: p1, count: 400, every_ms: 5, ids: own, again_one_in: 2, stream: S1, subject: s1.b, padding: 3000}
- {at_ms: 0, do: work, client: p2, batch: 1, work_ms: 1, progress_ms: 0, nak_one_in: 2, nak_delay_ms: 600, term_one_in: 0, forget_one_in: 0, ignore_one_in: 7, is_deaf: true, stream: S1, consumer: pushed}
- {at_ms: 1200, do: add_stream, stream: COPIES, replicas: 1, sources: [S1]}
faults:
- {at_ms: 2533, fault: rolling_restart, lasting_ms: 388, targets: [n1], down_ms: 508, power: true}
- {at_ms: 1792, fault: power_failure, lasting_ms: 1776, targets: [n1], fate: torn, writes: 7}
- {at_ms: 3254, fault: rolling_restart, lasting_ms: 388, targets: [n1], down_ms: 508, power: true}
- {at_ms: 1795, fault: partition, lasting_ms: 69, isolated: [n1], hears: false, heard: true, clients: false}
- {at_ms: 5019, fault: step_down, lasting_ms: 51, every_ms: 5}
- {at_ms: 5020, fault: lame_duck, lasting_ms: 59, target: n1, grace_ms: 1}
- {at_ms: 1859, fault: swizzle, lasting_ms: 54, order: [n1], back: [n1]}
- {at_ms: 5080, fault: clock_drift, lasting_ms: 73, target: n1, drift_ppm: -127768}
heal_ms: 3200
end_ms: 12000
