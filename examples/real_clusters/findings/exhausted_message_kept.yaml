# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 222914714
setup: {servers: 3, latency_ns: 5000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, release: 2.15.4, unique_tag: '', without_jetstream: 0, real: true}
clients:
- {at_ms: 188, do: add_stream, stream: S1, replicas: 1, config: {retention: interest}}
- {at_ms: 188, do: add_consumer, stream: S1, consumer: c, config: {ack_wait: 1200000000}}
- {at_ms: 188, do: add_consumer, stream: S1, consumer: d, config: {ack_wait: 1200000000, max_deliver: 2}}
- {at_ms: 188, do: publish, client: p1, count: 8, every_ms: 120, ids: own, again_one_in: 0, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 188, do: work, client: q1, batch: 10, work_ms: 0, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, ignore_one_in: 5, is_deaf: false, stream: S1, consumer: c}
- {at_ms: 188, do: work, client: q2, batch: 3, work_ms: 300, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, ignore_one_in: 7, is_deaf: false, stream: S1, consumer: d}
- {at_ms: 18022, do: delete, stream: S1, consumer: d}
faults: []
heal_ms: 355
end_ms: 50355
known_failure: {id: exhausted-message-kept, title: An interest stream keeps a message that reached max_deliver after that consumer is deleted., harms: [A stream kept 1 message after the last ack.]}
