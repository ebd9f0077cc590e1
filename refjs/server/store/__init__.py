"""The checks that run on a store directory before JetStream opens it.

- ``opening``: opens the store directory, after the following check
- ``foreign``: recognizes the files of nats-server
"""
