"""What every search for failures shares. A tool supplies how to generate, play and simplify its cases.

- ``loop`` runs tasks. A task is a generator that yields cases to play, and receives their results.
- ``workers`` plays the cases in this process, in threads, in coroutines or in processes, and ``dask_workers`` on a
  cluster.
- ``processes`` runs whole searches side by side.
- ``confirmation`` decides from replays whether a failure counts, and ``shrinking`` removes its needless parts.
- ``run`` holds the ``budget``, the progress display and the handling of Ctrl-C, and states the ``verdict``.
"""
