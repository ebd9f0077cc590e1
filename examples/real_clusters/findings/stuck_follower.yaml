# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3}
clients:
- {at_ms: 0, do: add_stream}
- {at_ms: 0, do: publish, client: p1, count: 300, every_ms: 50}
- {at_ms: 0, do: burst, client: b1, count: 80, every_ms: 400}
faults:
- {at_ms: 2000, fault: hand_over, lasting_ms: 0, stream: ORDERS, to: n1}
- {at_ms: 4000, fault: lame_duck, lasting_ms: 4200, target: n3, grace_ms: 500}
- {at_ms: 8000, fault: kill, lasting_ms: 700, target: n2}
- {at_ms: 8000, fault: partition, lasting_ms: 22000, isolated: [n1], hears: true}
heal_ms: 30000
end_ms: 60000
