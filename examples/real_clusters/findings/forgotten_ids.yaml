# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3}
clients:
- {at_ms: 0, do: add_stream, config: {retention: interest}}
- {at_ms: 0, do: add_consumer}
- {at_ms: 0, do: pull, client: c1}
- {at_ms: 0, do: publish, client: p1, count: 3, ids: shared}
- {at_ms: 8000, do: publish, client: p2, count: 3, ids: shared}
faults:
- {at_ms: 6000, fault: lame_duck, lasting_ms: 1500, target: n1, grace_ms: 1000}
- {at_ms: 6000, fault: lame_duck, lasting_ms: 1500, target: n2, grace_ms: 1000}
- {at_ms: 6000, fault: lame_duck, lasting_ms: 1500, target: n3, grace_ms: 1000}
heal_ms: 8000
end_ms: 38000
known_failure:
  id: forgotten-ids
  title: A restarted or new replica forgets the IDs of removed messages, so the stream accepts their duplicates.
  harms:
  - Deduplication failed for 3 publishes.
