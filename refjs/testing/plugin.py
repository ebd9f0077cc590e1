"""The pytest plugin: a refjs server as a fixture, real or virtual.

Installed with refjs, it is there without being named:

- ``refjs_server``: a server with JetStream on a free port, whose clock ``advance`` moves; one for each test.
- ``virtual_server``: a server without sockets in virtual time; one for each test.

pytest loads this module in every environment that has refjs, also for projects that use neither fixture.  So it imports
no server: a fixture loads its server when a test asks for it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from refjs.lazy_names import missing_extra

if TYPE_CHECKING:
    from refjs.testing.inprocess import InProcessServer
    from refjs.testing.virtual import VirtualServer


@pytest.fixture
def refjs_server() -> Iterator[InProcessServer]:
    """Give a server with JetStream at ``refjs_server.url``; empty at the start of each test."""
    try:
        from refjs.testing.inprocess import InProcessServer  # noqa: PLC0415 - see above
    except ModuleNotFoundError as error:
        missing = error.name or ""
        if missing.partition(".")[0] == "refjs":
            raise  # one of our own: no extra brings it
        message = missing_extra("the fixture refjs_server", "server", missing)
        raise pytest.fail.Exception(message, pytrace=False) from None
    with InProcessServer() as server:
        yield server


@pytest.fixture
def virtual_server() -> VirtualServer:
    """Give a server in virtual time: ``connect()`` gives a client in memory, ``advance("30s")`` moves the clock."""
    from refjs.testing.virtual import VirtualServer  # noqa: PLC0415 - see above

    return VirtualServer()
