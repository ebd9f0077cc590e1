# Checker: L4 reported an election that completed a requested handover, which had waited for a wiped server.
scenario: configurations
seed: 3941287956
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 10}
clients:
- {at_ms: 1200, do: vary, client: v1, count: 60, every_ms: 70, stream: V1, replicas: 3, config: {allow_batched: true}, headers: [{Nats-Msg-Id: ''}, {Nats-Expected-Last-Sequence: '0'}, {}], requests: [[STREAM.PURGE.V1, {filter: v1.1, keep: 1}], [STREAM.PURGE.V1, {keep: 2}], [STREAM.UPDATE.V1, {name: V1, subjects: [v1.>], num_replicas: 3, allow_batched: true, compression: s2, consumer_limits: {inactive_threshold: 3000000000}, allow_direct: true, allow_atomic: true, subject_transform: {src: v1.0, dest: v1.1}, first_seq: 1099511627776, allow_msg_ttl: true, retention: limits, max_consumers: 2, mirror_direct: true, discard: old, max_msgs_per_subject: 1, republish: {src: v1.>, dest: again.v1.>}, subject_delete_marker_ttl: 1000000000}]], keys: 3, padding: 0}
faults:
- {at_ms: 3898, fault: lost_disk, lasting_ms: 50, target: n3}
- {at_ms: 4320, fault: hand_over, lasting_ms: 0, stream: V1, to: n3}
- {at_ms: 4538, fault: lost_disk, lasting_ms: 50, target: n3}
- {at_ms: 4799, fault: hand_over, lasting_ms: 0, stream: V1, to: n3}
- {at_ms: 4576, fault: hand_over, lasting_ms: 73, to: n3}
heal_ms: 5200
end_ms: 13200
