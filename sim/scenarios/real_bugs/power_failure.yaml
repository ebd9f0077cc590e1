scenario: fuzz
seed: 1
setup: {release: 2.12.1, real: true}
clients:
- {at_ms: 0, do: add_stream}
- {at_ms: 0, do: publish, client: p1, count: 3}
faults:
- {at_ms: 8000, fault: power_failure, lasting_ms: 100, targets: [n1, n2, n3], fate: partly_kept}
heal_ms: 9000
end_ms: 59000
known_failure:
  id: power_failure
  title: All servers lose power before their next fsync, and acknowledged messages are lost.
  harms: [At least one replica lost 3 acknowledged messages.]
