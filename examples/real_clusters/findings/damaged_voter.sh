#!/usr/bin/env bash
# Two flipped bits on one server lose acknowledged messages, and their sequences are used again.
. "$(dirname "$0")/cluster.sh"

sync_interval=always
start 1 2 3
retry nats stream add ORDERS --subjects 'orders.>' --defaults --replicas 3
lead 1 stream ORDERS
crash 3
retry nats pub --jetstream orders.new 'old {{Count}}' --count 40
sleep 1
crash 1 2
flip "$work"/n2/jetstream/\$SYS/_js_/S-R3F-*/msgs/*.blk 1208 4 # the stream's Raft log
flip "$work"/n2/jetstream/\$G/streams/ORDERS/msgs/1.blk 24 32
start 2 3
retry nats pub --jetstream orders.new 'new {{Count}}' --count 40
start 1
sleep 10
expect "acknowledged messages on n3" 80 "$(count 3)"
