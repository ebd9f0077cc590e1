# Repeat with: refjs sim app --exec COMMAND --plan FILE
seed: 7
without:
- fresh-reads
faults:
- {fault: lost_reply, at: publish, nth: 1}
- {fault: lost_request, at: api, nth: 11}
- {fault: no_responders, at: publish, nth: 12}
- {fault: duplicate, at: publish, nth: 13}
- {fault: redelivery, at: ack, nth: 14}
- {fault: disconnect, at: delivery, nth: 15}
- {fault: step_down, at: publish, nth: 16}
- {fault: kill_leader, at: publish, nth: 17, lasting_ms: 1200}
- {fault: pause_leader, at: publish, nth: 18, lasting_ms: 3000}
- {fault: kill_program, at: publish, nth: 19}
- {fault: slow_server, at: publish, nth: 20, lasting_ms: 45}
- {fault: reconnect, at: publish, nth: 21}
