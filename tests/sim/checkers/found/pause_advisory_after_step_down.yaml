# M5: a new leader repeated the advisory of a paused consumer.
scenario: traces
seed: 3752796816
setup: {servers: 3, latency_ns: 50000, weather: {jitter_ns: 10000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 10, exact_clocks: true}
clients:
- {at_ms: 5000, do: play, client: x1, scripts: [recorded/consumers/282], replicas: 3, restarts: 0, ending: step_down, steps: [1, 2, 4, 20, 23], restart_before: [23]}
faults: []
heal_ms: 1
end_ms: 20500
