# P16: the files of a deleted stream came back by a power failure, when the metadata named it no more.
scenario: meddling
seed: 3026353579
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, quicker: 8, snapshot_entries: 5, tags: {n1: [west], n2: [east], n3: [east, west]}}
clients:
- {at_ms: 1200, do: meddle, client: x1, count: 50, try_ms: 14200, every_ms: 100, wishes: 4032987557}
faults:
- {at_ms: 3941, fault: rolling_restart, lasting_ms: 1242, targets: [n1, n2, n3], down_ms: 77, power: true}
- {at_ms: 2574, fault: partition, lasting_ms: 1322, isolated: [leader], hears: false, heard: false, clients: false}
- {at_ms: 2574, fault: ambush, lasting_ms: 1813, cue: rejects_entries, blow: power_failure, victim: others, down_ms: 22, times: 1, skip: 1, late_ms: 1, fate: torn, writes: 0}
heal_ms: 5071
end_ms: 28071
