scenario: fuzz
seed: 1
setup: {release: 2.12.1, real: true, sync_interval: always}
clients:
- {at_ms: 0, do: add_stream}
- {at_ms: 3000, do: publish, client: p1, count: 60, every_ms: 300}
faults:
- {at_ms: 9800, fault: lame_duck, lasting_ms: 2400, target: n3, grace_ms: 1200}
- {at_ms: 19600, fault: bit_flips, lasting_ms: 1200, target: n3, files: streams, bits: 3}
heal_ms: 21000
end_ms: 71000
known_failure:
  id: bit_flips
  title: Bits flip in the files of one server. It loses acknowledged messages, and its peers do not repair it.
  harms: [At least one replica lost 13 acknowledged messages.]
