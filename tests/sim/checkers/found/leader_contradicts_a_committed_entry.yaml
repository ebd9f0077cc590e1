# Core: a follower failed an assertion after two damaged servers had elected a leader that lacked a committed entry.
scenario: corruption
seed: 7011203
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 200, snapshot_part: 4096, unique_tag: '', without_jetstream: 0}
clients:
- {at_ms: 300, do: add_stream, stream: S1, replicas: 3, config: {max_age: 200000000}}
- {at_ms: 0, do: publish, client: p1, count: 1, every_ms: 200, ids: none, again_one_in: 5, stream: S1, subject: s1.a, padding: 0}
faults:
- {at_ms: 1451, fault: truncation, lasting_ms: 187, target: n3, files: logs, bytes_max: 455}
- {at_ms: 1109, fault: kill, lasting_ms: 227, target: n3}
- {at_ms: 1400, fault: misdirected_writes, lasting_ms: 139, target: n2, count: 10}
- {at_ms: 971, fault: kill, lasting_ms: 139, target: n2}
heal_ms: 1844
end_ms: 19844
