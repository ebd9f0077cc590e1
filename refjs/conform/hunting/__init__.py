"""The engine that finds, confirms and shrinks differences between a server and refjs.

``scheduler`` runs tasks on one of the classes in ``comparisons``. ``triage`` defines the tasks of ``refjs conform
hunt``, which reports each distinct bug once. ``check`` defines the tasks of ``refjs conform trace``, which gives each
trace a verdict. ``command`` and ``trace_command`` parse the two command lines.
"""

from __future__ import annotations
