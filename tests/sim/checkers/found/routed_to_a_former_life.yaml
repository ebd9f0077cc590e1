# P4: publishes that a cut had held up reached a server that had been restarted since.
scenario: anything
seed: 650415678
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 10, snapshot_part: 4096}
clients:
- {at_ms: 600, do: add_stream, stream: S1, replicas: 3, config: {duplicate_window: 300000000}}
- {at_ms: 600, do: add_consumer, stream: S1, consumer: pushed, config: {deliver_subject: out.s1}}
- {at_ms: 0, do: publish, client: p1, count: 26, every_ms: 5, ids: own, again_one_in: 5, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 0, do: work, client: q1, batch: 2, work_ms: 1, progress_ms: 0, nak_one_in: 0, nak_delay_ms: 0, term_one_in: 0, forget_one_in: 0, is_deaf: true, stream: S1, consumer: pushed, nak_again: 2}
faults:
- {at_ms: 1839, fault: kill, lasting_ms: 132, target: leader}
- {at_ms: 1386, fault: step_down, lasting_ms: 300, every_ms: 100}
- {at_ms: 1687, fault: partition, lasting_ms: 1371, isolated: [leader], hears: false, heard: false, clients: false}
- {at_ms: 3146, fault: step_down, lasting_ms: 150, every_ms: 100}
heal_ms: 3285
end_ms: 11285
