"""The checks and repairs that run on a store directory before JetStream opens it.

- ``opening``: opens the store directory, after the following two steps
- ``foreign``: recognizes the files of nats-server
- ``rebuild``: recreates the metadata log of a standalone server after nats-server has deleted it
"""
