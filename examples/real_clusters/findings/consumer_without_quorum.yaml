# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1854620185
setup: {servers: 3, latency_ns: 20000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, release: 2.15.4, unique_tag: '', without_jetstream: 0, real: true}
clients:
- {at_ms: 3000, do: add_stream, stream: S1, replicas: 3, config: {compression: s2, allow_batched: true, metadata: {k: w, l: ''}, retention: interest}}
- {at_ms: 3000, do: add_consumer, stream: S1, consumer: c, config: {sample_freq: '0', ack_wait: 1200000000, max_deliver: 4}}
- {at_ms: 3000, do: add_consumer, stream: S1, consumer: d, config: {ack_wait: 1200000000, max_deliver: 4}}
- {at_ms: 3000, do: publish, client: p1, count: 100, every_ms: 120, ids: own, again_one_in: 0, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 3000, do: work, client: q1, batch: 10, work_ms: 0, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, is_deaf: false, stream: S1, consumer: c}
- {at_ms: 3000, do: work, client: q2, batch: 3, work_ms: 300, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, is_deaf: false, stream: S1, consumer: d}
- {at_ms: 3000, do: inspect, client: i1, every_ms: 1200, stream: S1}
- {at_ms: 21000, do: delete, stream: S1, consumer: d}
- {at_ms: 3000, do: work, client: x8, batch: 20, work_ms: 0, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 3600, term_one_in: 5, forget_one_in: 0, is_deaf: true, stream: S1, consumer: c, nak_again: 1}
- {at_ms: 6780, do: publish, client: x9, count: 200, every_ms: 120, ids: none, again_one_in: 2, stream: S1, subject: s1.a, padding: 0}
faults:
- {at_ms: 7560, fault: slow_process, lasting_ms: 5670, target: leader, step_us: 719}
- {at_ms: 13770, fault: slow_client, lasting_ms: 8106, client: x8, delay_ms: 732}
- {at_ms: 22998, fault: kill, lasting_ms: 312, target: n1}
- {at_ms: 12066, fault: partition, lasting_ms: 10146, isolated: [leader], hears: false, heard: false, clients: false}
- {at_ms: 12066, fault: ambush, lasting_ms: 14934, cue: rejects_entries, blow: pause, victim: itself, down_ms: 9342, times: 1, skip: 0, late_ms: 0, fate: partly_kept, writes: 0}
- {at_ms: 16758, fault: hand_over, lasting_ms: 0, stream: S1, to: n2}
- {at_ms: 8640, fault: bit_flips, lasting_ms: 11202, target: n2, files: meta, bits: 2}
heal_ms: 27000
end_ms: 77000
known_failure: {id: consumer-without-quorum, title: A consumer has no quorum although two of its three servers run., harms: [The healed cluster did not serve 1 request.]}
