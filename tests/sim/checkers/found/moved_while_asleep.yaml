# P16: a stream went to other servers that a server had not opened since its start, for its account had no JetStream.
scenario: meddling
seed: 3725082381
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 20, tags: {n1: [east], n2: [west], n3: [east]}}
clients:
- {at_ms: 600, do: meddle, client: x1, count: 50, try_ms: 10200, every_ms: 3, wishes: 1771360838}
faults:
- {at_ms: 1313, fault: quota, lasting_ms: 134, max_bytes: 1748, max_streams: 0, max_consumers: 1, restart: false, 'off': [n1, n2, n3]}
- {at_ms: 700, fault: kill, lasting_ms: 645, target: leader}
heal_ms: 1457
end_ms: 24457
