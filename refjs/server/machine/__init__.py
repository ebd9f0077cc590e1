"""Access to the host machine: files (the ``Disk`` interface), the clock, cryptography and memory.

``capacity`` computes JetStream's default memory and storage limits. ``gauges`` provides the process metrics for
monitoring.
"""
