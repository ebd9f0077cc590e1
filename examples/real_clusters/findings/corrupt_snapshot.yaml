# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3}
clients:
- {at_ms: 0, do: add_stream}
- {at_ms: 0, do: publish, client: p1, count: 60}
faults:
- {at_ms: 2000, fault: hand_over, lasting_ms: 0, stream: ORDERS, to: n1}
- {at_ms: 4000, fault: lame_duck, lasting_ms: 1500, target: n2, grace_ms: 1000}
- {at_ms: 9000, fault: bit_flips, lasting_ms: 500, target: n2, files: streams, bits: 1}
heal_ms: 10000
end_ms: 40000
known_failure:
  id: corrupt-snapshot
  title: A replica with a corrupt Raft snapshot does not start, and is not repaired from its peers.
  harms:
  - A replica stayed 60 messages behind its peers.
