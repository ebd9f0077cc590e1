# power_failure: All servers lose power: what was acknowledged since the last sync is gone.
# What happened in a simulated run. Again: refjs sim replay FILE; changed: refjs sim run --plan FILE
scenario: gallery/power_failure
seed: 1
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false}
clients:
- {at_ms: 15000, do: publish, client: p1, count: 8, every_ms: 3500, ids: none, again_one_in: 0, stream: ORDERS, padding: 0}
faults:
- {at_ms: 28000, fault: power_failure, lasting_ms: 1000, targets: [n1, n2, n3], fate: lost, writes: 0}
heal_ms: 31000
end_ms: 61000
came_to: {verdict: safety, history: 439e6d1273424a3430a88a5e27a043af11da42c12f0d4a985e05cfbf74e12c97, violated: [P2, P3, R5]}

