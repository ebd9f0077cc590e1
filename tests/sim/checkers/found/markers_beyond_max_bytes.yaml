# Core: num_pending dropped for a delete marker that max_bytes removed in the log entry that created it.
scenario: configurations
setup: {servers: 1}
clients:
- {at_ms: 100, do: vary, client: v1, count: 3, every_ms: 1, stream: V1, replicas: 1, config: {subject_delete_marker_ttl: 2000000000, max_age: 500000000, max_bytes: 109}, consumers: [{name: c, durable_name: c, ack_policy: explicit, deliver_subject: out, pause_until: '2027-01-01T00:00:00Z'}]}
heal_ms: 1600
end_ms: 1700
