# The plan of a simulated run. To repeat it: refjs sim replay FILE. After editing it: refjs sim run --plan FILE
scenario: leader_crash
seed: 7
setup: {servers: 3, latency_ns: 1000000, weather: {jitter_ns: 100000, loss_ppm: 0, duplicate_ppm: 0, fifo: false}, shape: lan, routes_end: false}
clients:
- {at_ms: 0, do: add_stream, stream: ORDERS, replicas: 3}
- {at_ms: 0, do: add_consumer, stream: ORDERS, consumer: worker, config: {ack_wait: 5000000000}}
- {at_ms: 0, do: publish, client: p1, count: 1000, every_ms: 200, ids: own, again_one_in: 10, stream: ORDERS, padding: 0}
- {at_ms: 0, do: publish, client: p2, count: 1000, every_ms: 200, ids: own, again_one_in: 10, stream: ORDERS, padding: 0}
- {at_ms: 0, do: pull, client: c1, batch: 10, work_ms: 20, stream: ORDERS, consumer: worker}
faults:
- {at_ms: 15000, fault: kill, lasting_ms: 10325, target: leader}
- {at_ms: 30602, fault: kill, lasting_ms: 4221, target: leader}
- {at_ms: 44221, fault: kill, lasting_ms: 6483, target: leader}
- {at_ms: 58778, fault: kill, lasting_ms: 6646, target: leader}
heal_ms: 60000
end_ms: 95000
came_to: {verdict: ok, history: 4451f6edbbf25100faf6680fbd96b29c9548477ccd458553aa89fb7187440dbf, violated: []}
