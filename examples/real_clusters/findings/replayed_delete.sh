#!/usr/bin/env bash
# A restarted replica deletes an acknowledged message.
. "$(dirname "$0")/cluster.sh"

start 1 2 3
retry nats stream add ORDERS --subjects 'orders.>' --defaults --replicas 3
nats stream rmm ORDERS 1 --force || true # This fails, because the stream is empty.
retry nats pub --jetstream orders.new hello
sleep 2
crash 2
start 2
lead 2 stream ORDERS
expect "messages on n2" 1 "$(count 2)"
