"""The web page of both kinds of server, used in a headless Chromium. The screenshots are in ``build/interop``."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import nats
import pytest

from refjs.control import Control, LocalHub
from refjs.testing import ClusterProcesses, RealServer
from tests.explain.situations.deployment import retry
from tests.support.browser import Browser, browser
from tests.support.toolchains import BUILD
from tests.support.web_page import fill_bucket, serve_page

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


@pytest.mark.interop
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


@pytest.mark.interop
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


@pytest.mark.slow
def test_stuck_consumer_is_on_the_first_screen_and_the_url_keeps_the_selection(
    server: Control, chromium: Browser
) -> None:
    """A problem leads to the consumer's configuration. Going back and reopening the address restore the view."""
    expect(chromium, "problems", "max_ack_pending")
    press(chromium, "ORDERS > billing")
    expect(chromium, "details", "ack_wait 30 s")
    chromium.ask("symptom.value = 'nothing-arrives'; symptom.onchange()")
    address = str(chromium.ask("location.href"))
    press(chromium, "2")
    expect(chromium, "answer", "Message 2 of ORDERS")
    expect(chromium, "history", f"{server.now():%Y-%m-%d}")
    chromium.picture(BUILD / "page-timeline.png")
    chromium.ask("history.back()")
    expect(chromium, "details", "ack_wait 30 s")
    chromium.visit("about:blank")
    chromium.open(address)
    expect(chromium, "details", "ack_wait 30 s")
    assert (chromium.ask("symptom.value"), chromium.errors) == ("nothing-arrives", [])


@pytest.mark.slow
def test_bucket_on_a_killed_server_is_marked_offline(chromium: Browser) -> None:
    """A healthy cluster has no problem. After the kill, the bucket's size is unknown instead of 0."""
    with LocalHub() as hub, hub.create(size=3) as cluster:
        asyncio.run(fill_bucket(cluster.url))
        chromium.open(f"{hub.http_url}/refjs/#server={cluster.id}&stream=KV_prices")
        expect(chromium, "problems", "Nothing is unusual.")
        expect(chromium, "keys", "costly")
        cluster.kill(stream="KV_prices")
        cluster.advance("20s")
        expect(chromium, "cluster", "Offline streams (1): KV_prices")
        expect(chromium, "streams", "unknown")
        chromium.picture(BUILD / "page-cluster.png")
        chromium.visit("about:blank")


@pytest.mark.slow
@pytest.mark.peer
def test_page_for_nats_server_hides_secrets_and_survives_a_restart(chromium: Browser, tmp_path: Path) -> None:
    """The page has no controls, payloads or token in sight. It reports a lost connection, and then recovers."""
    with ExitStack() as running:
        real = running.enter_context(RealServer(store_dir=tmp_path))
        asyncio.run(fill(real.url))
        asyncio.run(fill_bucket(real.url))
        port = real.port
        with serve_page(real.url, "--stream", "KV_prices") as address:
            chromium.open(address)
            expect(chromium, "keys", "deleted")
            press(chromium, "tea")
            expect(chromium, "details", "Trace: t-1")
            expect(chromium, "problems", "billing")
            chromium.picture(BUILD / "page-nats-server.png")
            shown = str(chromium.ask("document.body.innerText + location.href"))
            assert [each for each in ("hunter2", "costly", "token", "Advance", "Add rule") if each in shown] == []
            running.close()
            expect(chromium, "status", "connection to the server is lost")
            chromium.picture(BUILD / "page-disconnected.png")
            running.enter_context(RealServer(store_dir=tmp_path, port=port))
            chromium.wait_for("document.getElementById('status').textContent === ''")
            press(chromium, "ORDERS")
            expect(chromium, "messages", "orders.<b>")
    assert chromium.errors == []


async def fill_with_problems(url: str) -> None:
    """Create nine full streams, and a stream with long subjects, JSON, and a name that overrides the text direction."""
    client = await nats.connect(url)
    js = client.jetstream()
    await retry(lambda: js.add_stream(name="LOG\u202eGOL", subjects=["log.>"], num_replicas=3))
    for number in range(25):
        payload = json.dumps({"order": number, "items": ["tea"] * 30}).encode()
        await js.publish("log.warehouse.amsterdam.shipments.dispatched", payload, headers={"Trace": "t", "Span": "s"})
    for name in (f"FULL{number}" for number in range(9)):
        await js.add_stream(name=name, max_msgs=1, discard="new", num_replicas=3)
        await js.publish(name)
    await client.close()


@pytest.mark.slow
@pytest.mark.peer
def test_page_names_a_killed_server_within_ten_seconds_and_shows_all_problems_at_once(chromium: Browser) -> None:
    """A message takes one line, JSON is indented, and a direction override is shown as an escape."""
    with ClusterProcesses(RealServer, 3) as cluster:
        asyncio.run(fill_with_problems(cluster.urls[0]))
        with serve_page(cluster.urls[0], "--stream", "LOG\u202eGOL", "--seq", "25", "--payloads") as address:
            chromium.open(address)
            expect(chromium, "streams", "LOG\\u202eGOL")
            expect(chromium, "details", '  "order": 24,  "items": [')
            assert chromium.ask("document.getElementById('messages').offsetHeight < 900")
            cluster.servers["n2"].kill()
            began = time.monotonic()
            expect(chromium, "cluster", "offline")
            seconds = time.monotonic() - began
            print(f"The page named the server after {seconds:.1f} s.")
            expect(chromium, "problems", "effects")
            chromium.picture(BUILD / "page-server-down.png")
            lines = "[...document.querySelectorAll('#problems summary')]"
            assert "n2" in str(chromium.ask(f"{lines}[0].textContent"))
            assert chromium.ask(f"{lines}.every((each) => each.getBoundingClientRect().bottom < 600)")
            chromium.visit("about:blank")
    assert seconds < 10
    assert chromium.errors == []
