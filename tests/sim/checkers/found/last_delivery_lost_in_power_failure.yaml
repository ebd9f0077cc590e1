# C4: a false alarm. The power fails as the last allowed delivery is sent. Only the final state shows the gap.
scenario: configurations
seed: 3569417233
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 50}
clients:
- {at_ms: 1200, do: add_stream, stream: S1, replicas: 1}
- {at_ms: 1200, do: add_consumer, stream: S1, consumer: c, config: {ack_wait: 200000000, max_deliver: 2}}
- {at_ms: 0, do: publish, client: p1, count: 100, every_ms: 5, ids: own, again_one_in: 0, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 0, do: work, client: q1, batch: 10, work_ms: 0, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, ignore_one_in: 5, is_deaf: false, stream: S1, consumer: c}
faults:
- {at_ms: 2763, fault: power_failure, lasting_ms: 100, targets: [n2], fate: torn, writes: 0}
heal_ms: 2825
end_ms: 10825
