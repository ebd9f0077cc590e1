# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3}
clients:
- {at_ms: 0, do: add_stream, config: {retention: workqueue}}
- {at_ms: 0, do: add_consumer, consumer: c}
- {at_ms: 0, do: publish, client: p1, count: 40}
- {at_ms: 5200, do: pull, client: c1, consumer: c}
faults:
- {at_ms: 2000, fault: hand_over, lasting_ms: 0, stream: ORDERS, to: n1}
- {at_ms: 2000, fault: hand_over, lasting_ms: 0, stream: ORDERS, consumer: c, to: n2}
- {at_ms: 5000, fault: kill, lasting_ms: 3000, target: n1}
- {at_ms: 7000, fault: kill, lasting_ms: 500, target: n2}
- {at_ms: 7000, fault: kill, lasting_ms: 500, target: n3}
heal_ms: 9000
end_ms: 39000
known_failure:
  id: acked-message-kept
  title: After restarts, one replica of a work queue keeps messages that were acknowledged.
  harms:
  - The replicas of a stream differ in 21 messages.
  - A stream kept 21 messages after the last ack.
