"""Tests of a project that uses refjs without extras. ``test_install`` runs and type-checks them in that project."""

from typing import assert_type

from refjs.models.command import Row, explore_scope
from refjs.models.raft_small import Scope
from refjs.testing import VirtualServer


def test_virtual_server_fixture_sends_info(virtual_server: VirtualServer) -> None:
    """The fixture sends INFO to a new client."""
    greeting = virtual_server.connect().receive()
    assert_type(greeting, bytes)
    assert greeting.startswith(b"INFO ")


def test_raft_model_check_passes_in_a_small_scope() -> None:
    """Raft is explored in a small scope."""
    row = explore_scope(Scope("one term, one entry", terms_max=1, log_max=1, crash=False), expected="")
    assert_type(row, Row)
    assert row.as_expected
