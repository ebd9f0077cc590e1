"""Enforcement of an account's connection limit on clients that are already connected (PRO-ACC-006)."""

from typing import Final

from refjs.core.account.account import Account
from refjs.core.account.config import NO_LIMIT
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine

TOO_MANY: Final = "maximum account active connections exceeded"


def account_connections(engine: Engine, account: Account) -> list[Connection]:
    """Return the account's client connections, followed by its leaf node connections."""
    leafnodes = [leaf for leaf in account.leafnodes.values() if isinstance(leaf, Connection)]
    return [engine.router.connections[conn] for conn in account.connections] + leafnodes


def enforce_connection_limit(engine: Engine, account: Account, *, with_leafnodes: bool = False) -> None:
    """Close the newest connections of ``account`` until this server alone is within the account's connection limit.

    If ``with_leafnodes`` is true, inbound leaf node connections count as well, as they do after a JWT update.
    """
    limit = account.config.limits.max_connections
    if limit <= NO_LIMIT:
        return
    connections = [engine.router.connections[conn] for conn in account.connections]
    if with_leafnodes and account.leafnodes:
        inbound = [each for each in account_connections(engine, account) if each.admitted is not None]
        connections = sorted(inbound, key=lambda each: each.started)
    for connection in [each for each in connections if not each.closing][limit:]:
        close_excess_connection(engine, connection)


def close_excess_connection(engine: Engine, connection: Connection) -> None:
    """Close a connection because its account has too many."""
    engine.log_client_error(connection, TOO_MANY)
    engine.router.dirty.append(connection)
    connection.close_with_error(TOO_MANY)
