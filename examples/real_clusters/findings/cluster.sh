# Runs the servers n1, n2 and n3 on loopback, in a new temporary folder. Each script beside this file sources it.
# It needs bash, curl and the `nats` command. NATS_SERVER names the server (default: nats-server), and the servers
# use nine ports above PORT (default: 14220). A script exits with 1 if its failure occurred, with 0 if it did not,
# and with 3 if its steps could not be played.
set -eu
server=${NATS_SERVER:-nats-server} port=${PORT:-14220} pids=()
for ((each = port + 1; each <= port + 9; each++)); do # The steps must not reach another server.
  if (: < "/dev/tcp/127.0.0.1/$each") 2>/dev/null; then echo "Port $each is in use; set PORT." >&2; exit 3; fi
done
work=$(mktemp -d)
echo "The logs and stores are in $work."
failure_code=3 # Any command that fails ends the script, but only `expect` shows the failure.
trap 'code=$?; kill -KILL ${pids[*]:-} 2>/dev/null || true; [ "$code" = 0 ] || exit "$failure_code"' EXIT
# The client ignores the user's own settings, which may name another cluster.
unset "${!NATS_@}"
url=127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2)),127.0.0.1:$((port + 3))
nats() { command nats --no-context --server "$url" "$@"; }
via() { url=127.0.0.1:$((port + $1)) "${@:2}"; } # via 2 COMMAND: connect only to n2

start() { # start 1 2 3
  for n; do
    cat > "$work/n$n.conf" <<EOF
server_name: n$n, listen: 127.0.0.1:$((port + n)), http: 127.0.0.1:$((port + 3 + n))
jetstream { store_dir: "$work/n$n", sync_interval: "${sync_interval:-2m}" }
accounts { \$SYS { users: [{user: admin, password: admin}] } }
cluster { name: test, listen: 127.0.0.1:$((port + 6 + n))
  routes: ["nats://127.0.0.1:$((port + 7))", "nats://127.0.0.1:$((port + 8))", "nats://127.0.0.1:$((port + 9))"] }
EOF
    "$server" -c "$work/n$n.conf" >> "$work/n$n.log" 2>&1 &
    pids[n]=$!
  done
}
signal() { for n in "${@:2}"; do kill "-$1" "${pids[n]}"; done; } # signal STOP 1 2
reap() { for n; do wait "${pids[n]}" || true; unset "pids[n]"; done 2>/dev/null; }
crash() { signal KILL "$@"; reap "$@"; }
shut_down() { signal INT "$@"; reap "$@"; }

retry() { # Repeats a command until it succeeds, for example during an election.
  for _ in $(seq 40); do "$@" > "$work/output" 2>&1 && return; sleep 1; done
  { echo "This step failed: $*"; cat "$work/output"; } >&2
  exit 3
}
leads() { [[ $(nats "${@:2}" --json) == *"\"leader\": \"n$1\""* ]]; }
try_to_lead() { leads "$1" "$2" info "${@:3}" || { nats "$2" cluster step-down "${@:3}" --preferred "n$1"; false; }; }
lead() { retry try_to_lead "$@"; } # lead 2 stream ORDERS: make n2 the leader
count() { curl -sf --noproxy '*' "127.0.0.1:$((port + 3 + $1))/jsz" | sed -n 's/^  "messages": \([0-9]*\).*/\1/p'; }

flip() { # flip FILE OFFSET MASK. A negative offset counts from the end of the file.
  local at=$(($2 < 0 ? $(wc -c < "$1") + $2 : $2))
  printf '%b' "\\0$(printf %o $(($(od -An -tu1 -j "$at" -N1 "$1") ^ $3)))" |
    dd of="$1" bs=1 seek="$at" conv=notrunc 2>/dev/null
}
expect() { # expect WHAT EXPECTED ACTUAL
  echo "$1: expected $2, got ${3:-nothing}"
  [ "$2" = "$3" ] || { failure_code=1; exit 1; }
}
