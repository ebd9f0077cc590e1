# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1717257624
setup: {servers: 3, latency_ns: 20000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, release: 2.15.4, unique_tag: '', without_jetstream: 0, real: true}
clients:
- {at_ms: 1500, do: add_stream, stream: S1, replicas: 1}
- {at_ms: 1500, do: add_consumer, stream: S1, consumer: c, config: {ack_wait: 3000000000}}
- {at_ms: 1740, do: publish, client: p2, count: 6, every_ms: 240, ids: own, again_one_in: 0, stream: S1, subject: s1.b, padding: 0}
- {at_ms: 1500, do: work, client: q1, batch: 3, work_ms: 240, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, is_deaf: false, stream: S1, consumer: c}
faults:
- {at_ms: 8946, fault: power_failure, lasting_ms: 6, targets: [n1, n2, n3], fate: partly_kept, writes: 0}
heal_ms: 9116
end_ms: 59116
known_failure: {id: unsynced-messages, title: A power failure before the next fsync loses acknowledged messages., harms: [At least one replica lost 5 acknowledged messages., A sequence number was reused for 3 messages., A stream stored 1 message out of order., A consumer made 1 delivery after a confirmed ack.]}
