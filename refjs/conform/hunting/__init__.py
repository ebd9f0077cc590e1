"""The engine that finds behavioural differences between a server and refjs, and reduces each to a minimal test.

The ``scheduler`` module runs many test tasks concurrently, and the ``comparisons`` module plays their traces on the
server. The ``triage`` module implements ``refjs conform hunt``, which reports each distinct bug once. The ``check``
module implements ``refjs conform trace``, which reports for each trace whether the server matched refjs. The
``command`` and ``trace_command`` modules parse the arguments of ``hunt`` and ``trace``, respectively.
"""
