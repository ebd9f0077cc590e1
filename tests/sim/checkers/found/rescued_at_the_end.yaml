# M3: a cluster that was rescued just before the end had no time to give its stream other servers.
scenario: damage
seed: 3059244787
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 20, snapshot_part: 4096}
clients:
- {at_ms: 600, do: add_stream, stream: S1, replicas: 3}
faults:
- {at_ms: 2171, fault: replace, lasting_ms: 125, target: n2, remove_ms: 500}
- {at_ms: 2102, fault: replace, lasting_ms: 125, target: n3, remove_ms: 500}
heal_ms: 2279
end_ms: 20279
