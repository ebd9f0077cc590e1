# M5: a conversation stopped a server, the others did not notice, and placed a stream there.
scenario: conversations
seed: 2924495962
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 50}
clients:
- {at_ms: 5000, do: converse, client: x2, vectors: [CLU-MET-002/2]}
faults: []
heal_ms: 1
end_ms: 33750
