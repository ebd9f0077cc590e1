#!/usr/bin/env bash
# One replica of a work queue keeps messages that were acknowledged.
. "$(dirname "$0")/cluster.sh"

start 1 2 3
retry nats stream add ORDERS --subjects 'orders.>' --defaults --replicas 3 --retention work
retry nats consumer add ORDERS worker --pull --defaults
retry nats pub --jetstream orders.new hello --count 5
lead 1 stream ORDERS
lead 2 consumer ORDERS worker
crash 1
via 2 nats consumer next ORDERS worker --count 5 --ack --raw # The stream has no leader now.
sleep 1
shut_down 2 3
start 2 3
lead 2 stream ORDERS
start 1
sleep 30
expect "messages on n1, n2 and n3" "0 0 0" "$(count 1) $(count 2) $(count 3)"
