# P2: n1 lost its disk, and formed a majority with n3, a former leader that did not know of the newer term yet.
scenario: workloads
seed: 3671598952
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 50}
clients:
- {at_ms: 1200, do: add_stream, stream: ORDERS, replicas: 3}
- {at_ms: 1200, do: add_stream, stream: KEYS, replicas: 3}
- {at_ms: 29900, do: publish, client: p1, count: 20, every_ms: 20, stream: KEYS, subject: keys.a}
- {at_ms: 29900, do: publish, client: p2, count: 20, every_ms: 20, stream: KEYS, subject: keys.a}
faults:
- {at_ms: 30838, fault: lost_disk, lasting_ms: 181, target: n1}
- {at_ms: 27040, fault: partition, lasting_ms: 1377, isolated: [leader], hears: false, heard: false, clients: false}
- {at_ms: 29169, fault: partition, lasting_ms: 1946, isolated: [leader], hears: false, heard: false, clients: false}
heal_ms: 31019
end_ms: 39019
