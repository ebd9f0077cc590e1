#!/usr/bin/env bash
# One flipped bit makes a replica's other messages unreadable, including those that it stores later.
. "$(dirname "$0")/cluster.sh"

start 1 2 3
retry nats stream add ORDERS --subjects 'orders.>' --defaults --replicas 3 --max-msgs-per-subject 20
lead 1 stream ORDERS
retry nats pub --jetstream orders.new 'old {{Count}}' --count 40
shut_down 2
start 2
sleep 3
crash 2
flip "$work"/n2/jetstream/\$G/streams/ORDERS/msgs/1.blk -17 4
start 2
sleep 3
retry nats pub --jetstream orders.new 'new {{Count}}' --count 60
lead 2 stream ORDERS
expect "the last message on n2" "new 60" "$(nats stream get ORDERS 100 2>&1 | grep -E 'new 60|error')"
