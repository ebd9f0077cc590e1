# A server restarts with an empty disk and votes for a lagging server, so acknowledged messages are lost.
# Affects nats-server 2.10.25: https://github.com/nats-io/nats-server/pull/7038
scenario: damaged_disk
seed: 1
setup: {servers: 3, sync_interval: always}
clients:
- {at_ms: 0, do: add_stream, replicas: 3}
- {at_ms: 7000, do: publish, client: p1, count: 20, every_ms: 100}
- {at_ms: 35000, do: publish, client: p2, count: 100, every_ms: 200}
faults:
- {at_ms: 4000, lasting_ms: 18000, fault: kill, target: n3}
- {at_ms: 20000, lasting_ms: 2000, fault: lost_disk, target: n2}
- {at_ms: 20000, lasting_ms: 25000, fault: kill, target: n1}
heal_ms: 45000
end_ms: 75000
