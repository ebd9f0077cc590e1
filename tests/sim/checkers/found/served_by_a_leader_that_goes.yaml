# L3: a pull was told nothing whose message was chosen when its leader handed over.
scenario: anything
seed: 3524523251
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 10, snapshot_part: 128}
clients:
- {at_ms: 1200, do: add_stream, stream: S1, replicas: 3, config: {max_age: 1000000000}}
- {at_ms: 1200, do: add_consumer, stream: S1, consumer: c}
- {at_ms: 0, do: publish, client: p1, count: 38, every_ms: 50, ids: none, again_one_in: 0, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 0, do: work, client: p2, batch: 1, work_ms: 20, progress_ms: 100, nak_one_in: 2, nak_delay_ms: 1, term_one_in: 0, forget_one_in: 5, is_deaf: false, stream: S1, consumer: c}
- {at_ms: 8543, do: remove_peer, server: n2, stream: S1}
- {at_ms: 5894, do: purge, stream: S1, subject: s1.a, keep: 0, seq: 5}
faults:
- {at_ms: 3263, fault: decommission, lasting_ms: 6075, target: n2}
- {at_ms: 5465, fault: quota, lasting_ms: 52, max_bytes: 502, max_streams: 0, max_consumers: 2, restart: true}
- {at_ms: 6071, fault: bridge, lasting_ms: 135, target: n4}
- {at_ms: 4648, fault: clog, lasting_ms: 1506, targets: [n1, n2, n3]}
- {at_ms: 1825, fault: partition, lasting_ms: 485, isolated: [leader], hears: false, heard: false, clients: false}
- {at_ms: 1825, fault: ambush, lasting_ms: 1859, cue: votes, blow: partition, victim: leader, down_ms: 768, times: 1, skip: 0, late_ms: 0, fate: torn, writes: 0}
- {at_ms: 4303, fault: kill, lasting_ms: 810, target: leader}
- {at_ms: 4303, fault: ambush, lasting_ms: 4960, cue: rejects_entries, blow: power_failure, victim: all, down_ms: 1647, times: 5, skip: 0, late_ms: 0, fate: lost, writes: 0}
heal_ms: 9263
end_ms: 22263
