# core: pages that were written while a damaged index was read began the stream's files anew, and removed all messages.
scenario: damage_small
seed: 2456628727
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 20, snapshot_part: 4096}
clients:
- {at_ms: 600, do: add_stream, stream: S1, replicas: 1}
- {at_ms: 600, do: add_consumer, stream: S1, consumer: c}
- {at_ms: 0, do: publish, client: p1, count: 41, every_ms: 5, ids: own, again_one_in: 0, stream: S1, subject: s1.a, padding: 0}
faults:
- {at_ms: 1531, fault: bit_flips, lasting_ms: 175, target: n1, files: streams, bits: 4}
heal_ms: 2239
end_ms: 20239
