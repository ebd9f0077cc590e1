# A failure of nats-server 2.15.4: see docs/study-failures/findings.md.
scenario: fuzz
seed: 1
setup: {servers: 3}
clients:
- {at_ms: 0, do: add_stream, config: {max_msgs_per_subject: 2, allow_rollup_hdrs: true}}
- {at_ms: 0, do: key_value, client: k1, count: 15, every_ms: 100, keys: 3}
faults:
- {at_ms: 9000, fault: kill, lasting_ms: 700, target: n1}
heal_ms: 10000
end_ms: 35000
known_failure:
  id: returning-value
  title: After a kill, a replica holds old values of a purged key again, which the history limit had removed.
  harms:
  - The replicas of a stream differ in 1 message.
  - The cluster undid 1 confirmed removal.
