# L2: a follower told that it holds all of a snapshot, its acceptance was lost, and the leader sent nothing any more.
scenario: raft_anything
seed: 3090037766
setup: {servers: 5, latency_ns: 5000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false, snapshot_entries: 10, snapshot_part: 128}
clients:
- {at_ms: 0, do: publish, client: p1, count: 66, every_ms: 20, ids: none, again_one_in: 0, stream: ORDERS, padding: 0}
- {at_ms: 0, do: publish, client: p2, count: 66, every_ms: 20, ids: none, again_one_in: 0, stream: ORDERS, padding: 0}
- {at_ms: 0, do: publish, client: p3, count: 100, every_ms: 20, ids: none, again_one_in: 0, stream: ORDERS, padding: 0}
- {at_ms: 0, do: publish, client: p4, count: 100, every_ms: 20, ids: none, again_one_in: 0, stream: ORDERS, padding: 0}
faults:
- {at_ms: 3221, fault: kill, lasting_ms: 1207, target: n2}
- {at_ms: 3219, fault: ambush, lasting_ms: 2238, cue: holds_part_of_a_snapshot, blow: partition, victim: all, down_ms: 3, times: 1, skip: 1, late_ms: 20, fate: torn, writes: 0}
- {at_ms: 549, fault: kill, lasting_ms: 1010, target: leader}
- {at_ms: 551, fault: slow_disk, lasting_ms: 4902, target: n2, sync_ms: 7}
- {at_ms: 568, fault: slow_disk, lasting_ms: 4902, target: n4, sync_ms: 75}
heal_ms: 5451
end_ms: 19451
