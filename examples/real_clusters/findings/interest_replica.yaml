# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 4, sync_interval: always}
clients:
- {at_ms: 0, do: add_stream, replicas: 2, config: {retention: interest}}
- {at_ms: 0, do: add_consumer}
- {at_ms: 3000, do: publish, client: p1, count: 5}
faults:
- {at_ms: 7000, fault: move, lasting_ms: 0, target: leader}
heal_ms: 8000
end_ms: 38000
known_failure:
  id: interest-replica
  title: A new replica of an interest stream drops messages that a consumer still needs.
  harms:
  - At least one replica lost 5 acknowledged messages.
  - The replicas of a stream differ in 5 messages.
