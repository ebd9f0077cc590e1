# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3, sync_interval: always}
clients:
- {at_ms: 0, do: add_stream}
- {at_ms: 0, do: publish, client: p1, count: 40}
- {at_ms: 4000, do: purge, keep: 1}
faults:
- {at_ms: 2000, fault: hand_over, lasting_ms: 0, stream: ORDERS, to: n1}
- {at_ms: 7000, fault: kill, lasting_ms: 500, target: n2}
heal_ms: 8000
end_ms: 38000
known_failure:
  id: undone-purge
  title: A restarted replica does not replay a purge that has the option keep, so it holds the purged messages.
  harms:
  - The replicas of a stream differ in 15 messages.
  - The cluster undid 1 confirmed removal.
