#!/usr/bin/env bash
# A former leader does not catch up, so the stream has only two current replicas.
. "$(dirname "$0")/cluster.sh"

start 1 2 3
retry nats stream add ORDERS --subjects 'orders.>' --defaults --replicas 3
lead 1 stream ORDERS
retry nats pub --jetstream orders.new hello --count 20
shut_down 3
retry nats pub --jetstream orders.new hello --count 20
crash 2
via 1 nats pub orders.new uncommitted --count 20 --quiet # These reach only the log of n1.
signal STOP 1
start 2 3
retry via 2 nats pub --jetstream orders.new hello --count 20
signal CONT 1
sleep 30
expect "messages on n1" "$(count 2)" "$(count 1)"
