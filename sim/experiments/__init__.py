"""Experiments: a deployment, its workloads and its faults, described in Python (docs/study-failures/experiments.md).

- ``experiment`` builds a plan from the description, with the help of ``servers``, ``layout`` and ``handler_times``.
- ``runner`` plays the plan in the scenario of ``refjs sim whatif``, together with the user's own programs.
- ``client`` is the connection of a SimPy process, and ``wiretap`` records what a program sends and receives.
- ``result`` presents the figures of ``sim.analysis.figures``, and ``sweep`` collects them for many runs.
"""
