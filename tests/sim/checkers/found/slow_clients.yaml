# C4: slow clients were still being given what had been due for as long as what was blamed.
scenario: anything_small
seed: 2606284473
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 50, snapshot_part: 4096}
clients:
- {at_ms: 600, do: add_stream, stream: S1, replicas: 1}
- {at_ms: 600, do: add_consumer, stream: S1, consumer: d, config: {ack_wait: 1000000000, priority_policy: pinned_client, priority_groups: [g], priority_timeout: 200000000}}
- {at_ms: 0, do: publish, client: p1, count: 30, every_ms: 50, ids: own, again_one_in: 2, stream: S1, subject: s1.b, padding: 0}
- {at_ms: 0, do: pull, client: p2, batch: 28, work_ms: 300, stream: S1, consumer: d}
- {at_ms: 0, do: pull, client: q2, batch: 1, work_ms: 300, stream: S1, consumer: d}
faults:
- {at_ms: 717, fault: reconfigure, lasting_ms: 167, targets: [leader], max_storage: 74656, down_ms: 70, tags: ['!jetstream']}
heal_ms: 954
end_ms: 8954
