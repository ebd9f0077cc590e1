# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 650668125
setup: {servers: 3, latency_ns: 5000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, release: 2.15.4, sync_interval: always, unique_tag: '', without_jetstream: 0, real: true}
clients:
- {at_ms: 3000, do: add_stream, stream: S1, replicas: 3, config: {metadata: {k: w, l: ''}, retention: interest}}
- {at_ms: 3000, do: add_consumer, stream: S1, consumer: c, config: {ack_wait: 1200000000, max_deliver: 4}}
- {at_ms: 3000, do: add_consumer, stream: S1, consumer: d, config: {ack_wait: 1200000000, max_deliver: 4}}
- {at_ms: 3000, do: publish, client: p1, count: 100, every_ms: 30, ids: own, again_one_in: 0, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 3000, do: work, client: q1, batch: 10, work_ms: 0, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, ignore_one_in: 5, is_deaf: false, stream: S1, consumer: c}
- {at_ms: 12000, do: delete, stream: S1, consumer: d}
faults:
- {at_ms: 12024, fault: kill, lasting_ms: 7026, target: n1}
heal_ms: 15012
end_ms: 65012
known_failure: {id: kept-after-consumer-delete, title: A replica that is killed while a consumer is deleted keeps messages that the others remove., harms: [The replicas of a stream differ in 76 messages., A stream kept 76 messages after the last ack.]}
