# P14: an acknowledged message of a work queue counted as removed, although the mirror still needed it.
scenario: configurations
seed: 827599727
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 20}
clients:
- {at_ms: 600, do: add_stream, stream: S1, replicas: 1, config: {retention: workqueue}}
- {at_ms: 600, do: add_stream, stream: MIRROR, replicas: 1, mirror: S1}
- {at_ms: 741, do: publish, client: p4, count: 1, every_ms: 70, ids: none, again_one_in: 0, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 600, do: add_consumer, stream: S1, consumer: c}
- {at_ms: 0, do: work, client: q1, batch: 10, work_ms: 0, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, is_deaf: false, stream: S1, consumer: c}
- {at_ms: 0, do: inspect, client: x9, every_ms: 200, stream: S1}
faults: []
heal_ms: 866
end_ms: 19366
