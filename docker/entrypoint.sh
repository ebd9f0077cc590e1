#!/bin/sh
# Accepts the command lines of both nats:latest and nats:alpine. `exec` makes the server PID 1, so it gets signals.
set -e

if [ "$#" -eq 0 ]; then
    # The two official images read different files by default. Use the one that was replaced by a mount.
    if cmp -s /nats-server.conf /opt/refjs/default.conf; then
        exec nats-server --config /etc/nats/nats-server.conf
    fi
    exec nats-server --config /nats-server.conf
fi

case "$1" in
    -* | version | help) exec nats-server "$@" ;;
    *) exec "$@" ;;
esac
