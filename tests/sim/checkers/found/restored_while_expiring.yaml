# P17: the response to a restore counted the messages while some of the expired ones were still stored.
scenario: fuzz
seed: 2708076415
setup: {servers: 1, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 5, small_sizes: [pages, caches, segments, blocks, steps, turns], unique_tag: '', without_jetstream: 0}
clients:
- {at_ms: 1200, do: add_stream, stream: S1, replicas: 1, config: {max_age: 1000000000, duplicate_window: 1000000000, allow_rollup_hdrs: true}}
- {at_ms: 1200, do: add_consumer, stream: S1, consumer: pushed, config: {ack_wait: 50000000, deliver_subject: out.s1, deliver_group: clerks, max_deliver: 1}}
- {at_ms: 0, do: publish, client: p1, count: 400, every_ms: 5, ids: own, again_one_in: 2, stream: S1, subject: s1.b, padding: 3000}
- {at_ms: 0, do: burst, client: q1, count: 5, every_ms: 5, size: 3, atomic: false, stream: S1, together: true, headed_one_in: 0}
- {at_ms: 0, do: work, client: p2, batch: 1, work_ms: 1, progress_ms: 0, nak_one_in: 2, nak_delay_ms: 600, term_one_in: 0, forget_one_in: 0, ignore_one_in: 7, is_deaf: true, stream: S1, consumer: pushed}
- {at_ms: 0, do: inspect, client: i1, every_ms: 200, stream: S1}
- {at_ms: 1200, do: add_stream, stream: COPIES, replicas: 1, sources: [S1]}
- {at_ms: 1200, do: send, client: o1, count: 100, every_ms: 10, stream: OWN, replicas: 1, keys: 3, headers: {Nats-Incr: '+1'}, config: {allow_msg_counter: true, storage: memory}, fast: false, erase_one_in: 0}
- {at_ms: 8200, do: backup, client: x1, stream: S1, copy: COPY, consumers: false, compressed: false, damaged: 0}
- {at_ms: 0, do: work, client: x10, batch: 10, work_ms: 0, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, is_deaf: false, stream: S1, consumer: pushed}
- {at_ms: 2427, do: crash, client: o1, lasting_ms: 1726}
- {at_ms: 2820, do: contend, client: x12, count: 1, every_ms: 20, keys: 3, stream: S1}
- {at_ms: 3151, do: pause_consumer, lasting_ms: 51, stream: S1, consumer: pushed}
faults:
- {at_ms: 2533, fault: rolling_restart, lasting_ms: 388, targets: [n1], down_ms: 508, power: true}
- {at_ms: 1792, fault: power_failure, lasting_ms: 1776, targets: [n1], fate: torn, writes: 7}
- {at_ms: 1795, fault: partition, lasting_ms: 69, isolated: [n1], hears: false, heard: true, clients: false}
- {at_ms: 1859, fault: swizzle, lasting_ms: 54, order: [n1], back: [n1]}
- {at_ms: 3153, fault: kill, lasting_ms: 2, target: n1}
- {at_ms: 2524, fault: reconfigure, lasting_ms: 1197, targets: [n1], max_storage: 10029, down_ms: 73, max_memory: 50000, sync_interval_ms: 20}
heal_ms: 3200
end_ms: 26200
