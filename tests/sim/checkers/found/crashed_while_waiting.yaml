# L3: a client that had crashed in its last burst counted as one that still waits.
scenario: anything
seed: 3396248611
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 10, snapshot_part: 512}
clients:
- {at_ms: 600, do: add_stream, stream: S1, replicas: 3}
- {at_ms: 0, do: burst, client: x3, count: 4, every_ms: 20, size: 2, atomic: false, stream: S1, together: true, headed_one_in: 0}
- {at_ms: 2601, do: crash, client: x3, lasting_ms: 100}
faults:
- {at_ms: 705, fault: replace, lasting_ms: 107, target: n1, remove_ms: 64}
heal_ms: 813
end_ms: 25813
