"""Draws a run from its history: leadership, faults, and the impact on clients.

The figure has four panels that share a time axis:

- The *Servers* panel has one horizontal bar per server. A server's bar is coloured by term while the server is leader,
  hatched while the server is down or paused, and outlined while the server is partitioned.
- The *Publishes* panel plots each publish by invocation time and latency. Publishes with an unknown outcome appear at
  the top of the panel.
- The *Messages* panel shows the cumulative numbers of acknowledged and delivered messages.
- The *Backlog* panel shows the messages that wait at the publishers, and for the workers of each consumer.

A stripe under a server's bar marks its lame duck mode and its catch-up. Fault periods are shaded across all panels, and
a vertical line marks the end of the last fault.
"""

import warnings
from itertools import cycle
from pathlib import Path
from typing import Final

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import AutoLocator, FuncFormatter, MaxNLocator, NullFormatter

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.analysis.backlogs import Series, count_unacknowledged, count_undelivered
from sim.analysis.fault_intervals import fault_intervals, merge_fault_intervals
from sim.analysis.flows import Flows
from sim.analysis.lanes import Lane, Role, Span, groups, lanes
from sim.analysis.outcomes import PublishOutcome, classify_publishes
from sim.analysis.redundancy import list_replica_spans
from sim.checkers.evidence import Evidence, Publish, collect
from sim.checkers.headline import describe_result
from sim.checkers.verdict import CheckResult
from sim.faults.rolling_update import LAME_DUCK
from sim.histories.history import History
from sim.histories.records import Began, Mark, Outcome
from sim.pictures.figures import COLORS, FAULT, INK, QUIET, legend, literal, tidy
from sim.plans.plan import plan_of
from sim.plans.server_choice import describe_server

FOLLOWER: Final = "#dfe4ea"
DOWN: Final = "#fbe4e2"
HEAL: Final = "#2f8f5b"
OK: Final = "#2a6fbb"
RETRIED: Final = "#d9822b"
BAD: Final = "#c22f2f"

_DOTS: Final = {
    PublishOutcome.ACKNOWLEDGED: (OK, "o", 9),
    PublishOutcome.RETRIED: (RETRIED, "D", 22),
    PublishOutcome.DUPLICATE: ("#3aa3a8", "s", 9),
    PublishOutcome.RECOVERED: ("#8e5bb5", "x", 30),
    PublishOutcome.NOT_STORED: ("#9a7b1f", "x", 30),
    PublishOutcome.UNKNOWN: (QUIET, "x", 30),
    PublishOutcome.REFUSED: ("#4b3621", "v", 24),
    PublishOutcome.REMOVED: ("#9fb6cf", "o", 9),
    PublishOutcome.TWICE: ("#c2477f", "*", 60),
    PublishOutcome.NOT_COPIED: ("#7a1f1f", "X", 60),
    PublishOutcome.LOST: (BAD, "P", 60),
}
"""The colour, marker and size for each publish outcome. The most important outcomes are drawn last, on top."""
_CONSUMER_COLORS: Final = ("#3a9d5d", "#7a8b1e", "#5b4a9e", "#b5651d", "#1f6f78", "#a23b72")
_LAME_DUCK: Final = "#e0b100"
_RANGE_MIN: Final = 12
"""The least range of an axis. A latency axis then has a label, and one waiting message does not fill a panel."""
_DIPS_MAX: Final = 200
"""How many dips of a backlog the width of the figure can show."""
_LANE: Final = 0.62
_TITLE_LENGTH: Final = 115


def draw(history: History, judgement: CheckResult | None = None, *, origin: Nanos = 0) -> Figure:
    """Return the timeline figure for a run. The time axis starts at ``origin``, and counts from there."""
    evidence = collect(history)
    figure = Figure(figsize=(12, 8.2), layout="constrained", dpi=120)
    heights = [0.5 + 0.42 * max(1, len(evidence.servers)), 2.8, 1.6, 1.4]
    servers, publishes, messages, backlog = figure.subplots(4, 1, sharex=True, height_ratios=heights)
    led = groups(evidence)
    _draw_server_role_lanes(servers, lanes(evidence, next(iter(led), "")), origin)
    _draw_phases(servers, evidence)
    is_silent = not led and len(evidence.servers) > 1
    title = "servers (no leader was recorded)" if is_silent else "servers"
    servers.set_title(title, loc="left", fontsize=10, color=INK)
    _draw_publish_latencies(publishes, evidence)
    _draw_message_counts(messages, evidence)
    _draw_backlogs(backlog, evidence)
    if (healed := _find_end_of_faults(evidence)) is not None:
        place = healed / SECOND, 1
        servers.annotate(" all faults healed", place, xycoords=("data", "axes fraction"), fontsize=8, color=HEAL)
    for axes in (servers, publishes, messages, backlog):
        _shade_fault_periods(axes, evidence)
        tidy(axes)
    plan, is_real = plan_of(history), any(began.real for began in history.of(Began))
    is_simulated = plan is not None and (not is_real or plan.is_real)
    backlog.set_xlabel("simulated time [s]" if is_simulated else "time [s]", color=QUIET)
    if origin:
        ticks = AutoLocator().tick_values(0, (evidence.ended_at - origin) / SECOND)
        messages.set_xticks([origin / SECOND + tick for tick in ticks], [f"{tick:g}" for tick in ticks])
    messages.set_xlim(origin / SECOND, max(1, evidence.ended_at) / SECOND)
    _draw_title(figure, history, judgement)
    return figure


def save(history: History, path: Path, result: CheckResult | None = None) -> None:
    """Save the timeline figure to ``path``. The file suffix selects the format (.png, .svg or .pdf)."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Glyph .* missing from")  # a name may use characters that the font lacks
        draw(history, result).savefig(path)


def _draw_server_role_lanes(axes: Axes, generated: list[Lane], origin: Nanos) -> None:
    span_seconds = max(1.0, max((lane.spans[-1].end - origin for lane in generated if lane.spans), default=0) / SECOND)
    for row, lane in enumerate(reversed(generated)):
        for span in (each for each in lane.spans if each.end > origin):
            begin, width = max(origin, span.begin) / SECOND, (span.end - max(origin, span.begin)) / SECOND
            face, hatch = _span_color_and_hatch(span)
            bar = (begin, width), (row - _LANE / 2, _LANE)
            axes.broken_barh([bar[0]], bar[1], facecolor=face, hatch=hatch, edgecolor="#ffffff", linewidth=0.8)
            text = _longest_fitting_label(span, width / span_seconds)
            ink = "white" if span.role is Role.LEADER else BAD
            axes.text(begin + span_seconds / 300, row, text, va="center", fontsize=8, color=ink, clip_on=True)
        for begin, end in lane.cuts:
            frame = [(begin / SECOND, (end - begin) / SECOND)]
            axes.broken_barh(frame, (row - 0.4, 0.8), facecolor="none", edgecolor=FAULT, linestyle="--", linewidth=1.4)
    axes.set_yticks(range(len(generated)), [literal(lane.server) for lane in reversed(generated)])
    axes.set_ylim(-0.6, max(1, len(generated)) - 0.4)


def _longest_fitting_label(span: Span, share: float) -> str:
    """Return the longest label that fits a span occupying the fraction ``share`` of the figure's width."""
    term = ("", f"{span.term}", f"term {span.term}", f"leader, term {span.term}")
    texts = {Role.LEADER: term, Role.FOLLOWER: ("",) * 4, Role.PAUSED: ("", "", "paused", "paused")}
    fits = sum(share > least for least in (0.012, 0.035, 0.075))
    return texts.get(span.role, ("", "", "down", "down"))[fits]


def _span_color_and_hatch(span: Span) -> tuple[str, str | None]:
    match span.role:
        case Role.LEADER:
            return COLORS[span.term % len(COLORS)], None
        case Role.FOLLOWER:
            return FOLLOWER, None
        case Role.PAUSED:
            return "#f3ead6", ".."
        case Role.DOWN:
            return DOWN, "//"


def _draw_publish_latencies(axes: Axes, evidence: Evidence) -> None:
    became: dict[PublishOutcome, list[Publish]] = {}
    for publish, fate in classify_publishes(Flows(evidence)).items():
        became.setdefault(fate, []).append(publish)
    ended = [p for publishes in became.values() for p in publishes if p.outcome is Outcome.OK]
    top = 3 * max(map(_latency_ms, ended), default=1.0)
    for fate, (color, marker, size) in _DOTS.items():
        shown = became.get(fate, [])
        if shown:
            xs = [p.invoked / SECOND for p in shown]
            ys = [_latency_ms(p) if p.outcome is Outcome.OK else top for p in shown]
            label = f"{fate} ({len(shown)})"
            axes.scatter(xs, ys, s=size, c=color, marker=marker, label=label, alpha=0.8, linewidths=1)
    axes.set_yscale("log")
    low, high = axes.get_ylim()
    axes.set_ylim(min(low, high / _RANGE_MIN), high)
    axes.yaxis.set_major_formatter(FuncFormatter(_format_latency_tick))
    axes.yaxis.set_minor_formatter(NullFormatter())
    axes.set_ylabel("latency", color=QUIET)
    axes.set_title("publishes", loc="left", fontsize=10, color=INK)
    legend(axes, "upper right")


def _format_latency_tick(milliseconds: float, _position: int) -> str:
    """Return the label for a tick on the latency axis."""
    return (
        f"{milliseconds:g} ms" if milliseconds < SECOND / MILLISECOND else f"{milliseconds * MILLISECOND / SECOND:g} s"
    )


def _latency_ms(publish: Publish) -> float:
    return max((publish.effective_by - publish.invoked) / MILLISECOND, 0.01)


def _draw_message_counts(axes: Axes, evidence: Evidence) -> None:
    # A duplicate counts once. A lost message and the message that later got its sequence count separately.
    first_acks: dict[tuple[str, int, str], Nanos] = {}
    for stream, publishes in evidence.publishes.items():
        for each in publishes:
            if each.outcome is Outcome.OK:
                key = stream, each.seq, each.message_id or each.value
                first_acks[key] = min(each.effective_by, first_acks.get(key, each.effective_by))
    acked = sorted(first_acks.values())
    _draw_cumulative_count(axes, acked, "acknowledged", OK)
    for consumer, color in zip(evidence.consumers, cycle(_CONSUMER_COLORS), strict=False):
        first: dict[tuple[int, str], Nanos] = {}
        for record in evidence.delivered:
            if record.consumer == consumer:
                first.setdefault((record.seq, record.value), record.at)
        _draw_cumulative_count(axes, sorted(first.values()), f"delivered to {literal(consumer)}", color)
    axes.set_title("messages", loc="left", fontsize=10, color=INK)
    legend(axes, "lower right")


def _draw_cumulative_count(axes: Axes, times: list[Nanos], label: str, color: str) -> None:
    xs = [0.0, *(when / SECOND for when in times)]
    axes.plot(xs, range(len(xs)), drawstyle="steps-post", color=color, linewidth=1.6, label=f"{label} ({len(times)})")


def _draw_backlogs(axes: Axes, evidence: Evidence) -> None:
    flows = Flows(evidence)
    series = [("waiting for an ack", count_unacknowledged(flows), INK)]
    for consumer, color in zip(evidence.consumers, cycle(_CONSUMER_COLORS), strict=False):
        series.append((f"waiting for {literal(consumer)}", count_undelivered(flows, consumer), color))
    for label, points, color in series:
        envelope = _bridge_dips(points, max(SECOND, evidence.ended_at // _DIPS_MAX))
        counts = [0, *(count for _, count in envelope)]
        times = [0.0, *(at / SECOND for at, _ in envelope), evidence.ended_at / SECOND]
        name = f"{label} (at most {max(counts):,})"
        axes.plot(times, [*counts, counts[-1]], drawstyle="steps-post", color=color, linewidth=1.2, label=name)
    axes.set_ylim(0, max(_RANGE_MIN, axes.get_ylim()[1]))
    axes.yaxis.set_major_locator(MaxNLocator(4, integer=True))
    axes.set_title("backlog", loc="left", fontsize=10, color=INK)
    legend(axes, "upper right")


def _bridge_dips(points: Series, shortest: Nanos) -> Series:
    """Leave out each brief dip by one message. Otherwise, the messages in flight turn the line into a solid band."""
    inner = zip(points, points[1:], points[2:], strict=False)
    dips = {
        at for (_, before), (at, count), (end, after) in inner if before == count + 1 <= after and end - at < shortest
    }
    return [each for each in points if each[0] not in dips]


def _draw_phases(axes: Axes, evidence: Evidence) -> None:
    """Draw a stripe under a server's bar while it is a lame duck, and while one of its replicas is behind."""
    rows = {server: row for row, server in enumerate(reversed(evidence.servers))}
    faults = fault_intervals(evidence)
    stops = [each for each in faults if each.mark is Mark.KILLED]
    retiring = [
        (
            duck.server,
            duck.begin,
            min([duck.end, *(e.begin for e in stops if e.server == duck.server and e.begin >= duck.begin)]),
        )
        for duck in faults
        if duck.detail == LAME_DUCK
    ]
    spans = (each for stream in evidence.observed for each in list_replica_spans(evidence, stream))
    behind = [(each.server, each.begin, each.end) for each in spans if not each.is_current]
    for label, color, phases in (("lame duck", _LAME_DUCK, retiring), ("catching up", INK, behind)):
        if drawn := [
            (rows[server] - 0.42, begin / SECOND, end / SECOND) for server, begin, end in phases if server in rows
        ]:
            axes.hlines(*zip(*drawn, strict=True), color=color, linewidth=3.5, label=label)
    if retiring or behind:
        axes.legend(loc="lower right", bbox_to_anchor=(1, 1.08), ncols=2, fontsize=8, frameon=False, borderpad=0)


def _find_end_of_faults(evidence: Evidence) -> Nanos | None:
    """Return the end of the last fault, unless there is none or it outlasts the run."""
    end = max((each.end for each in fault_intervals(evidence)), default=evidence.ended_at)
    return end if end < evidence.ended_at else None


def _shade_fault_periods(axes: Axes, evidence: Evidence) -> None:
    """Shade the fault periods and mark the time at which all faults are healed."""
    for begin, end in merge_fault_intervals(fault_intervals(evidence)):
        axes.axvspan(begin / SECOND, end / SECOND, color=FAULT, alpha=0.06, linewidth=0)
    if (healed := _find_end_of_faults(evidence)) is not None:
        axes.axvline(healed / SECOND, color=HEAL, linewidth=1.2, linestyle=":")


def _draw_title(figure: Figure, history: History, result: CheckResult | None) -> None:
    began = next(history.of(Began), None)
    name = f"{literal(began.scenario)}, seed {began.seed}" if began is not None else "a run"
    ran_on = f"\n{literal(server, _TITLE_LENGTH)}" if (server := describe_server(history)) else ""
    if result is None:
        figure.suptitle(name + ran_on, fontsize=13, color=INK, x=0.01, ha="left")
        return
    failed = any(not verdict.ok for verdict in result.verdicts)
    shown = literal(describe_result(result), _TITLE_LENGTH)
    figure.suptitle(f"{shown} ({name}){ran_on}", fontsize=12, color=INK if not failed else BAD, x=0.01, ha="left")
