# P4: a disk put a whole record into the file of another stream, and that stream served the message.
scenario: damage
seed: 1649195140
setup: {servers: 1, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 200, snapshot_part: 4096}
clients:
- {at_ms: 600, do: add_stream, stream: S1, replicas: 1}
- {at_ms: 600, do: add_stream, stream: S2, replicas: 1}
- {at_ms: 600, do: add_consumer, stream: S1, consumer: pushed, config: {deliver_group: clerks}}
- {at_ms: 600, do: add_consumer, stream: S2, consumer: d}
- {at_ms: 0, do: publish, client: p1, count: 46, every_ms: 20, ids: own, again_one_in: 5, stream: S1, subject: s1.a, padding: 0}
- {at_ms: 0, do: publish, client: q1, count: 31, every_ms: 20, ids: none, again_one_in: 5, again_after_ms: 88, stream: S2, subject: s2.a, padding: 100}
- {at_ms: 0, do: work, client: q2, batch: 2, work_ms: 0, progress_ms: 100, nak_one_in: 7, nak_delay_ms: 1, term_one_in: 0, forget_one_in: 0, is_deaf: false, stream: S1, consumer: pushed, nak_again: 1}
- {at_ms: 0, do: pull, client: p3, batch: 2, work_ms: 1, stream: S2, consumer: d}
- {at_ms: 600, do: add_stream, stream: COPIES, replicas: 1, sources: [S2]}
- {at_ms: 600, do: send, client: o1, count: 20, every_ms: 50, stream: OWN, replicas: 1, keys: 10, text: own, headers: {Nats-Schedule: '@every 1s', Nats-Schedule-Target: own.done.in_time}, config: {allow_msg_schedules: true, storage: file}, fast: false, erase_one_in: 0}
faults:
- {at_ms: 3452, fault: stale_restore, lasting_ms: 141, target: n1, files: logs}
- {at_ms: 1816, fault: kill, lasting_ms: 141, target: n1}
- {at_ms: 2260, fault: bit_flips, lasting_ms: 165, target: n1, files: votes, bits: 1}
- {at_ms: 3216, fault: misdirected_writes, lasting_ms: 363, target: n1, count: 50}
heal_ms: 3596
end_ms: 21596
