#!/usr/bin/env bash
# A purged key gets an old value back on a replica after its server is killed.
. "$(dirname "$0")/cluster.sh"

start 1 2 3
retry nats kv add CONFIG --history 2 --replicas 3
retry nats kv put CONFIG other kept
for value in 1 2 3; do retry nats kv put CONFIG key $value; done
retry nats kv purge CONFIG key --force
sleep 2
crash 2
start 2
lead 2 stream KV_CONFIG
expect "messages on n2 (the other key and the purge marker)" 2 "$(count 2)"
