# Bit flips shorten one server's Raft log. That server and a lagging server then elect a leader that lacks
# acknowledged messages, and sequence numbers are reused.
# Affects nats-server 2.12.1: https://github.com/nats-io/nats-server/pull/7587
scenario: damaged_disk
seed: 1
setup: {servers: 3, sync_interval: always}
clients:
- {at_ms: 0, do: add_stream, replicas: 3}
- {at_ms: 10000, do: publish, client: p1, count: 40, every_ms: 20}
- {at_ms: 35000, do: publish, client: p2, count: 100, every_ms: 200}
faults:
- {at_ms: 4000, lasting_ms: 18000, fault: kill, target: n3}
- {at_ms: 20000, lasting_ms: 2000, fault: bit_flips, target: n2, files: streams, bits: 2}
- {at_ms: 20000, lasting_ms: 25000, fault: kill, target: n1}
heal_ms: 45000
end_ms: 75000
known_failure:
  id: damaged-voter
  title: A server whose Raft log is damaged still votes, so a leader can be elected that lacks acknowledged messages.
  harms:
  - At least one replica lost 67 acknowledged messages.
  - A sequence number was reused for 36 messages.
  - A stream stored 33 messages out of order.
  - A replica stayed 67 messages behind its peers.
