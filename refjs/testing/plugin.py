"""The pytest plugin, which provides refjs servers as fixtures.

pytest loads the plugin automatically when refjs is installed. Each of the following fixtures gives every test a new
server:

- ``refjs_server``: a JetStream server on a free port, with an ``advance`` method that moves its clock forward.
- ``virtual_server``: a server that uses no sockets and runs in virtual time.

pytest loads the refjs plugin even for projects that use no refjs fixture. To keep pytest's startup fast, the plugin
imports the server code only when a test requests a refjs fixture.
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
    """Provide a new, empty JetStream server at ``refjs_server.url``."""
    try:
        from refjs.testing.inprocess import InProcessServer  # noqa: PLC0415 - imported on first use
    except ModuleNotFoundError as error:
        missing = error.name or ""
        if missing.partition(".")[0] == "refjs":
            raise  # The missing module is part of refjs, so suggesting a pip extra would not help.
        message = missing_extra("the fixture refjs_server", "server", missing)
        raise pytest.fail.Exception(message, pytrace=False) from None
    with InProcessServer() as server:
        yield server


@pytest.fixture
def virtual_server() -> VirtualServer:
    """Provide a server that runs in virtual time.

    ``connect()`` returns an in-memory client, and ``advance("30s")`` moves the clock forward.
    """
    from refjs.testing.virtual import VirtualServer  # noqa: PLC0415 - imported on first use

    return VirtualServer()
