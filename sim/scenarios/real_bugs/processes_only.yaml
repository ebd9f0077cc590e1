scenario: fuzz
seed: 6
setup: {release: 2.10.22, real: true, sync_interval: always}
clients:
- {at_ms: 0, do: add_stream}
- {at_ms: 0, do: publish, client: p1, count: 3}
faults:
- {at_ms: 4700, fault: kill, lasting_ms: 100, target: n1}
- {at_ms: 4700, fault: kill, lasting_ms: 100, target: n2}
heal_ms: 5000
end_ms: 55000
known_failure:
  id: processes_only
  title: Two of three processes are killed and restart with intact files, and the whole stream is deleted.
  harms: [A server lost the stream or consumer of 1 confirmed creation.]
