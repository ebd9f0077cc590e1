# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3}
clients:
- {at_ms: 0, do: add_stream, config: {max_msgs_per_subject: 20}}
- {at_ms: 0, do: publish, client: p1, count: 40, every_ms: 20}
- {at_ms: 8000, do: publish, client: p2, count: 60, every_ms: 20}
faults:
- {at_ms: 2000, fault: hand_over, lasting_ms: 0, stream: ORDERS, to: n1}
- {at_ms: 2000, fault: hand_over, lasting_ms: 0, to: n1}
- {at_ms: 4000, fault: lame_duck, lasting_ms: 700, target: n2, grace_ms: 500}
- {at_ms: 6000, fault: bit_flips, lasting_ms: 700, target: n2, files: streams, bits: 1, last: true}
heal_ms: 10000
end_ms: 40000
known_failure:
  id: corrupt-block
  title: A replica with a flipped bit in a message block cannot read or extend that block, and is not repaired.
  harms:
  - At least one replica lost 20 acknowledged messages.
  - The replicas of a stream differ in 20 messages.
