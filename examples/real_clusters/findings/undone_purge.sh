#!/usr/bin/env bash
# Purged messages return on a replica after its server is killed.
. "$(dirname "$0")/cluster.sh"

sync_interval=always
start 1 2 3
retry nats stream add ORDERS --subjects 'orders.>' --defaults --replicas 3
lead 1 stream ORDERS
retry nats pub --jetstream orders.new hello --count 10
retry nats stream purge ORDERS --keep 1 --force
retry nats pub --jetstream orders.new hello
sleep 2
crash 2
start 2
lead 2 stream ORDERS
expect "messages on n2" 2 "$(count 2)"
