"""An unmodified nats-server as a process whose clock, network and disk faults belong to the simulator.

- ``builder`` builds and caches the program from the files in ``go``, with the changes to Go that ``go_edits`` lists.
- ``process`` runs the program one step at a time, and ``records`` is the format in which the two communicate.
- ``host`` is one machine as faults see it, with its ``sockets`` and its ``disk``.
"""
