#!/usr/bin/env bash
# A replica with a corrupt Raft snapshot stops receiving messages, and its peers do not repair it.
. "$(dirname "$0")/cluster.sh"

start 1 2 3
retry nats stream add ORDERS --subjects 'orders.>' --defaults --replicas 3
lead 1 stream ORDERS
retry nats pub --jetstream orders.new hello --count 5
shut_down 2 # This writes a snapshot.
flip "$work"/n2/jetstream/\$SYS/_js_/S-R3F-*/snapshots/snap.* 12 64
start 2
retry nats pub --jetstream orders.new hello --count 5
sleep 30
expect "messages on n2" 10 "$(count 2)"
