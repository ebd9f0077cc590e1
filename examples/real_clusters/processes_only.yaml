# All servers are killed together, five times. No file is damaged, but the whole stream disappears.
# Affects nats-server 2.10.22: https://github.com/nats-io/nats-server/issues/6888
scenario: leader_crash
seed: 1
setup: {servers: 3, sync_interval: always}
clients:
- {at_ms: 0, do: add_stream, replicas: 3}
- {at_ms: 0, do: publish, client: p1, count: 300, every_ms: 200}
faults:
- {at_ms: 8000, lasting_ms: 500, fault: kill, target: n1}
- {at_ms: 8000, lasting_ms: 500, fault: kill, target: n2}
- {at_ms: 8000, lasting_ms: 500, fault: kill, target: n3}
- {at_ms: 14000, lasting_ms: 500, fault: kill, target: n1}
- {at_ms: 14000, lasting_ms: 500, fault: kill, target: n2}
- {at_ms: 14000, lasting_ms: 500, fault: kill, target: n3}
- {at_ms: 20000, lasting_ms: 500, fault: kill, target: n1}
- {at_ms: 20000, lasting_ms: 500, fault: kill, target: n2}
- {at_ms: 20000, lasting_ms: 500, fault: kill, target: n3}
- {at_ms: 26000, lasting_ms: 500, fault: kill, target: n1}
- {at_ms: 26000, lasting_ms: 500, fault: kill, target: n2}
- {at_ms: 26000, lasting_ms: 500, fault: kill, target: n3}
- {at_ms: 32000, lasting_ms: 500, fault: kill, target: n1}
- {at_ms: 32000, lasting_ms: 500, fault: kill, target: n2}
- {at_ms: 32000, lasting_ms: 500, fault: kill, target: n3}
heal_ms: 34000
end_ms: 80000
