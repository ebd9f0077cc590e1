# core: an atomic batch that ended with an increment of a delete marker failed an assertion.
scenario: configurations
seed: 2530172736
setup: {servers: 1, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 20, tags: {n1: [any], n2: [any], n3: [any], n4: [any], n5: [any], n6: [any], n7: [any], n8: [any]}}
clients:
- {at_ms: 150, do: vary, client: v2, count: 60, every_ms: 70, stream: V2, replicas: 1, config: {max_bytes: 2000, subject_delete_marker_ttl: 1000000000, max_age: 1000000000, allow_msg_counter: true, allow_atomic: true, republish: {src: v2.>, dest: again.v2.>}, placement: {cluster: sim}, consumer_limits: {max_ack_pending: 5}, max_msgs_per_subject: 3}, headers: [{Nats-Incr: '+2'}, {Nats-Incr: '+2'}, {Nats-Incr: '+2', Nats-Rollup: SUB}, {Nats-Incr: '+2', Nats-Batch-Id: 'b{turn}', Nats-Batch-Sequence: '1'}, {Nats-Incr: '+2', Nats-Batch-Id: 'b{turn}', Nats-Batch-Sequence: '2', Nats-Batch-Commit: '1'}, {Nats-Incr: '+2'}, {Nats-Incr: '+1'}, {Nats-Incr: '+2', Nats-Batch-Id: 'b{turn}', Nats-Batch-Sequence: '1'}, {Nats-Incr: '+2', Nats-Batch-Id: 'b{turn}', Nats-Batch-Sequence: '2', Nats-Batch-Commit: eob}, {Nats-Incr: '+2', Nats-Expected-Last-Sequence: '0'}, {Nats-Incr: '+2', Nats-Rollup: sub}, {Nats-Incr: '+2', Nats-Msg-Id: same}, {Nats-Incr: '+2', Nats-Rollup: all}, {Nats-Incr: '+2', Nats-TTL: '0'}, {Nats-Incr: '+999999999999999999999999999999'}, {Nats-Incr: '-3'}], keys: 7, padding: 0}
faults: []
heal_ms: 3900
end_ms: 11900
