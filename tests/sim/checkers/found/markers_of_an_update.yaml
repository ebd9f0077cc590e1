# Core: consumers did not count the delete markers that an update created by lowering max_age.
scenario: configurations
setup: {servers: 1}
clients:
- {at_ms: 100, do: vary, client: v1, count: 4, every_ms: 300, stream: V1, replicas: 1, config: {subject_delete_marker_ttl: 2000000000}, consumers: [{name: c, durable_name: c, ack_policy: explicit, deliver_subject: out, pause_until: '2027-01-01T00:00:00Z'}], requests: [[STREAM.UPDATE.V1, {name: V1, subjects: [v1.>], subject_delete_marker_ttl: 2000000000, max_age: 200000000}]]}
heal_ms: 1600
end_ms: 1700
