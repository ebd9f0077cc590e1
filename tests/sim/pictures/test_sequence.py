"""Sequence diagrams and inline reports show the selected messages of a run, and keep a user's text as text."""

import io
from functools import cache
from html.parser import HTMLParser
from xml.etree.ElementTree import fromstring

import matplotlib as mpl
import pytest
from matplotlib.figure import Figure
from matplotlib.text import Annotation

from sim.faults import Partition
from sim.histories.history import History
from sim.histories.records import Ended, Mark, Marked
from sim.pictures import Arrow, arrows, inline_report, sequence_diagram
from sim.pictures.sequence import ARROWS_MAX
from sim.plans.actions import Action, AddStream, Publish
from sim.plans.plan import Plan
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Run, run
from sim.world.capture import Capture, CapturedMessage
from sim.world.message_text import Frame
from sim.world.world import World
from tests.sim.histories import history


@cache
def partitioned(lasting_ms: int = 10_000) -> Run:
    """Return a run in which each server's client publishes once before and once after the leader is isolated."""
    clients: tuple[Action, ...] = (AddStream(0), *(Publish(13_000, f"p{n}", 2, every_ms=2_000) for n in (1, 2, 3)))
    plan = Plan(25_001, 40_000, (Partition(15_000, lasting_ms),), clients)
    return run(SCENARIOS["partition_leader"], 1, plan, capture=True)


def texts(figure: Figure) -> list[str]:
    """Return the texts that the figure shows, as a viewer of its SVG file reads them."""
    file = io.StringIO()
    with mpl.rc_context({"svg.fonttype": "none"}):
        figure.savefig(file, format="svg")
    return ["".join(each.itertext()) for each in fromstring(file.getvalue()).findall(".//{*}text")]


def test_pattern_selects_a_publish_with_its_entries_and_its_response() -> None:
    """The acknowledgement is selected although it does not contain the pattern, and other publishes are not."""
    found = arrows(partitioned().history, r"p1-1\b", end=14.9)

    assert (found[0].source, found[0].text) == ("p1", "HPUB orders.new: Nats-Msg-Id: p1-1 p1-1")
    assert len({each.target for each in found if "entries" in each.text}) == 2
    assert found[-1].target == "p1"
    assert found[-1].text.startswith('MSG _INBOX: {"stream":"ORDERS"')
    assert not any(each.is_lost or each.is_marked or {"p2", "p3"} & {each.source, each.target} for each in found)
    assert arrows(partitioned().history, r"p1-1\b", kinds=("publish",), end=14.9) == found[:1]


@pytest.mark.parametrize(("seconds", "is_lost"), [(3, False), (10, True)])
def test_partition_is_a_note_and_its_messages_are_lost_or_delayed(*, seconds: int, is_lost: bool) -> None:
    """No message crosses a partition as a plain arrow. The routes survive only the short partition."""
    note, *later = arrows(partitioned(seconds * 1_000).history, r"p\d-2\b", begin=15, end=14 + seconds)
    crossing = [
        each for each in later if note.source in {each.source, each.target} and "p" not in each.source + each.target
    ]

    assert note == Arrow(15, note.source, note.source, "partitioned", is_marked=True)
    assert {each.is_lost for each in crossing} == {is_lost}
    assert all(each.is_lost or each.text.startswith("(delayed until 18.") for each in crossing)


def test_ack_is_selected_without_the_requests_in_its_packet() -> None:
    """An ack often shares its packet with the next pull request, whose responses belong to another message."""
    capture = Capture(World(1))
    sent = ("MSG a 1 $JS.ACK.S.c.1 wanted", "PUB $JS.ACK.S.c.1 PUB next _INBOX.2", "MSG _INBOX.2 other")
    capture.messages += [CapturedMessage(0, "a", "b", Frame("any", text), [0]) for text in sent]

    found = arrows(History(capture=capture), "wanted")

    assert [each.text for each in found] == ["MSG a 1 $JS.ACK wanted", "PUB $JS.ACK PUB next _INBOX"]


def test_history_without_a_capture_is_rejected() -> None:
    """The error says how to get the messages."""
    with pytest.raises(ValueError, match="capture=True"):
        arrows(history())


def test_arrows_point_from_the_source_to_the_target() -> None:
    """Lifelines are in the requested order, each message has a row, and a lost message does not reach its target."""
    messages = [Arrow(1, "a", "b", "one"), Arrow(2.5, "b", "c", "two"), Arrow(3, "c", "b", "three", is_lost=True)]
    (axes,) = sequence_diagram(messages, lifelines=("c",)).axes

    assert [label.get_text() for label in axes.get_xticklabels()] == ["c", "a", "b"]
    assert [label.get_text() for label in axes.get_yticklabels()] == ["1.000 s", "2.500 s", "3.000 s"]
    drawn = [(each.xyann, each.xy) for each in axes.texts if isinstance(each, Annotation) and each.arrow_patch]
    assert drawn == [((1, 0), (2, 0)), ((2, 1), (0, 1))]
    assert axes.lines[-1].get_xydata().tolist() == [[0, 2], [1.7, 2]]  # type: ignore[union-attr]


def test_text_of_a_user_is_drawn_as_written() -> None:
    """Dollar signs start no formula, markup stays text, and control characters are visible."""
    hostile = r"$\frac$ <b>&"
    shown = texts(sequence_diagram([Arrow(0, hostile, "b", hostile), Arrow(0, "b", "b", "bell\x07")], hostile))

    assert shown.count(hostile) == 3
    assert any(text.startswith("bell\\") for text in shown)


def test_title_says_if_messages_are_left_out() -> None:
    """A diagram of too many messages is cut, and one of none is still drawn."""
    (axes,) = sequence_diagram([Arrow(0, "a", "b", "x")] * 1000, "many").axes

    assert len(axes.get_yticks()) == ARROWS_MAX
    assert axes.get_title("left") == f"many (the first {ARROWS_MAX} of 1000 messages)"
    assert texts(sequence_diagram([], "none")) == ["none (no messages)"]


def test_inline_report_is_one_sandboxed_frame() -> None:
    """The whole page is an attribute of the frame, so none of its markup reaches the notebook."""
    report = inline_report(partitioned().history, partitioned().result)
    tags: list[tuple[str, dict[str, str | None]]] = []

    class Parser(HTMLParser):
        def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
            tags.append((tag, dict(attrs)))

    Parser().feed(report._repr_html_())

    ((tag, attributes),) = tags
    assert (tag, attributes["sandbox"], attributes["srcdoc"]) == ("iframe", "allow-scripts", report.page)
    assert " (partition_leader, seed 1)</title>" in report.page
    assert "Jupyter" in repr(report)


@pytest.mark.parametrize(
    ("head", "label"),
    [
        ("HMSG $G orders.new _INBOX.a.1 12 14", "HMSG orders.new: hi"),
        ("RMSG SHOP orders 2", "RMSG orders: hi"),
        ("RMSG $G _INBOX.a.1 2", "RMSG _INBOX: hi"),
        ("RMSG orders.new _INBOX.a.1 2", "RMSG orders.new: hi"),
        ("RMSG orders 2", "RMSG orders: hi"),
    ],
)
def test_routed_message_of_a_real_server_is_labelled_with_its_subject(head: str, label: str) -> None:
    """The account precedes the subject, except on a route that belongs to one account."""
    capture = Capture(World(1))
    capture.messages.append(CapturedMessage(0, "n1", "n2", Frame("routed", f"{head} \u23ce hi"), [0]))

    assert [each.text for each in arrows(History(capture=capture))] == [label]


def test_message_to_a_stopped_server_is_lost() -> None:
    """The packet reaches the machine, but no process receives it."""
    past = history(Marked(10, Mark.KILLED, "n2"), Marked(20, Mark.STARTED, "n2"), Ended(30, 1, 1))
    past.capture = Capture(World(1))
    past.capture.messages += [CapturedMessage(at - 2, "n1", "n2", Frame("any", "m"), [at]) for at in (9, 11, 23)]

    assert [each.is_lost for each in arrows(past) if not each.is_marked] == [False, True, False]
