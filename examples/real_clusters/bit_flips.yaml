# Two bits flip in each stream file of one of five servers. That server can no longer read acknowledged
# messages, and its peers do not repair it. The earlier clean restart makes the server compact its Raft log.
# Affects nats-server 2.12.1: https://github.com/nats-io/nats-server/issues/7549
scenario: damaged_disk
seed: 1
setup: {servers: 5, sync_interval: always}
clients:
- {at_ms: 0, do: add_stream, replicas: 5}
- {at_ms: 0, do: publish, client: p1, count: 100, every_ms: 20}
- {at_ms: 20000, do: publish, client: p2, count: 100, every_ms: 200}
faults:
- {at_ms: 10000, lasting_ms: 3000, fault: lame_duck, target: n1, grace_ms: 2500}
- {at_ms: 18000, lasting_ms: 500, fault: bit_flips, target: n1, files: streams, bits: 2}
heal_ms: 19000
end_ms: 49000
