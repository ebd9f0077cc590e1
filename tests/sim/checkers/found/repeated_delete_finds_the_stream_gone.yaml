# P1: a repeated delete request found its stream gone, and the checkers still expected the old stream's sequences.
scenario: configurations
seed: 2353387678
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 10, snapshot_part: 4096}
clients:
- {at_ms: 1200, do: add_stream, stream: S1, replicas: 3}
- {at_ms: 1200, do: add_stream, stream: S2, replicas: 1}
- {at_ms: 1200, do: add_consumer, stream: S1, consumer: d}
- {at_ms: 0, do: publish, client: p2, count: 11, every_ms: 20, ids: none, again_one_in: 5, again_after_ms: 610, stream: S2, subject: s2.b, padding: 3000}
- {at_ms: 3013, do: delete, stream: S2}
- {at_ms: 3136, do: add_stream, stream: S2, replicas: 1}
faults:
- {at_ms: 3017, fault: power_failure, lasting_ms: 135, targets: [n1, n2, n3], fate: torn, writes: 0}
heal_ms: 3293
end_ms: 11293
