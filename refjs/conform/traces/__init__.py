"""Traces: what one client sends to a server.  A trace has no expected replies; refjs supplies them.

- The format: ``trace`` (JSON), ``moments`` and ``stretch`` (times).
- Writing traces: ``builder`` by hand, ``draft`` at random.  The random kinds are ``stream_traces``, ``source_traces``,
  ``consumer_traces``, ``mixed_traces`` and ``restart_traces``.
- Playing them: ``play`` (on schedule), ``lockstep`` (step by step), ``stage`` (many at once), ``run`` (on refjs).
- Comparing replies: ``compare``, ``normalize`` and ``replay``.
"""
