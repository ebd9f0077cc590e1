# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3}
clients:
- {at_ms: 0, do: add_stream}
- {at_ms: 0, do: publish, client: p1, count: 250, every_ms: 100}
- {at_ms: 0, do: add_consumer}
- {at_ms: 0, do: pull, client: c1}
- {at_ms: 5100, do: purge}
faults:
- {at_ms: 2000, fault: hand_over, lasting_ms: 0, stream: ORDERS, to: n3}
- {at_ms: 5000, fault: pause, lasting_ms: 14000, target: n1}
heal_ms: 20000
end_ms: 50000
known_failure:
  id: late-purge
  title: A purge that waited on an unreachable server is applied after its retry, and removes later messages.
  harms:
  - At least one replica lost 62 acknowledged messages.
