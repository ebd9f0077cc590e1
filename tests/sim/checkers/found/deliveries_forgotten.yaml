# C10: a lone server lost its last deliveries with its power, as it may, and counted them among those to come.
scenario: anything
seed: 9870632
setup: {servers: 1, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 5, snapshot_part: 512}
clients:
- {at_ms: 150, do: add_stream, stream: S1, replicas: 1}
- {at_ms: 150, do: add_consumer, stream: S1, consumer: d, config: {ack_wait: 200000000}}
- {at_ms: 0, do: publish, client: p1, count: 30, every_ms: 5, ids: own, again_one_in: 0, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 0, do: work, client: q2, batch: 3, work_ms: 50, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, ignore_one_in: 7, is_deaf: false, stream: S1, consumer: d}
faults:
- {at_ms: 2633, fault: power_failure, lasting_ms: 121, targets: [n1], fate: partly_kept, writes: 0}
heal_ms: 3248
end_ms: 11248
