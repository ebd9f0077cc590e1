# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 2391902067
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, release: 2.15.4, sync_interval: always, unique_tag: '', without_jetstream: 0, real: true}
clients:
- {at_ms: 3000, do: add_stream, stream: S1, replicas: 3, config: {allow_msg_ttl: true, allow_atomic: true}}
- {at_ms: 3000, do: add_consumer, stream: S1, consumer: pushed, config: {ack_wait: 300000000, deliver_subject: out.s1, deliver_group: clerks, deliver_policy: last, num_replicas: 1}}
- {at_ms: 3000, do: publish, client: p1, count: 400, every_ms: 30, ids: own, again_one_in: 2, stream: S1, subject: s1.b, padding: 0}
- {at_ms: 3000, do: burst, client: q1, count: 200, every_ms: 300, size: 2, atomic: true, stream: S1, headed_one_in: 3}
- {at_ms: 3000, do: work, client: p2, batch: 4, work_ms: 6, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, is_deaf: false, stream: S1, consumer: pushed}
- {at_ms: 3000, do: add_stream, stream: TWIN, replicas: 1, mirror: S1}
faults:
- {at_ms: 13086, fault: kill, lasting_ms: 300, target: n3}
heal_ms: 15000
end_ms: 65000
known_failure: {id: forgotten-ack, title: A consumer with one replica redelivers a message after a confirmed ack if its server is killed., harms: [A consumer made 3 deliveries after a confirmed ack.]}
