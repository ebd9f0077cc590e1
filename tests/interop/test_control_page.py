"""The web page of both kinds of server, used in a headless Chromium. The screenshots are in ``build/interop``."""

import asyncio
import json
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import nats
import pytest
from nats.js.api import StreamSource

from refjs.control import Control, LocalHub, connect
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import SECOND
from refjs.testing import ClusterProcesses, RealServer, RefjsServer
from tests.explain.situations.deployment import retry
from tests.support.browser import Browser, browser
from tests.support.texts import DECEPTIVE_TEXTS, PEOPLES_TEXTS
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
    chromium.resize(1360, 1000)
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


def expect_on_screen(page: Browser, selector: str) -> None:
    """Wait until elements match, and each is wholly in the window with all of its text."""
    check = """(each) => {
      const box = each.getBoundingClientRect();
      const isCut = each.scrollWidth > each.clientWidth + 1;
      return !isCut && box.top > -1 && box.left > -1 && box.bottom < innerHeight + 1 && box.right < innerWidth + 1;
    }"""
    found = f"[...document.querySelectorAll({json.dumps(selector)})]"
    page.wait_for(f"{found}.length > 0 && {found}.every({check})")


def list_texts(page: Browser, selector: str) -> list[str]:
    texts = page.ask(f"[...document.querySelectorAll({json.dumps(selector)})].map((each) => each.textContent)")
    assert isinstance(texts, list)
    return texts


def has_window_width(page: Browser) -> bool:
    return page.ask("document.documentElement.scrollWidth <= innerWidth") is True


async def add_consumers(url: str, stream: str, names: list[str]) -> None:
    """Create a stream with one message, which waits for each consumer."""
    client = await nats.connect(url)
    js = client.jetstream(timeout=60)
    await js.add_stream(name=stream)
    await js.publish(stream)
    await asyncio.gather(*(js.add_consumer(stream, durable_name=each) for each in names))
    await client.close()


async def publish(url: str, bodies: list[bytes], headers: dict[str, str] | None = None) -> None:
    """Store the bodies in the new stream ``BODIES``."""
    client = await nats.connect(url)
    js = client.jetstream(timeout=60)
    await js.add_stream(name="BODIES")
    for each in bodies:
        await js.publish("BODIES", each, headers=headers)
    await client.close()


@pytest.mark.interop
def test_equal_problems_are_folded_and_the_rare_one_comes_first(server: Control, chromium: Browser) -> None:
    """The idle consumers are listed first by the server, and are more than an overview lists."""
    asyncio.run(add_consumers(server.url, "AUDIT", [f"idle{number}" for number in range(210)]))
    server.advance("1m")
    expect(chromium, "problems", "210 similar problems")
    for width in (1280, 640, 390):
        chromium.resize(width, 800)
        expect_on_screen(chromium, "#problems summary")
        assert has_window_width(chromium), width
    *rare, common = list_texts(chromium, "#problems summary")
    assert (sum("ORDERS > billing" in each for each in rare), "similar problems" in common) == (1, True)

    chromium.click("#problems li:has(summary strong) summary")
    expect(chromium, "problems", "These are the first 200 of 210 problems.")
    assert len(list_texts(chromium, "#problems li li summary")) == 200
    assert chromium.errors == []


async def add_four_problems(url: str) -> None:
    """Add four kinds of problem to the blocked consumer of ``fill``."""
    await add_consumers(url, "AUDIT", ["idle"])
    client = await nats.connect(url)
    js = client.jetstream(timeout=60)
    await js.add_consumer("AUDIT", durable_name="pushed", deliver_subject="nobody.listens.on.this.long.subject")
    await js.add_stream(name="FULL", max_msgs=1, discard="new")
    await js.publish("FULL")
    await js.add_stream(name="COPY", mirror=StreamSource("MISSING"))
    await client.close()


@pytest.mark.interop
def test_five_problems_can_be_read_in_a_narrow_window(server: Control, chromium: Browser) -> None:
    """Each headline wraps, and the first screen of a phone has all of them."""
    asyncio.run(add_four_problems(server.url))
    server.advance("1m")
    for name in ("billing", "idle", "pushed", "FULL", "COPY"):
        expect(chromium, "problems", name)
    for width in (640, 390):
        chromium.resize(width, 844)
        expect_on_screen(chromium, "#problems summary")
        assert has_window_width(chromium), width


@pytest.mark.interop
def test_body_is_shown_whole_and_as_it_was_written(server: Control, chromium: Browser) -> None:
    """A long line wraps in a narrow window. Only characters that would deceive the reader are escaped."""
    long, people = "QUJD" * 270 + "=", "\n\t".join(PEOPLES_TEXTS.values())
    shown = {long: long, people: people, " ".join(DECEPTIVE_TEXTS): " ".join(DECEPTIVE_TEXTS.values())}
    shown |= {f"\x1b[2J{MARKUP}": f"\\x1b[2J{MARKUP}"}
    # The page escapes indented JSON itself.
    texts = [*PEOPLES_TEXTS.values(), *DECEPTIVE_TEXTS]
    escaped = [*PEOPLES_TEXTS.values(), *DECEPTIVE_TEXTS.values()]
    shown |= {f'["{" ".join(texts)} {long}"]': f'[  "{" ".join(escaped)} {long}"]'}
    asyncio.run(publish(server.url, [each.encode() for each in shown], {"Trace": long}))
    chromium.resize(390, 800)
    for seq, (body, text) in enumerate(shown.items(), 1):
        chromium.ask(f"location.hash = 'stream=BODIES&seq={seq}'")
        expect(chromium, "details", f"Payload ({len(body.encode()):,} bytes)")
        assert list_texts(chromium, "#details pre") == [text]
        assert f"Trace: {long}" in list_texts(chromium, "#details code")
        assert has_window_width(chromium)
        assert chromium.ask("(each => each.scrollWidth <= each.clientWidth)(document.querySelector('#details pre'))")
    assert (chromium.ask("window.injected ?? 0"), chromium.errors) == (0, [])


@pytest.mark.interop
def test_huge_body_is_cut_at_a_stated_limit(
    server: Control, chromium: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The limit is lowered, so that the test needs no server with a higher ``max_payload``."""
    monkeypatch.setattr(sys.modules["refjs.explain_rules.overview"], "SHOWN_BYTES_MAX", 2_000)
    asyncio.run(publish(server.url, [b"x" * 2_001]))
    chromium.ask("location.hash = 'stream=BODIES&seq=1'")
    expect(chromium, "details", "Payload (2,001 bytes)Only the first 2,000 bytes are shown.")
    assert list_texts(chromium, "#details pre") == ["x" * 2_000]


@pytest.mark.interop
def test_fault_form_shows_its_error_and_adds_a_rule_once(server: Control, chromium: Browser) -> None:
    """Neither a double click nor a second Enter adds a rule, and a double click heals only one."""
    chromium.resize(390, 800)
    chromium.ask("action.value = 'delay'")
    chromium.type_text("#lasting", "5")
    chromium.click("#fault button")
    expect(chromium, "fault-status", "duration")
    expect_on_screen(chromium, "#fault, #fault-status.error")
    assert list_texts(chromium, "#fault-status.error")

    chromium.type_text("#lasting", "5s")
    chromium.click("#fault button", 2)
    expect(chromium, "faults", "delay")
    chromium.type_text("#lasting", "5s")
    chromium.key("Enter")
    expect(chromium, "fault-status", "This rule is already in force.")
    assert len(server.faults()["faults"]) == 1

    server.fault("duplicate")
    expect(chromium, "faults", "duplicate")
    chromium.click("#faults button", 2)
    chromium.wait_for("!document.getElementById('faults').textContent.includes('delay')")
    assert (len(server.faults()["faults"]), chromium.errors) == (1, [])


@pytest.mark.interop
def test_consumer_in_two_streams_is_chosen_by_its_stream(server: Control, chromium: Browser) -> None:
    """The field for the stream does not affect a question about a subject, which hides it."""
    asyncio.run(add_consumers(server.url, "AUDIT", ["billing"]))
    chromium.ask("kind.value = 'consumer'; kind.onchange()")
    chromium.type_text("#name", "billing")
    chromium.key("Enter")
    expect(chromium, "answer", "name the stream")
    chromium.type_text("#in_stream", "ORDERS")
    chromium.click("#ask button")
    expect(chromium, "answer", "max_ack_pending")

    chromium.ask("kind.value = 'subject'; kind.onchange()")
    chromium.type_text("#name", "AUDIT")
    chromium.key("Enter")
    expect(chromium, "answer", "Subject AUDIT")
    assert (list_texts(chromium, "#answer .error"), chromium.errors) == ([], [])


@pytest.mark.interop
@pytest.mark.usefixtures("server")
def test_search_follows_each_change_of_its_field(chromium: Browser) -> None:
    """Escape clears a search field, as its button does. The focus stays in the field."""
    chromium.type_text("#find_stream", "nothing")
    expect(chromium, "streams", "No stream was found.")
    chromium.key("Escape")
    expect(chromium, "streams", "ORDERS")
    assert chromium.ask("location.hash") == ""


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
    chromium.resize(1360, 1000)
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


@pytest.mark.interop
def test_advance_that_times_out_shows_progress_and_is_sent_once(server: Control, chromium: Browser) -> None:
    """A browser sends a request again if it gets the status 408 on a connection that it has used before."""
    chromium.ask(  # The page has no field for the timeout.
        "window.fetch = (real => (url, request) => real(url, url.endsWith('advance')"
        " ? {...request, body: JSON.stringify({duration: '1d', timeout: '1s', wait: '300ms'})} : request))(fetch)"
    )

    async def advance_with_a_silent_worker() -> None:
        client = await nats.connect(server.url)
        await client.subscribe("work")
        await client.jetstream().add_consumer("ORDERS", durable_name="silent", deliver_subject="work", ack_wait=1)
        await asyncio.to_thread(chromium.click, "#advance button")
        await asyncio.to_thread(expect, chromium, "status", "Advancing the clock")
        await asyncio.to_thread(expect, chromium, "status", "the clock moved only")
        await client.close()

    before = server.now()
    asyncio.run(advance_with_a_silent_worker())

    moved = format_duration(round((server.now() - before).total_seconds()) * SECOND)
    expect(chromium, "status", f"the clock moved only {moved} in")


@pytest.mark.interop
@pytest.mark.usefixtures("server")
def test_result_of_an_action_stays_although_the_poll_before_it_failed(chromium: Browser) -> None:
    """The next successful poll removes only the error of the failed one."""
    chromium.ask(
        "window.fetch = (real => (url, request) => {"
        " window.isUp ||= url.endsWith('advance');"
        " return window.isUp ? real(url, request) : Promise.reject(new Error()) })(fetch)"
    )
    expect(chromium, "status", "refjs does not answer")
    chromium.click("#advance button")
    chromium.wait_for("document.body.className === ''")
    expect(chromium, "status", "Advanced")


@pytest.mark.interop
def test_deleting_a_test_server_whose_page_is_open_ends_only_that_server(chromium: Browser) -> None:
    """The page reports it, and the process goes on."""
    with RefjsServer("--testing") as process:
        created = connect(process.url).create()
        chromium.open(f"{created.http_url}/refjs/")
        created.delete()
        expect(chromium, "status", "refjs does not answer")
        chromium.visit("about:blank")
        assert len(connect(process.url).servers()["servers"]) == 1
        assert "[ERR]" not in process.log
