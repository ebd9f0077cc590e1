"""The notes of a scene do not depend on the time at which it is played."""

from tests.differential.accounts.scenes import describe_frames


def _describe_request(info: bytes) -> str:
    block = b"NATS/1.0\r\nNats-Request-Info: %b\r\n\r\n" % info
    return describe_frames(b"HMSG s 1 %d %d\r\n%brequest\r\n" % (len(block), len(block) + len(b"request"), block))


def test_request_has_the_same_note_before_and_after_the_round_trip_time_is_known() -> None:
    """A nats-server hub omits ``rtt`` until a leaf node has answered its first PING. The other fields still count."""
    assert _describe_request(b'{"acc":"B"}') == _describe_request(b'{"acc":"B","rtt":798140}')
    assert _describe_request(b'{"acc":"B"}') != _describe_request(b'{"acc":"C"}')
