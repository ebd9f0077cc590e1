"""Simulated clients: ``session`` speaks the protocol, ``applications`` publish and acknowledge, ``writers`` contend.

``workload`` gives each action of a plan to a client.  ``real_time`` lets the same clients talk to real servers, whose
history ``recorder`` writes.
"""
