# M8: a server whose account had no JetStream refused a step-down, which the leader then carried out.
scenario: concurrent_admin
seed: 899697314
setup: {servers: 5, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 200, tags: {n1: [west], n2: [east, west], n3: [west], n4: [east], n5: [west]}}
clients:
- {at_ms: 1200, do: meddle, client: x1, count: 50, try_ms: 10200, every_ms: 20, wishes: 4158822759}
faults:
- {at_ms: 1284, fault: quota, lasting_ms: 96, max_bytes: 2018, max_streams: 2, max_consumers: 1, restart: false, 'off': [n3, n5]}
heal_ms: 1409
end_ms: 24409
