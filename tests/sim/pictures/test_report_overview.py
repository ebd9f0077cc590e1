"""A report can be sent to a colleague: its first screen explains the run, and its details agree with the terminal."""

import shlex
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest
from msgspec.structs import replace

from refjs.cli.main import main
from sim.analysis import PublishOutcome
from sim.checkers.catalogue import check_history
from sim.checkers.verdict import CheckResult, Finding, Kind, verdict_from_findings
from sim.faults import Kill, PowerFailure
from sim.histories.history import History
from sim.histories.records import Began, Completed, Delivered, Invoked, Mark, Marked, Outcome
from sim.plans.actions import AddConsumer, AddStream, Program, Publish, Pull
from sim.plans.plan import Plan
from sim.report import page
from sim.report.content import Content, build_report_data
from sim.report.overview import find_repetition
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Run, generate_plan, run
from sim.world.setup import Setup
from tests.sim.histories import CONSUMER, SECOND, acked, history, holds, quiet
from tests.support.browser import Browser, browser

EAST, WEST = "order-service-east", "order-service-west"
DRAWN = """
new Promise((done) => {
  const pen = document.getElementById("picture").getContext("2d"), texts = [];
  pen.fillText = (text, x, y) => texts.push([text, x, y]);
  document.getElementById("group").onchange();
  requestAnimationFrame(() => done((delete pen.fillText, texts)));
})
"""
"""Returns each text on the canvas, with its position."""


@cache
def lose_messages() -> Run:
    """Return a run in which a follower is killed, and all servers later lose power."""
    stream = AddStream(0, config={"max_age": 7 * 24 * 3_600 * SECOND}), AddConsumer(0)
    clients = (*stream, Publish(0, EAST, 150, again_one_in=5), Publish(0, WEST, 150), Pull(0, "c1"))
    faults = Kill(8_000, 2_000, "n1"), PowerFailure(15_000, 1_000, ("n1", "n2", "n3"))
    return run(
        SCENARIOS["power_failure"], 1, Plan(17_000, 35_000, faults, clients, Setup(release="2.15.4")), capture=True
    )


@cache
def report_loss() -> Content:
    """Return the report's data for that run."""
    return build_report_data(lose_messages().history, lose_messages().result)


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Browser]:
    """Open the report of the loss in a browser."""
    (file := tmp_path / "run.html").write_text(page.render_html(report_loss()), "utf-8")
    with browser(tmp_path / "home") as opened:
        opened.open(file)
        yield opened
        assert opened.errors == []


def read(reader: Browser, selector: str) -> str:
    """Return the text of an element."""
    return str(reader.ask(f"document.querySelector('{selector}').textContent"))


def list_drawn_texts(reader: Browser) -> list[tuple[str, float, float]]:
    """Return the texts on the canvas."""
    texts = reader.ask(DRAWN)
    assert isinstance(texts, list)
    return texts


@pytest.mark.interop
def test_first_screen_explains_a_loss_at_any_width(reader: Browser) -> None:
    """The verdict, the release, the harm, the cause, the command and the top of the timeline need no scrolling."""
    lost = sum(report_loss().fates[row[3]] == PublishOutcome.LOST for row in report_loss().publishes)
    expected = {
        "h1": "failed an acknowledged message was lost",
        "#facts": "nats-server 2.15.4), 3 clients",
        "#harm": f"In total, {lost} acknowledged messages were lost.",
        "#cause": "Most likely the faults at 15.0 s: n1",
        "#violation": "P3: publish ",
        "#repeat": "refjs sim run --plan plan.yaml",
    }
    for width, height in ((390, 740), (1280, 720)):
        reader.resize(width, height)
        for selector, text in expected.items():
            assert text in read(reader, selector)
            box = f"document.querySelector('{selector}').getBoundingClientRect()"
            assert reader.ask(f"{box}.bottom <= innerHeight && {box}.right <= innerWidth"), (width, selector)
        assert reader.ask("document.getElementById('picture').getBoundingClientRect().top + 150 < innerHeight")
        labels = {text for text, x, _ in list_drawn_texts(reader) if x == 2}
        assert {text[-4:] for text in labels} >= {"east", "west"}
        assert width < 1280 or labels >= {EAST, WEST}
    assert " 2 faults " in read(reader, "#facts")
    assert read(reader, "#verdicts li").startswith("P3: ")
    assert (
        reader.ask("fetch(document.querySelector('#repeat a').href).then((each) => each.text())")
        == lose_messages().plan.dump()
    )
    reader.type_text("#filter", "lost")
    reader.frame()
    assert f" {lost} found" in read(reader, "#shown")


@pytest.mark.interop
def test_followed_publish_has_its_ack_and_a_cross_at_the_dead_server(reader: Browser, tmp_path: Path) -> None:
    """The next fault then clears the filter, which would hide everything."""
    faults = PowerFailure(8_000, 2_000, ("n1",)), Kill(15_000, 1_000)
    played = run(SCENARIOS["power_failure"], 1, replace(lose_messages().plan, faults=faults), capture=True)
    shown = build_report_data(played.history, played.result)
    row = next(row for row in shown.publishes if 8 * SECOND < row[1] < row[2] < 9 * SECOND)
    finding = f"publish {shown.texts[row[6]]} by {shown.names[row[0]]}"
    properties = [replace(shown.properties[0], findings=(finding,))]
    file = tmp_path / "followed.html"
    file.write_text(page.render_html(replace(shown, properties=properties)), "utf-8")
    reader.open(file)
    reader.wait_for("location.pathname.endsWith('followed.html') && !!document.querySelector('#violation a')")
    reader.click("#violation a")

    texts = list_drawn_texts(reader)
    assert "\u00d7" in {text for text, _, _ in texts}
    level = min(y for text, _, y in texts if text == shown.names[row[0]])
    hints = reader.ask(f"""(() => {{
      const canvas = document.getElementById("picture"), box = canvas.getBoundingClientRect(), hints = new Set();
      for (let x = 0; x < box.width; x += 4) {{
        canvas.dispatchEvent(new PointerEvent("pointermove", {{clientX: box.x + x, clientY: box.y + {level}}}));
        hints.add(document.getElementById("hint").textContent);
      }}
      return [...hints].join();
    }})()""")
    assert f'"seq":{row[4]}}}' in str(hints).replace('": ', '":')

    reader.click("#trouble")
    assert reader.ask("document.getElementById('filter').value") == ""
    assert read(reader, "#shown").startswith("10.000 s to 20.000 s")


@pytest.mark.interop
def test_inconclusive_run_is_not_green_and_hidden_violations_are_counted(tmp_path: Path) -> None:
    """A verdict keeps only its first violations, and the page counts the others too."""
    past = history(acked(1, 1, 1, 2), holds("n1", (1, "v1")), quiet(99, 100))
    many = verdict_from_findings("P1", "order", [Finding("wrong")] * 68, examined=68)
    colours = []
    with browser(tmp_path / "home") as reader:
        for name, verdicts in {
            "passed": check_history(past, properties=["P3"]).verdicts,
            "inconclusive": (),
            "failed": (many,),
        }.items():
            page.write_html_report(past, file := tmp_path / f"{name}.html", CheckResult(verdicts))
            reader.open(file)
            reader.wait_for(f"document.querySelector('h1 .badge')?.textContent === '{name}'")
            colours.append(reader.ask("getComputedStyle(document.querySelector('h1 .badge')).backgroundColor"))
        assert read(reader, "#verdicts summary") == "67 more of P1"
    assert len(set(colours)) == len(colours)


def test_script_has_a_style_for_every_outcome() -> None:
    """The page looks up an outcome's colour by its text."""
    script = Path(str(page.__file__)).with_name("draw.js").read_text("utf-8")

    assert [each for each in PublishOutcome if f'"{each}": [' not in script] == []


@pytest.mark.parametrize("value", ["v1", "v2"])
def test_delivery_is_measured_from_the_publish_of_its_own_message(value: str) -> None:
    """A lost message had the same sequence, and perhaps the same payload."""
    again = Invoked(50, "p1", 2, "S", value), Completed(51, "p1", 2, Outcome.OK, 1)
    past = history(
        acked(1, 1, 1, 2), Delivered(3, "c1", CONSUMER, 1, 1, "v1"), again, Delivered(58, "c1", CONSUMER, 1, 1, value)
    )

    assert [row[0] - row[6] for row in build_report_data(past, CheckResult(())).deliveries] == [2, 8]


@pytest.mark.parametrize(("reused_at", "cause"), [(30, "10.0 s: n2 is partitioned"), (60, "40.0 s: n1 loses power")])
def test_cause_lies_between_the_ack_and_the_reuse_of_the_sequence(reused_at: int, cause: str) -> None:
    """Within that time, a fault that destroys data is the more likely cause."""
    cut = Marked(10 * SECOND, Mark.CUT, "n2"), Marked(20 * SECOND, Mark.HEALED, "n2")
    power = Marked(40 * SECOND, Mark.POWER_FAILED, "n1"), Marked(45 * SECOND, Mark.STARTED, "n1")
    publishes = acked(1, 1, 1, 2), acked(2, 1, reused_at * SECOND, reused_at * SECOND + 1)
    past = history(*publishes, cut, power, holds("n1", (1, "v2")), quiet(70 * SECOND, 80 * SECOND))

    assert cause in build_report_data(past, check_history(past, properties=["P3"])).cause


def test_command_of_a_generated_run_names_its_seed_and_release() -> None:
    """An edited plan needs its file, which the page then contains."""
    began, plan = Began("power_failure", 7, (), ()), generate_plan(SCENARIOS["power_failure"], 7, "2.15.4")
    edited = replace(plan, end_ms=plan.end_ms + 1)

    assert find_repetition(began, plan) == ("refjs sim run power_failure --seed 7 --release 2.15.4", "", "")
    assert find_repetition(began, edited) == ("refjs sim run --plan plan.yaml", edited.dump(), "")


def test_plan_is_left_out_if_it_may_hold_a_secret_or_cannot_run_alone() -> None:
    """A program's arguments can hold a password, and only an experiment has the code of its programs."""
    began = Began("app.py:main", 7, (), ())
    secret = find_repetition(began, Plan(1, 2, setup=Setup(arguments=("--password=hunter2",))))

    assert "hunter2" not in "".join(secret)
    assert find_repetition(began, Plan(1, 2, clients=(Program(0, "shop"),)))[:2] == ("", "")
    assert build_report_data(History(), CheckResult(())).command == ""


def test_command_repeats_the_run(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The terminal then shows the page's counts and the same fingerprint."""
    clients = AddStream(0, replicas=1), Publish(100, "p1", 20, 100)
    plan = Plan(2_000, 9_000, (PowerFailure(900, 100, ("n1",)),), clients, Setup(servers=1, sync_interval="1m"))
    played = run(SCENARIOS["fuzz"], 1, plan)
    shown = build_report_data(played.history, played.result)
    monkeypatch.chdir(tmp_path)
    Path("plan.yaml").write_text(shown.plan, "utf-8")

    main(shlex.split(shown.command)[1:])

    printed = capsys.readouterr().out
    assert shown.verdict is not Kind.OK
    assert all(each in printed for each in (shown.headline, shown.harm, played.history.fingerprint()[:16]))
