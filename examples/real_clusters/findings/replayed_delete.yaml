# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3}
clients:
- {at_ms: 0, do: add_stream}
- {at_ms: 2000, do: delete_messages, first: 1}
- {at_ms: 3000, do: publish, client: p1, count: 5}
faults:
- {at_ms: 7000, fault: kill, lasting_ms: 500, target: n2}
heal_ms: 8000
end_ms: 38000
known_failure:
  id: replayed-delete
  title: A killed replica replays a failed message delete, and deletes the message that has since got that sequence.
  harms:
  - At least one replica lost 1 acknowledged message.
  - The replicas of a stream differ in 1 message.
