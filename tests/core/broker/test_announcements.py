"""When clients receive updated connect URLs."""

import pytest

from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import Announced
from refjs.testing.virtual import VirtualServer


@pytest.mark.req("PRO-INF-006", "PRO-INF-007")
def test_info_update_is_held_until_the_first_pong() -> None:
    """A client that has sent CONNECT but no PING yet learns of other servers only after its first PONG.

    The official Python client does not accept an INFO in place of that PONG, and would then never connect.
    """
    server = VirtualServer()
    client = server.connect()
    client.receive()
    client.send(b'CONNECT {"protocol":1,"verbose":false}\r\n')
    server.turn(Announced(Announcement(connect_urls=("10.0.0.2:4222",))))
    assert client.receive() == b""
    client.send(b"PING\r\n")
    pong, _, info = client.receive().partition(b"\r\n")
    assert pong == b"PONG"
    assert b'"connect_urls":["10.0.0.2:4222"]' in info

    server.turn(Announced(Announcement(connect_urls=("10.0.0.3:4222",))))
    assert b'"connect_urls":["10.0.0.3:4222"]' in client.receive()
