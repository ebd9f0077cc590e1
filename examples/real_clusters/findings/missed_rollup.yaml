# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 2918630700
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false}
clients:
- {at_ms: 0, do: add_stream, stream: S1, replicas: 3, config: {max_msgs_per_subject: 5, allow_rollup_hdrs: true}}
- {at_ms: 0, do: key_value, client: k2, count: 24, every_ms: 150, keys: 3, stream: S1}
faults:
- {at_ms: 4600, fault: lame_duck, lasting_ms: 700, target: n1, grace_ms: 500}
heal_ms: 5301
end_ms: 55300
