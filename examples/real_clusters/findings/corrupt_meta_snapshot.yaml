# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, release: 2.15.4, tags: {n1: [a]}, unique_tag: '', without_jetstream: 0, real: true}
clients:
- {at_ms: 0, do: add_stream, stream: ORDERS, replicas: 1, config: {placement: {tags: [a]}}}
faults:
- {at_ms: 6500, fault: lame_duck, lasting_ms: 1000, target: n1, grace_ms: 500}
- {at_ms: 8000, fault: bit_flips, lasting_ms: 500, target: n1, files: meta, bits: 2}
heal_ms: 9000
end_ms: 59000
known_failure: {id: corrupt-meta-snapshot, title: 'A server with a corrupt metadata snapshot does not start, so its streams with one replica stay offline.', harms: [A server lost the stream or consumer of 1 confirmed creation.]}
