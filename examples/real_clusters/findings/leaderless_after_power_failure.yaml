# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 0
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, release: 2.15.4, sync_interval: 120000ms, unique_tag: '', without_jetstream: 0, real: true, written_back_ms: 20000}
clients:
- {at_ms: 0, do: add_stream, stream: ORDERS, replicas: 3, config: {storage: file, duplicate_window: 120000000000}}
- {at_ms: 57000, do: publish, client: p1, count: 146, every_ms: 1000, ids: own, again_one_in: 0, stream: ORDERS, padding: 0}
- {at_ms: 57333, do: publish, client: p2, count: 146, every_ms: 1000, ids: own, again_one_in: 0, stream: ORDERS, padding: 0}
- {at_ms: 57666, do: publish, client: p3, count: 146, every_ms: 1000, ids: own, again_one_in: 0, stream: ORDERS, padding: 0}
- {at_ms: 0, do: publish, client: old, count: 1, every_ms: 200, ids: own, again_one_in: 0, stream: ORDERS, padding: 0}
- {at_ms: 0, do: add_consumer, stream: ORDERS, consumer: c1, config: {ack_policy: explicit, ack_wait: 30000000000, max_ack_pending: 1000, max_deliver: -1}}
- {at_ms: 57332, do: work, client: c1-1, batch: 10, work_ms: 200, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, is_deaf: false, stream: ORDERS, consumer: c1}
faults:
- {at_ms: 180000, fault: power_failure, lasting_ms: 20000, targets: [n1, n2, n3], fate: lost, writes: 0}
heal_ms: 200001
end_ms: 243000
known_failure: {id: leaderless-after-power-failure, title: A stream stays without a leader after all its servers have lost power., harms: [The healed cluster did not serve 3 requests.]}
