"""Observes an application under faults: its traffic, its output and its stalls, for both kinds of ``sim app``."""
