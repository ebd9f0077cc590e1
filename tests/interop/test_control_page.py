"""The web page of a test server, used in a headless Chromium. The screenshots are saved in ``build/interop``."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator

import nats
import pytest

from refjs.control import Control, LocalHub
from tests.support.browser import Browser, browser
from tests.support.toolchains import BUILD

pytestmark = pytest.mark.interop

MARKUP = "<img src=x onerror=window.injected=1>"


async def fill(url: str) -> None:
    """Create a stream with a blocked consumer, and with markup in a payload, a name and a header."""
    client = await nats.connect(url, name=f"billing {MARKUP}")
    stream = client.jetstream()
    await stream.add_stream(name="ORDERS", subjects=["orders.>"], max_msgs=5)
    for number in range(1, 6):
        await stream.publish("orders.new", json.dumps({"order": number}).encode())
    await stream.publish("orders.<b>", MARKUP.encode(), headers={"nats-msg-id": "6"})
    await stream.add_consumer("ORDERS", durable_name="billing", max_ack_pending=2)
    await (await stream.pull_subscribe_bind("billing", "ORDERS")).fetch(2, timeout=30)
    await client.close()


@pytest.fixture(scope="module")
def chromium(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with browser(tmp_path_factory.mktemp("browser"), size=(1360, 1000)) as opened:
        yield opened


@pytest.fixture
def server(chromium: Browser) -> Iterator[Control]:
    """A test server with data, whose page is open."""
    with LocalHub() as control:
        control.freeze()
        asyncio.run(fill(control.url))
        chromium.open(f"{control.status()['http_url']}/refjs/")
        yield control
        chromium.visit("about:blank")


def press(page: Browser, label: str) -> None:
    """Move to the button ``label`` with the Tab key, and press Enter."""
    for _ in range(80):
        page.key("Tab")
        if page.ask("document.activeElement.tagName === 'BUTTON' && document.activeElement.textContent") == label:
            page.key("Enter")
            return
    pytest.fail(f"the Tab key does not reach {label}")


def expect(page: Browser, region: str, text: str) -> None:
    page.wait_for(f"document.getElementById('{region}').textContent.includes({json.dumps(text)})")


def test_explanations_are_reachable_by_keyboard_and_markup_is_escaped(server: Control, chromium: Browser) -> None:
    """A user finds why a consumer is blocked and why a message is gone, and users' markup stays text."""
    server.fault("drop", subject="orders.old")
    press(chromium, "ORDERS")
    expect(chromium, "messages", MARKUP)
    press(chromium, "1")
    expect(chromium, "answer", "Message 1 was removed from stream ORDERS by max_msgs (5)")
    press(chromium, "billing")
    expect(chromium, "answer", f"The oldest unacknowledged message is 2, delivered 0 s ago to billing {MARKUP}.")
    expect(chromium, "warnings", "header names are case-sensitive")
    chromium.picture(BUILD / "control-page.png")
    chromium.dark()
    chromium.picture(BUILD / "control-page-dark.png")

    assert chromium.ask("[document.querySelectorAll('img, b').length, window.injected ?? 0]") == [0, 0]
    assert chromium.ask("performance.getEntriesByType('resource').every(e => e.name.startsWith(location.origin))")
    assert chromium.errors == []


def test_the_page_moves_the_clock_and_changes_faults(server: Control, chromium: Browser) -> None:
    """The buttons advance the server's clock, and add and heal a rule. Invalid input shows the server's error."""
    before = server.now()
    press(chromium, "Advance")
    expect(chromium, "status", "ORDERS > billing")
    assert (server.now() - before).total_seconds() == 30
    press(chromium, "Add rule")
    expect(chromium, "faults", "drop")
    press(chromium, "Heal")
    expect(chromium, "faults", "No fault is in force.")
    assert server.faults()["faults"] == []

    chromium.ask("document.getElementById('duration').value = 'soon'")
    press(chromium, "Advance")
    expect(chromium, "status", "soon")

    assert (server.now() - before).total_seconds() == 30
