# core: a simulated client failed on a delivery that came twice with one ack subject, after damage had undone the first.
scenario: damage
seed: 3113409655
setup: {servers: 1, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 50}
clients:
- {at_ms: 150, do: add_stream, stream: S1, replicas: 1}
- {at_ms: 150, do: add_stream, stream: S2, replicas: 1}
- {at_ms: 150, do: add_consumer, stream: S1, consumer: d, config: {deliver_policy: by_start_sequence, opt_start_seq: 2}}
- {at_ms: 0, do: publish, client: p1, count: 2, every_ms: 50, ids: none, again_one_in: 0, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 0, do: work, client: p3, batch: 1, work_ms: 300, progress_ms: 0, nak_one_in: 7, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, is_deaf: true, stream: S1, consumer: d}
faults:
- {at_ms: 1232, fault: bit_flips, lasting_ms: 64, target: n1, files: logs, bits: 2, last: true}
- {at_ms: 670, fault: kill, lasting_ms: 64, target: n1}
heal_ms: 1630
end_ms: 19630
