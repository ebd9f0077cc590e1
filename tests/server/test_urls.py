"""URLs of other servers are parsed as Go parses them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.server.settings.urls import Url, parse_url


@pytest.mark.req("CFG-LEAF-001", "CFG-CLS-001")
@pytest.mark.parametrize(
    ("text", "url"),
    [
        ("nats-leaf://127.0.0.1:7422", Url("nats-leaf", "127.0.0.1", 7422)),
        ("LEAF://hub", Url("leaf", "hub")),
        ("nats://u:p@ss@hub:1", Url("nats", "hub", 1, "u", "p@ss")),
        ("nats://u%40x:p%3Aq@hub", Url("nats", "hub", 0, "u@x", "p:q")),
        ("nats://u:a:b@hub", Url("nats", "hub", 0, "u", "a:b")),
        ("nats://token@hub", Url("nats", "hub", 0, "token")),
        ("nats://token:@hub", Url("nats", "hub", 0, "token", "")),
        (" ws://hub:80/path?a=%#b ", Url("ws", "hub", 80)),
        ("nats://[::1]:7422", Url("nats", "::1", 7422)),
        ("nats://[fe80::1%25eth0]:7422", Url("nats", "fe80::1%eth0", 7422)),
        ("nats://h:99999", Url("nats", "h", 99999)),
        ("nats:hub", Url("nats")),
        ("hub", Url("")),
        ("127.0.0.1:7422", None),
        (":7422", None),
        ("nats://u:p/w@hub:1", None),
        ("nats://u:p#w@hub:1", None),
        ("nats://u:p w@hub:1", None),
        ("nats://u:100%@hub:1", None),
        ("nats://h:x", None),
        ("nats://[::1", None),
        ("nats://[hub]:1", None),
        ("nats://{hub}", None),
        ("nats://a\tb", None),
    ],
)
def test_urls_are_parsed_as_in_go(text: str, url: Url | None) -> None:
    """A password may contain an at sign. An unescaped reserved character, such as a slash, makes the URL invalid."""
    assert parse_url(text) == url


@given(st.text("ab1:/@%?#[] .\t\u00a0") | st.text("ab1:/@%?#[] .").map(lambda rest: f"nats://{rest}"))
def test_arbitrary_text_does_not_crash_the_url_parser(text: str) -> None:
    """Any text gives a URL or None."""
    parse_url(text)
