# Bugs that a client can see, but that leave no trace in the records of publishes and deliveries, or need a rare moment.
# tests/sim/mutants/test_planted_replies.py shows that each is caught. To search for them:
# python -m tools.mutants --against explore tools/mutants/planted_replies.yaml
- name: a stream list ends at the first reply
  story: A server answers STREAM.LIST as soon as one other server has reported its streams.
  module: refjs.core.cluster.clients.leader_queries
  function: LeaderQueries._record_reply
  sound: 'if question.record_responses(known):'
  faulty: 'if question.record_responses(known) or (known and sender != self._roster.me):'
- name: one unsubscribe withdraws the interest of a server
  story: A server withdraws its interest in a subject although another of its clients still subscribes to it.
  module: refjs.core.cluster.routes.interest
  function: ClusterInterest.update_local_interest
  sound: (delta < 0 and count == 0)
  faulty: (delta < 0 and not subscription.queue and not subscription.subject.startswith(b"$")) or count == 0
- name: a negative counter loses its sign
  story: A counter whose total is below zero stores the absolute value.
  module: refjs.core.stream.counter
  function: format_integer
  sound: (b"-" if value < 0 else b"")
  faulty: b""
- name: a handover reorders the publishes of one connection
  story: A server processes the input that it has delayed for a handover with the newest first.
  module: refjs.core.cluster.clients.paused_input
  function: PausedInput.process_or_delay
  sound: .append(rest)
  faulty: .appendleft(rest)
- name: a schedule fires for ever
  story: A leader leaves a schedule in its queue after the schedule has fired, so one step never ends.
  module: refjs.core.jetstream.streams.scheduler
  sound: _, seq = heappop(self._due)
  faulty: _, seq = self._due[0]
