# R10: a restored empty stream had first sequence 1 in memory, but 0 after an update and a restart.
# The plan of a simulated run. To repeat it: refjs sim replay FILE. After editing it: refjs sim run --plan FILE
scenario: traces
seed: 3
setup: {servers: 1, latency_ns: 50000, weather: {jitter_ns: 10000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: true, quicker: 8, snapshot_entries: 10}
clients:
- {at_ms: 2500, do: play, client: x1, scripts: [trace.json], replicas: 1, restarts: 0, ending: power, traces: {trace.json: {steps: [{do: request, at: 15, lane: unsettled1, subject: $JS.API.STREAM.CREATE.%S, json: {name: '%S', storage: file}}, {do: subscribe, at: 30, lane: archive2, subject: b%.2}, {do: request, at: 45, lane: backup3, subject: $JS.API.STREAM.SNAPSHOT.%S, json: {deliver_subject: b%.2}}, {do: request, at: 60, lane: delete5, subject: $JS.API.STREAM.DELETE.%S}, {do: request, at: 75, lane: restore6, subject: $JS.API.STREAM.RESTORE.%S, json: {config: {name: '%S', subjects: ['%.a', '%.b', '%.x.>'], storage: file}}}, {do: upload, at: 90, lane: upload7, archive: archive2, restore: restore6}, {do: request, at: 105, lane: unsettled8, subject: $JS.API.STREAM.UPDATE.%S, json: {name: '%S', storage: file}}], end: 405}}}
faults: []
heal_ms: 1
end_ms: 8905
