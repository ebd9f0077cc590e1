"""A trace is a timed list of the operations that one client sends to a server.

A trace contains no expected replies, because the expected replies are computed by playing the trace on refjs.

- The ``trace`` module defines the JSON format, and the ``moments`` and ``stretch`` modules adjust the times in a trace.
- The ``builder`` module builds traces step by step. Random traces come from ``refjs.conform.generator``.
- The ``player`` module turns steps into bytes, and the ``play`` module sends each step at its scheduled time.
- The ``lockstep`` module sends each step after the replies to the previous step have arrived.
- The ``stage`` module plays many traces concurrently.
- The ``run`` module plays traces on refjs.
- The modules ``compare``, ``normalize`` and ``replay`` compare the replies of two servers.
"""
