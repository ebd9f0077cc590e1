"""A vector's connection sorts incoming frames correctly, however the bytes are split."""

from itertools import count

from refjs.conform.connections.session import Session, Subscription
from refjs.core.wire.client import PONG


def test_info_and_later_frames_are_parsed_from_one_read() -> None:
    """If INFO is so late that the client has stopped waiting for it, responses may arrive in the same read."""
    session = Session()
    subscription = session.by_sid[b"1"] = Subscription("c", b"1")
    assert session.read_initial_info(b'INFO {"server_', count()) == b""
    assert session.read_initial_info(b'id":"A"}\r\n+OK\r\nMSG x 1 2\r\nok\r\nPING\r\n', count()) == PONG
    assert session.greeting == 'INFO {"server_id":"A"}'
    assert [message.payload for _, message in subscription.waiting] == [b"ok"]
