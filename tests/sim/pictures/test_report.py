"""The HTML report of a run shows the history and the capture, and responds to the pointer, the wheel and keys."""

import subprocess
from functools import cache
from pathlib import Path
from typing import Final

import msgspec
import pytest

from sim.analysis.outcomes import PublishOutcome
from sim.checkers.catalogue import check_history
from sim.checkers.verdict import CheckResult, Kind
from sim.faults import BadWeather, Kill
from sim.histories.records import Ended, Mark, Marked
from sim.plans.plan import Plan
from sim.report import page
from sim.report.content import Content, ServerLane, build_report_data
from sim.report.page import render_html
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import generate_plan, run
from tests.sim.histories import acked, history, holds, led, unknown
from tests.support.browser import Browser, browser

SECOND: Final = 1_000_000_000
PLAN: Final = Plan(heal_ms=28_000, end_ms=40_000, faults=(Kill(20_000, 3_000), BadWeather(24_000, 3_000, 200_000)))

LOGIC: Final = """
import assert from "node:assert/strict";
import {readFileSync} from "node:fs";
const run = JSON.parse(readFileSync(0, "utf-8"));
const all = new Set(), count = (query, hidden = all) => select(run, query, hidden).found;
const rows = run.messages.length + run.publishes.length + run.deliveries.length;
assert.equal(count(""), rows);
assert.equal(count("nowhere"), 0);
const found = select(run, "p1-1 publish", all).messages;
assert.deepEqual([...new Set(run.messages.filter((_, place) => found[place]).map((row) => run.texts[row[TEXT]]))],
  ["append p1-1"], "p1-1 is not p1-10");
assert.ok(count("", new Set(["heartbeat"])) < rows);
assert.deepEqual(linked(run, "n1 lacks p1-2 (ok, from 12.345 s)").filter((part) => part.value || part.at),
  [{text: "p1-2", value: "p1-2"}, {text: "12.345 s", at: 12.345e9}]);
assert.deepEqual(zoomed({begin: 0, end: 100e6}, 0.5, 0, 1e9), {begin: 0, end: 50e6});
assert.deepEqual(zoomed({begin: 0, end: 1e9}, 2, 5e8, 1e9), {begin: 0, end: 1e9}, "never more than the run");
assert.deepEqual(ticks({begin: 0, end: 10e9}, 5), [0, 2e9, 4e9, 6e9, 8e9, 10e9]);
assert.deepEqual([moment(12.3456789e9, 1e6), duration(1500), duration(2.5e9)], ["12.345679 s", "1.5 µs", "2.50 s"]);
const names = ["заказ-1", "a (new) order"];
const named = {publishes: names.map((_, place) => [0, 0, 0, 0, 0, 0, place]), texts: names};
assert.deepEqual(linked(named, "publish a (new) order on s by p1, after заказ-1.")
  .flatMap((part) => part.value ?? []), ["a (new) order", "заказ-1"]);
assert.deepEqual([...abbreviate(["east-orders", "orders-east", "orders-west", "long-1-long", "long-2-long"],
  (text) => text.length < 6).values()], ["east…", "…east", "…west", "lo… 4", "lo… 5"]);
const {begin, end} = lifetime(run, "p1-1");
assert.ok(begin >= 0 && end > begin);
console.log("all is well");
"""


@cache
def filmed() -> Content:
    """Return the report content of a short run, with an artificial finding."""
    outcome = run(SCENARIOS["raft_group"], 1, PLAN, capture=True)
    said = build_report_data(outcome.history, outcome.result, "Is it <safe> & sound?")
    first = said.properties[0]
    finding = msgspec.structs.replace(first, kind=Kind.SAFETY, findings=("p1-3 of p1 (from 7.000 s) is a sample",))
    checked = [finding, *said.properties[1:]]
    return msgspec.structs.replace(said, verdict=Kind.SAFETY, summary="one of many is broken", properties=checked)


def test_report_shows_publishes_lanes_and_faults_from_the_history() -> None:
    """Publishes, their outcomes, lanes and faults come from the history. Without a capture, there are no messages."""
    past = history(
        led(1, "n1", 4),
        acked(1, 1, 2, 5),
        unknown(2, 6),
        Marked(8, Mark.KILLED, "n2"),
        holds("n1", (1, "v1")),
        Ended(20, 1, 1),
    )
    shown = build_report_data(past, check_history(past, properties=["P3"]))

    assert [(row[1], row[2], shown.fates[row[3]], shown.texts[row[6]]) for row in shown.publishes] == [
        (2, 5, PublishOutcome.ACKNOWLEDGED, "v1"),
        (6, -1, PublishOutcome.NOT_STORED, "v2"),
    ]
    assert shown.groups["g"]["n1"] == ServerLane(((0, 1, "up", 0), (1, 20, "leader", 4)), (), [])
    assert [(fault.begin, fault.end, fault.text) for fault in shown.faults] == [(8, 20, "n2 killed")]
    assert shown.messages == []


def test_server_downtime_is_shown_without_leader_records() -> None:
    """A recorded cluster whose leaders are unknown still shows which servers were down."""
    past = history(Marked(8, Mark.KILLED, "n2"), Ended(20, 1, 1))

    assert build_report_data(past, check_history(past)).groups[""]["n2"].spans == ((0, 8, "up", 0), (8, 20, "down", 0))


@cache
def blacked_out() -> Content:
    """Return the report content of a run in which three servers lose power at 15 s, and with it the stream."""
    scenario = SCENARIOS["power_failure"]
    setup = msgspec.structs.replace(scenario.setup, release="2.15.4")
    outcome = run(scenario, 0, msgspec.structs.replace(generate_plan(scenario, 0), setup=setup), capture=True)
    return build_report_data(outcome.history, outcome.result)


@pytest.mark.long
def test_lost_log_drops_at_the_power_failure() -> None:
    """The servers never open the stream's log again, and they open the metadata log with fewer entries."""
    shown = blacked_out()
    for lanes in shown.groups.values():
        for lane in lanes.values():
            before = [row for row in lane.log if row[0] < 15 * SECOND][-1]
            (after,) = [row for row in lane.log if row[0] == 15 * SECOND]
            assert after[1] < before[1]
    assert [lane.log[-1] for lane in next(iter(shown.groups.values())).values()] == [(15 * SECOND, 0, 0, 0)] * 3


def test_log_that_survives_a_kill_does_not_drop() -> None:
    """A restarted server can open a stream's log later than the metadata log."""
    plan = Plan(heal_ms=13_000, end_ms=16_000, faults=(Kill(12_000, 500),))
    outcome = run(SCENARIOS["leader_crash"], 3, plan, capture=True)
    for lanes in build_report_data(outcome.history, outcome.result).groups.values():
        assert all(last > 0 for lane in lanes.values() for at, last, *_ in lane.log if at >= 12 * SECOND)


def test_duplicated_and_lost_packets_each_get_a_row() -> None:
    """A message that arrived twice has two rows, and one that was lost has one without arrival."""
    outcome = run(SCENARIOS["raft_group"], 1, msgspec.structs.replace(PLAN, faults=PLAN.faults[1:]), capture=True)
    capture = outcome.history.capture
    assert capture is not None
    rows = build_report_data(outcome.history, CheckResult(())).messages

    assert len(rows) == sum(max(1, len(message.arrivals)) for message in capture.messages)
    assert sum(row[1] < 0 for row in rows) == sum(not message.arrivals for message in capture.messages) > 0


def test_page_is_self_contained_and_escapes_markup() -> None:
    """The page loads no resources, and text from the run cannot become markup."""
    markup = render_html(msgspec.structs.replace(filmed(), scenario="<script>alert(1)</script>"))

    assert "http" not in markup
    assert "<script>alert" not in markup


@pytest.mark.needs("node")
def test_page_script_filters_zooms_and_links_under_node() -> None:
    """The filter, zoom, axis and links work without a browser."""
    program = (Path(str(page.__file__)).parent / page.SCRIPTS[0]).read_text("utf-8") + LOGIC
    data = msgspec.json.encode(filmed()).decode()
    done = subprocess.run(
        ["node", "--input-type=module", "--eval", program],
        input=data,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )

    assert (done.stdout.strip(), done.stderr) == ("all is well", "")


def view(reader: Browser) -> tuple[float, float]:
    """Return the time range that the page says it shows, in seconds."""
    words = str(reader.ask("document.getElementById('shown').textContent")).split()
    return float(words[0]), float(words[3])


@pytest.mark.interop
def test_page_supports_links_zoom_and_hover_in_a_browser(tmp_path: Path) -> None:
    """A reader can see verdicts, jump to an operation, zoom, filter, and get a hint for what is under the pointer."""
    file = tmp_path / "run.html"
    file.write_text(render_html(filmed()), "utf-8")
    with browser(tmp_path / "home") as reader:
        reader.open(file)
        reader.frame()
        assert reader.ask("document.getElementById('question').textContent") == "Is it <safe> & sound?"
        assert reader.ask("document.querySelector('.badge').textContent") == "failed"
        assert reader.ask("document.querySelector('#verdicts p').textContent") == "One of many is broken:"
        assert str(reader.ask("document.getElementById('facts').textContent")).startswith(
            "raft_group, seed 1: 3 servers (refjs), 2 clients, "
        )
        assert view(reader) == (0.0, 40.0)

        reader.ask("[...document.querySelectorAll('#verdicts li a')].find(a => a.textContent == 'p1-3').click()")
        reader.frame()
        begin, end = view(reader)
        assert end - begin < 1
        assert reader.ask("document.getElementById('filter').value") == "p1-3"

        reader.key("Escape")
        reader.key("0")
        reader.key("n")
        begin, end = view(reader)
        assert begin < 20 < end <= 30
        reader.key("+")
        assert sum(view(reader)) == pytest.approx(begin + end, abs=0.01)
        box = reader.ask("(({x, y}) => [x, y])(document.getElementById('picture').getBoundingClientRect())")
        assert isinstance(box, list)
        before = view(reader)
        reader.pointer("mouseWheel", box[0] + 600, box[1] + 100, deltaX=0, deltaY=-400)
        after = view(reader)
        assert before[0] < after[0] < after[1] < before[1]

        reader.key("0")
        hints = set()
        for y in range(30, 300, 8):
            reader.pointer("mouseMoved", box[0] + 1200, box[1] + y)
            hints.add(str(reader.ask("document.getElementById('hint').textContent")))
        assert any("n1 at" in hint and "committed" in hint for hint in hints), hints
        assert reader.errors == []


MISPLACED_LABELS: Final = """
new Promise((done) => {
  const canvas = document.getElementById("picture"), pen = canvas.getContext("2d"), labels = [];
  pen.fillText = (text, x, y) => text.length > 1 && labels.push({text, x, y, end: x + pen.measureText(text).width});
  document.getElementById("group").onchange();
  requestAnimationFrame(() => {
    delete pen.fillText;
    const meets = (a, b) => a !== b && Math.abs(a.y - b.y) < 11 && a.x < b.end && b.x < a.end;
    const isMisplaced = (one) => one.x < 0 || one.end > canvas.clientWidth || labels.some((other) => meets(one, other));
    done(labels.length > 10 ? labels.filter(isMisplaced).map((each) => each.text) : ["too few labels"]);
  });
})
"""


@pytest.mark.interop
def test_labels_stay_apart_and_links_choose_their_group_in_a_narrow_window(tmp_path: Path) -> None:
    """No label covers another or leaves the canvas. A direction override in the run's text is shown as an escape."""
    file = tmp_path / "run.html"
    file.write_text(render_html(msgspec.structs.replace(blacked_out(), question="a\u202eb 👩\u200d💻")), "utf-8")
    with browser(tmp_path / "home") as reader:
        reader.open(file)
        assert reader.ask("document.getElementById('question').textContent") == "a\\u202eb 👩\u200d💻"
        for width in (1280, 640, 390):
            reader.resize(width, 800)
            for key in ("0", "+", "ArrowRight", "0", "n", "n", "ArrowRight"):
                reader.key(key)
                assert reader.ask(MISPLACED_LABELS) == [], (width, key)
            assert reader.ask("document.documentElement.scrollWidth <= innerWidth")

        for violated, group in (("R4", "_meta_"), ("P3", next(iter(blacked_out().groups)))):
            items = "[...document.querySelectorAll('#verdicts li')]"
            reader.ask(f"{items}.find((each) => each.textContent.startsWith('{violated}')).querySelector('a').click()")
            assert reader.ask("document.getElementById('group').value") == group
            assert reader.ask("document.getElementById('picture').getBoundingClientRect().top < innerHeight / 2")
        assert reader.errors == []


@pytest.mark.interop
def test_page_summarises_100k_events_until_zoomed_in(tmp_path: Path) -> None:
    """For a long run, the page shows the level of activity, and shows single messages after zooming in."""
    shown = filmed()
    times = range(0, 40 * SECOND, 40 * SECOND // 100_000)
    rows = [(at, at + SECOND // 1000, *shown.messages[at % len(shown.messages)][2:]) for at in times]
    file = tmp_path / "long.html"
    file.write_text(render_html(msgspec.structs.replace(shown, messages=rows)), "utf-8")
    with browser(tmp_path / "home") as reader:
        reader.open(file)
        reader.frame()
        reported = "document.getElementById('shown').textContent.includes('zoom in to see each message')"
        assert reader.ask(reported) is True
        for _ in range(8):
            reader.key("+")
        assert reader.ask(reported) is False
        assert reader.errors == []
