# Checker: W1 did not know that a source acknowledges the messages of a work queue.
scenario: fuzz
setup: {quicker: 2, tags: {n1: [a]}}
clients:
- {at_ms: 6000, do: add_stream, stream: S1, replicas: 1, config: {retention: workqueue, placement: {tags: [a]}}}
- {at_ms: 6000, do: add_stream, stream: M, replicas: 3, sources: [S1]}
- {at_ms: 12000, do: publish, client: p1, count: 60, every_ms: 30, stream: S1, subject: s1.a}
faults:
- {at_ms: 11000, fault: hand_over, lasting_ms: 0, stream: M, to: n1}
- {at_ms: 13000, fault: partition, lasting_ms: 12000, isolated: [n1]}
heal_ms: 25000
end_ms: 55000
