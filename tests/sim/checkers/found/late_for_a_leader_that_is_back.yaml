# P5: publishes that a cut had held up reached a leader that had handed over meanwhile, and led again (CLU-PUB-005).
scenario: anything
seed: 2582361646
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 1000}
clients:
- {at_ms: 600, do: add_stream, stream: S1, replicas: 3}
- {at_ms: 0, do: burst, client: b1, count: 1, every_ms: 150, size: 4, atomic: false, stream: S1, headed_one_in: 0}
- {at_ms: 0, do: burst, client: b2, count: 17, every_ms: 100, size: 3, atomic: false, stream: S1, headed_one_in: 0}
faults:
- {at_ms: 738, fault: partition, lasting_ms: 1494, isolated: [leader], hears: false, heard: true, clients: false}
- {at_ms: 2254, fault: step_down, lasting_ms: 150, every_ms: 100}
heal_ms: 2564
end_ms: 10564
