# Checker: M5 did not know that a cluster looks for a stream before it decodes the request.
scenario: traces_small
seed: 4215756856
setup: {servers: 3, latency_ns: 50000, weather: {jitter_ns: 10000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 3}
clients:
- {at_ms: 5000, do: play, client: x1, scripts: [recorded/streams/730], replicas: 3, restarts: 0, ending: kill}
faults: []
heal_ms: 1
end_ms: 14500
