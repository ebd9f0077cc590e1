"""The conformance traces that ``sim.clients.trace_player`` plays, and the rules by which their responses are judged."""
