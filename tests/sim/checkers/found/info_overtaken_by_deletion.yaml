# P14: stream info that arrived just after the confirmation of a deletion was compared with an empty stream.
scenario: fuzz
seed: 744128234
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 200, snapshot_part: 512}
clients:
- {at_ms: 600, do: add_stream, stream: S1, replicas: 1}
- {at_ms: 0, do: publish, client: p1, count: 1, every_ms: 50, ids: own, again_one_in: 2, again_after_ms: 2670, stream: S1, subject: s1.b, padding: 0}
- {at_ms: 0, do: inspect, client: i1, every_ms: 200, stream: S1}
- {at_ms: 1774, do: delete, stream: S1}
faults:
- {at_ms: 707, fault: partition, lasting_ms: 1210, isolated: [leader], hears: false, heard: false, clients: false}
- {at_ms: 1945, fault: pause, lasting_ms: 264, target: leader, deaf: false}
heal_ms: 2362
end_ms: 10362
