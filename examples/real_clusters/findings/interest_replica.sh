#!/usr/bin/env bash
# A new replica of an interest stream lacks the messages that a consumer has not received yet.
. "$(dirname "$0")/cluster.sh"

start 1 2 3
retry nats stream add ORDERS --subjects 'orders.>' --defaults --replicas 2 --retention interest
retry nats consumer add ORDERS worker --pull --defaults
retry nats pub --jetstream orders.new hello --count 5
sleep 2
for n in 1 2 3; do if [ "$(count $n)" = 0 ]; then new=$n; else old=$n; fi; done
nats --user admin --password admin request '$JS.API.ACCOUNT.STREAM.MOVE.$G.ORDERS' "{\"server\": \"n$old\"}" > /dev/null
sleep 8
expect "messages on the new replica" 5 "$(count "$new")"
