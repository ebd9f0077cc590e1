# One bit flips in the metadata snapshot on two of five servers, and one of them deletes its replica as an orphan.
# The earlier clean restarts make those servers write a snapshot. One of them becomes the metadata leader,
# because n3 lags and the other two servers are down.
# Affects nats-server 2.12.1: https://github.com/nats-io/nats-server/issues/7556
scenario: damaged_disk
seed: 9 # With this seed, `last` selects the snapshot on both servers.
setup: {servers: 5, sync_interval: always}
clients:
- {at_ms: 0, do: add_stream, replicas: 5}
- {at_ms: 0, do: publish, client: p1, count: 500, every_ms: 200}
faults:
- {at_ms: 6000, lasting_ms: 3000, fault: lame_duck, target: n1, grace_ms: 2500}
- {at_ms: 6000, lasting_ms: 3000, fault: lame_duck, target: n2, grace_ms: 2500}
- {at_ms: 12000, lasting_ms: 15000, fault: kill, target: n3}
- {at_ms: 21000, lasting_ms: 1, fault: hand_over}
- {at_ms: 25000, lasting_ms: 20000, fault: kill, target: n4}
- {at_ms: 25000, lasting_ms: 20000, fault: kill, target: n5}
- {at_ms: 25000, lasting_ms: 500, fault: bit_flips, target: n1, files: meta, bits: 1, last: true}
- {at_ms: 25000, lasting_ms: 500, fault: bit_flips, target: n2, files: meta, bits: 1, last: true}
heal_ms: 45000
end_ms: 85000
