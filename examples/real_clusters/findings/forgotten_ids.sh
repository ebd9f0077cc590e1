#!/usr/bin/env bash
# After a restart, a stream stores a duplicate within its duplicate window.
. "$(dirname "$0")/cluster.sh"

start 1 2 3
retry nats stream add ORDERS --subjects 'orders.>' --defaults --replicas 3 --retention interest --dupe-window 10m
retry nats consumer add ORDERS worker --pull --defaults
retry nats pub --jetstream orders.new hello --header Nats-Msg-Id:1
retry nats consumer next ORDERS worker --ack
sleep 2
shut_down 1 2 3
start 1 2 3
lead 1 stream ORDERS
retry nats pub --jetstream orders.new hello --header Nats-Msg-Id:1
expect "messages on n1" 0 "$(count 1)"
