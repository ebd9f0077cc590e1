"""Predicts what failures would do to a user's own configuration (``refjs sim whatif``).

docs/study-failures/what-if.md describes the command.

- ``inputs`` turns files into ``settings``, using the readers ``nats_conf`` and ``info_json``.
- ``failures`` builds a plan for each kind of failure, and ``impact`` measures its history.
- ``trials`` runs many seeds, and ``remedies`` chooses the changed settings that are simulated next.
- ``report`` collects the answers, ``summary`` condenses them, and ``text`` prints them.
"""
