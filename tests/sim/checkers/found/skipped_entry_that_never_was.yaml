# core: the observer failed when a single replica skipped a log entry that it might have lost.
scenario: corruption
seed: 648985301
setup: {servers: 1, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 200}
clients:
- {at_ms: 1200, do: add_stream, stream: S2, replicas: 1, config: {storage: memory}}
faults:
- {at_ms: 1378, fault: bit_flips, lasting_ms: 106, target: n1, files: votes, bits: 2}
heal_ms: 1524
end_ms: 19524
