# Checker: P17 judged a refusal by the old max_bytes, although the leader had already proposed the update.
scenario: configurations
seed: 7011244
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 50, tags: {n1: [any], n2: [any], n3: [any], n4: [any], n5: [any], n6: [any], n7: [any], n8: [any]}, small_sizes: [segments], unique_tag: '', without_jetstream: 0}
clients:
- {at_ms: 150, do: vary, client: v1, count: 60, every_ms: 50, stream: V1, replicas: 3, config: {allow_rollup_hdrs: true}, headers: [{}, {}, {Nats-Rollup: all}, {}, {Nats-Rollup: sub}, {Nats-Rollup: SUB}], requests: [[STREAM.UPDATE.V1, {name: V1, subjects: [v1.>], num_replicas: 3, allow_rollup_hdrs: true, metadata: {k: v}, description: e, subject_transform: {src: v1.>, dest: v1.>}, mirror_direct: true, allow_atomic: true, duplicate_window: 260000000, allow_msg_ttl: true, max_age: 1000000000}], [STREAM.UPDATE.V1, {name: V1, subjects: [v1.>], num_replicas: 3, allow_rollup_hdrs: true, storage: file, subject_transform: {src: v1.>, dest: dv1.>}, allow_direct: false, mirror_direct: true, duplicate_window: 170000000, compression: none, max_msgs_per_subject: 3}], [STREAM.MSG.DELETE.V1, {seq: 30, no_erase: true}], [STREAM.MSG.DELETE.V1, {seq: 8, no_erase: false}], [STREAM.PURGE.V1, {}], [STREAM.UPDATE.V1, {name: V1, subjects: [v1.>], num_replicas: 3, allow_rollup_hdrs: true, max_msgs_per_subject: 1, allow_msg_ttl: true, max_bytes: 160, first_seq: 2}], [STREAM.PURGE.V1, {keep: 2}], [STREAM.MSG.DELETE.V1, {seq: 4, no_erase: false}]], keys: 3, padding: 300}
faults:
- {at_ms: 1937, fault: ambush, lasting_ms: 553, cue: removes_a_file, blow: power_failure, victim: others, down_ms: 1, times: 1, skip: 0, late_ms: 20, fate: torn, writes: 0}
- {at_ms: 1937, fault: slow_disk, lasting_ms: 1106, target: n2, sync_ms: 79}
heal_ms: 3044
end_ms: 11044
