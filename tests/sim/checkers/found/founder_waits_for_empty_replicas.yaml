# R10: the only founder had not opened the stream, and then waited for two new replicas that had no log.
scenario: concurrent_admin
seed: 3281019374
setup: {servers: 5, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 200, tags: {n1: [east, west], n2: [east, west], n3: [east], n4: [east, west], n5: [west]}}
clients:
- {at_ms: 600, do: meddle, client: x1, count: 50, try_ms: 10200, every_ms: 3, wishes: 2172984777}
faults:
- {at_ms: 683, fault: quota, lasting_ms: 100, max_bytes: 10455, max_streams: 0, max_consumers: 0, restart: false, 'off': [n1, n5]}
heal_ms: 779
end_ms: 23779
