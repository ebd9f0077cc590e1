"""The checks that run on a store directory before JetStream opens it.

- ``opening``: opens the store directory, after the following steps
- ``moving``: moves a store out of the temporary directory
- ``foreign``: recognizes the files of nats-server
"""
