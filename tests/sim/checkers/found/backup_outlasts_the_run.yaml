# Checker: M5 reported a backup as failed because the run ended during the 100 corrupted uploads.
scenario: fuzz
setup: {quicker: 8, servers: 1}
clients:
- {at_ms: 1200, do: add_stream, stream: S1, replicas: 1}
- {at_ms: 1200, do: publish, client: p1, count: 10, every_ms: 30, stream: S1, subject: s1.a}
- {at_ms: 6000, do: backup, client: x1, stream: S1, damaged: 100}
heal_ms: 1
end_ms: 14000
