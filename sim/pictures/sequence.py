"""Draws a few messages as a sequence diagram, with one lifeline for each client or server."""

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from math import inf
from typing import Final, final

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from refjs.core.types.units import SECOND, Nanos
from sim.analysis.fault_intervals import fault_intervals
from sim.analysis.lanes import Downtimes
from sim.checkers.evidence import collect
from sim.histories.history import History
from sim.pictures.figures import COLORS, FAULT, INK, QUIET, literal
from sim.world.capture import CapturedMessage

ARROWS_MAX: Final = 40
"""The number of rows in the longest diagram. The HTML report is the better view of more messages."""
_WIDTH_INCHES: Final = 10
_ROW_INCHES: Final = 0.3
_LETTERS: Final = 150
"""The number of letters of a label that fit across the diagram."""
_MARGIN: Final = 0.25
"""The space beside the outer lifelines, as a share of the distance between two lifelines."""
_DELAYED: Final = SECOND // 2
_REPLY_SUBJECT: Final = re.compile(r"(_INBOX|\$JS\.ACK)\.[\w.-]+")
_ACCOUNT: Final = re.compile(r"^([RH]MSG) [^\s.]+(?= [^\s\d+|])")
"""Matches the account before the subject of a message between real servers. An account's own route omits it."""
_CLUTTER: Final = (
    (r"^\$G/\S+: ", ""),  # the name of a Raft group
    (r"^((?:H?PUB|[HRL]?MSG) \S+)[^\u23ce]*\u23ce", r"\1:"),
    (r" reply \S*:", ":"),
    (_REPLY_SUBJECT.pattern, r"\1"),
    (r"(?:NATS/1\.0)?\s*(?:\u23ce\s*)+", " "),
    (r"  +", " "),
)
"""Replacements for what hides the content of a message: generated names, byte counts and protocol line breaks."""


@final
@dataclass(frozen=True, slots=True)
class Arrow:
    """A message that was sent at ``at_seconds``. If ``source`` equals ``target``, it is a note on that lifeline."""

    at_seconds: float
    source: str
    target: str
    text: str
    is_lost: bool = False
    is_marked: bool = False
    """Whether the diagram highlights the message, for example because it is the anomaly."""


def arrows(
    history: History,
    pattern: str = "",
    *,
    kinds: Collection[str] = (),
    begin: float = 0,
    end: float = inf,
    origin: Nanos = 0,
) -> list[Arrow]:
    """Return the messages of a run that were sent from ``begin`` to ``end`` seconds, and the faults of that time.

    A message is selected if its text contains the regular expression ``pattern``, or if it answers or acknowledges
    a message that does. ``kinds`` limits the selection to message types of the HTML report, such as ``publish`` or
    ``entries``. A fault becomes a marked note. All times count from ``origin``. Raises ``ValueError`` unless the
    history comes from ``run(..., capture=True)``.
    """
    if history.capture is None:
        raise ValueError("the history has no messages; repeat the run with capture=True")
    evidence, found = collect(history), list[Arrow]()
    downtimes = Downtimes(evidence)
    awaited: set[str] = set()
    for each in history.capture.messages:
        text = each.frame.text
        subjects = {match[0] for match in _REPLY_SUBJECT.finditer(text)}
        is_match = re.search(pattern, text) is not None
        if is_match:
            awaited |= subjects
        if (is_match or awaited & subjects) and (not kinds or each.frame.kind in kinds):
            found.append(_convert_message(each, downtimes.list_arrivals(each), origin))
    found += [
        Arrow((fault.begin - origin) / SECOND, fault.server, fault.server, fault.what, is_marked=True)
        for fault in fault_intervals(evidence)
        if fault.server
    ]
    return sorted((each for each in found if begin <= each.at_seconds <= end), key=lambda each: each.at_seconds)


def _convert_message(message: CapturedMessage, arrivals: list[Nanos], origin: Nanos) -> Arrow:
    text = message.frame.text
    if message.frame.kind == "routed":
        text = _ACCOUNT.sub(r"\1", text)
    for clutter, replacement in _CLUTTER:
        text = re.sub(clutter, replacement, text)
    if arrivals and arrivals[0] - message.sent > _DELAYED:
        # A partition holds back a TCP connection's data, which a plain arrow would show as delivered at once.
        text = f"(delayed until {(arrivals[0] - origin) / SECOND:.1f} s) {text}"
    sent = (message.sent - origin) / SECOND
    return Arrow(sent, message.source, message.target, text.strip(), is_lost=not arrivals)


def sequence_diagram(messages: Iterable[Arrow], title: str = "", lifelines: Sequence[str] = ()) -> Figure:
    """Draw the messages from top to bottom, in the given order and with equal spacing.

    ``lifelines`` names the first lifelines from the left, and the others follow in order of appearance. A lost message
    ends in a cross. Only the first ``ARROWS_MAX`` messages are drawn, and the title then says so.
    """
    every = list(messages)
    shown = every[:ARROWS_MAX]
    names = dict.fromkeys([*lifelines, *(name for each in shown for name in (each.source, each.target))])
    columns = {name: column for column, name in enumerate(names)}
    figure = Figure(figsize=(_WIDTH_INCHES, 0.9 + _ROW_INCHES * len(shown)), layout="constrained", dpi=110)
    axes = figure.add_subplot()
    cut = f" (the first {len(shown)} of {len(every)} messages)" if len(every) > len(shown) else ""
    axes.set_title(literal(title, _LETTERS // 2) + (cut if shown else " (no messages)"), loc="left", size=10, c=INK)
    for column in columns.values():
        axes.axvline(column, color="#d3d8de", linewidth=1.2, zorder=0)
    for row, arrow in enumerate(shown):
        _draw_arrow(axes, row, arrow, columns)
    axes.set_xticks(range(len(columns)), [literal(name, _LETTERS // (2 * len(columns))) for name in columns], c=INK)
    axes.set_yticks(range(len(shown)), [f"{each.at_seconds:.3f} s" for each in shown], size=8, c=QUIET)
    axes.set_xlim(-_MARGIN, max(1, len(columns) - 1) + _MARGIN)
    axes.set_ylim(max(1, len(shown)) - 0.5, -0.9)
    axes.tick_params(length=0, labeltop=True, labelbottom=False)
    axes.spines[:].set_visible(False)
    return figure


def _draw_arrow(axes: Axes, row: int, arrow: Arrow, columns: dict[str, int]) -> None:
    source, target = columns[arrow.source], columns[arrow.target]
    color = FAULT if arrow.is_marked else QUIET if arrow.is_lost else COLORS[0]
    if source == target:
        axes.plot([source], [row], "s", color=color, markersize=5)
    elif arrow.is_lost:
        axes.plot([source, source + 0.85 * (target - source)], [row, row], "--x", color=color, markevery=[1], lw=1)
    else:
        style = {"arrowstyle": "-|>", "color": color, "shrinkA": 0, "shrinkB": 0}
        axes.annotate("", (target, row), (source, row), arrowprops=style)
    # A label starts at the sender and may pass its arrow's head, so it is cut only at the edge of the diagram.
    last = max(1, len(columns) - 1)
    is_rightward = target > source or (target == source and source <= last / 2)
    room = ((last - source if is_rightward else source) + _MARGIN) / (last + 2 * _MARGIN)
    axes.annotate(
        literal(arrow.text, int(room * _LETTERS)),
        (source, row),
        (7 if is_rightward else -7, -3 if source == target else 3),
        textcoords="offset points",
        ha="left" if is_rightward else "right",
        size=8,
        color=FAULT if arrow.is_marked else INK,
        in_layout=False,
    )
