"""A trace is a timed list of the operations that one client sends to a server.

A trace contains no expected replies, because refjs computes them.
- ``trace`` defines the JSON format, and ``moments`` and ``stretch`` adjust the times in a trace.
- ``builder`` writes traces step by step, and ``draft`` adds random choices.
- ``stream_traces``, ``source_traces``, ``consumer_traces``, ``mixed_traces`` and ``restart_traces`` generate random
  traces.
- ``play`` plays traces on schedule, ``lockstep`` plays them step by step, and ``stage`` plays many at once.
- ``run`` plays traces on refjs.
- ``compare``, ``normalize`` and ``replay`` compare the replies of two servers.
"""
