# M5: a mirror answered a direct get for its origin, which chance decides.
scenario: scripts
seed: 3592531766
setup: {servers: 1, latency_ns: 50000, weather: {jitter_ns: 10000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 10}
clients:
- {at_ms: 5000, do: play, client: x1, scripts: [mirror_answers.json], replicas: 1, restarts: 0, ending: kill}
faults: []
heal_ms: 1
end_ms: 25001
