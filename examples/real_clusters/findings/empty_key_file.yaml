# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, release: 2.15.4, unique_tag: '', without_jetstream: 0, real: true}
clients:
- {at_ms: 4000, do: add_stream, stream: ORDERS, replicas: 3}
faults:
- {at_ms: 2000, fault: rekey, lasting_ms: 1000, targets: [n1, n2, n3], writes: 0}
- {at_ms: 6000, fault: power_failure, lasting_ms: 100, targets: [n1, n2, n3], fate: lost, writes: 0}
heal_ms: 9000
end_ms: 59000
known_failure: {id: empty-key-file, title: An encrypted server panics at its start after a power failure., harms: [A server process crashed or hung 6 times., The cluster left 1 Raft group without a leader.]}
