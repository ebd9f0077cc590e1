# M5: a schedule for the first minute of the year fired while servers restarted; runs begin then.
scenario: scripts
seed: 2684642931
setup: {servers: 3, latency_ns: 50000, weather: {jitter_ns: 10000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 10}
clients:
- {at_ms: 5000, do: play, client: x1, scripts: [streams/schedules/*/5 0 0 1 JAN mon], replicas: 3, restarts: 2, ending: power}
faults: []
heal_ms: 1
end_ms: 20500
