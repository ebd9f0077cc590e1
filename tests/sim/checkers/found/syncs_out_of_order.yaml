# R13: of two syncs the earlier ended last, and the witness took its older ballot for the one on the disk.
scenario: raft_anything
seed: 1328382446
setup: {servers: 3, latency_ns: 15000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, snapshot_entries: 20}
clients: []
faults:
- {at_ms: 2044, fault: step_down, lasting_ms: 150, every_ms: 100}
- {at_ms: 2044, fault: ambush, lasting_ms: 2622, cue: hands_over, blow: pause, victim: itself, down_ms: 1376, times: 5, skip: 0, late_ms: 1, fate: lost, writes: 0}
heal_ms: 4666
end_ms: 18666
