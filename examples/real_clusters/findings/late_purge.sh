#!/usr/bin/env bash
# A purge that has timed out removes messages that were acknowledged after its successful retry.
. "$(dirname "$0")/cluster.sh"

start 1 2 3
retry nats stream add ORDERS --subjects 'orders.>' --defaults --replicas 3
lead 3 stream ORDERS
exec 3<> "/dev/tcp/127.0.0.1/$((port + 1))" # `nats` could not connect to n1 once it is paused.
printf 'CONNECT {}\r\n' >&3
sleep 1
signal STOP 1
printf 'PUB $JS.API.STREAM.PURGE.ORDERS reply 0\r\n\r\n' >&3 # This purge gets no response.
retry via 3 nats stream purge ORDERS --force
retry via 3 nats pub --jetstream orders.new hello --count 5
signal CONT 1
sleep 3
expect "messages on n3" 5 "$(count 3)"
