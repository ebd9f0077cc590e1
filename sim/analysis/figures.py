"""The figures that describe a run's effect on its clients. Experiments and ``refjs sim whatif`` both report these."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import ceil, inf

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.analysis.backlogs import count_unacknowledged, count_undelivered
from sim.analysis.flows import Flows, Key
from sim.analysis.losses import find_lost, find_shortfall_of_consumer, find_shortfall_of_copy
from sim.analysis.redundancy import list_reduced_redundancy
from sim.analysis.stalls import measure_consumer_stall, measure_publish_stall, measure_recovery
from sim.checkers.evidence import collect
from sim.checkers.missing_messages import is_content_known
from sim.histories.history import History
from sim.histories.records import GAVE_UP, Acked, Outcome
from sim.histories.unknown import UNKNOWN, Unknown
from sim.plans.actions import Action


@dataclass(frozen=True, slots=True)
class Figures:
    """What a run did to its clients. An endless wait is ``inf``, and a figure without data is ``UNKNOWN``."""

    offered: int
    """The messages that arrived at the publishers. Each is acknowledged, refused or unanswered."""
    acknowledged: int
    """The messages that a stream acknowledged."""
    refused: int
    """The publishes that certainly failed."""
    unanswered: int
    """The publishes whose outcome the client never learnt."""
    lost: int | Unknown
    """The acknowledged messages that their stream has lost, or that one of its mirrors or sources will never get."""
    missed: int | Unknown
    """The acknowledged messages that were gone before a worker received them, for the worst consumer."""
    backlog: int | Unknown
    """The stored messages that have not arrived at the end, for the worst consumer or copy."""
    peak_backlog: int
    """The most messages that waited at one time, either at the publishers or for the workers of one consumer."""
    duplicates: int
    """The repeated deliveries of a message, for the worst consumer."""
    stored_twice: int | Unknown
    """The additional copies of messages that a retry, a mirror or a source has stored."""
    stall_seconds: float
    """The longest time that a publisher waited for an acknowledgement, across retries and abandoned messages."""
    consumer_stall_seconds: float | Unknown
    """The longest time for which all workers of a consumer were idle while publishers were sending."""
    recovery_seconds: float | Unknown
    """The time from the end of the last fault until publishers, consumers, replicas and copies had caught up."""
    reduced_redundancy_seconds: float
    """The total time in which a replicated stream had fewer current replicas than it should."""
    latency_p50_ms: float | Unknown
    """The median time from the arrival of a message to its acknowledgement. An abandoned message never gets one."""
    latency_p99_ms: float | Unknown
    end_to_end_p50_seconds: float | Unknown
    """The median time from a publish to a worker's ack. A message that no worker finished counts as the slowest."""
    end_to_end_p99_seconds: float | Unknown


def measure(history: History) -> Figures:
    """Return the figures of a history, which may come from a simulated or from a real cluster."""
    evidence = collect(history)
    return measure_flows(Flows(evidence), (evidence.plan and evidence.plan.clients) or ())


def measure_flows(flows: Flows, clients: Sequence[Action]) -> Figures:
    """Do the same as ``measure``. ``clients`` gives the workers' processing times."""
    evidence, lost = flows.evidence, find_lost(flows)
    publishes = [each for found in evidence.publishes.values() for each in found]
    outcomes = Counter(each.outcome for each in publishes)
    of_consumers = [find_shortfall_of_consumer(flows, name) for name in flows.deliveries]
    of_copies = [find_shortfall_of_copy(flows, origin.copy) for origin in flows.origins]
    answerable = (each for each in publishes if each.outcome is not Outcome.FAIL or each.error.startswith(GAVE_UP))
    latencies = sorted(each.effective_by - each.invoked if each.outcome is Outcome.OK else inf for each in answerable)
    acknowledged, shortages = sum(map(len, flows.acknowledged.values())), list_reduced_redundancy(evidence)
    backlogs = [count_unacknowledged(flows), *(count_undelivered(flows, name) for name in flows.deliveries)]
    journeys = sorted(_list_end_to_end_times(flows))
    repeats = (len(each) - len(set(map(flows.identify, each))) for each in flows.deliveries.values())
    return Figures(
        offered=acknowledged + len(publishes) - outcomes[Outcome.OK],
        acknowledged=acknowledged,
        refused=outcomes[Outcome.FAIL],
        unanswered=outcomes[Outcome.UNKNOWN],
        lost=UNKNOWN if lost is None else len(lost),
        missed=UNKNOWN if lost is None else max((len(each.gone) for each in of_consumers), default=0),
        backlog=UNKNOWN if lost is None else max((len(each.pending) for each in of_consumers + of_copies), default=0),
        peak_backlog=max((count for series in backlogs for _, count in series), default=0),
        duplicates=max(repeats, default=0),
        stored_twice=_count_additional_copies(flows) if is_content_known(evidence) else UNKNOWN,
        stall_seconds=round(measure_publish_stall(evidence) / SECOND, 2),
        consumer_stall_seconds=_convert(measure_consumer_stall(flows, clients), SECOND),
        recovery_seconds=_convert(measure_recovery(flows, clients, shortages), SECOND),
        reduced_redundancy_seconds=round(
            sum(inf if end >= evidence.ended_at else end - begin for begin, end in shortages) / SECOND, 2
        ),
        latency_p50_ms=_convert(_find_percentile(latencies, 50), MILLISECOND),
        latency_p99_ms=_convert(_find_percentile(latencies, 99), MILLISECOND),
        end_to_end_p50_seconds=_convert(_find_percentile(journeys, 50), SECOND, 3),
        end_to_end_p99_seconds=_convert(_find_percentile(journeys, 99), SECOND, 3),
    )


def _count_additional_copies(flows: Flows) -> int:
    """Count the copies of each acknowledged payload beyond the number of messages that have it."""
    additional = Counter[str]()
    for stream, nodes in flows.evidence.observed.items():
        wanted = Counter(each.value for each in flows.list_expected(stream))
        for node in nodes:
            additional |= Counter(value for _, value in node.messages if value in wanted) - wanted
    return additional.total()


def _list_end_to_end_times(flows: Flows) -> Iterator[float]:
    """Yield the time until each consumer had finished each message. Without explicit acks, a delivery finishes it."""
    acks = {
        (each.consumer, each.seq): each.at
        for each in reversed(flows.evidence.of(Acked))
        if each.kind in {"ack", "term"}
    }
    terms = flows.evidence.consumer_terms()
    for consumer, deliveries in flows.deliveries.items():
        needs_ack = consumer not in terms or terms[consumer].ack_policy == "explicit"
        finished: dict[Key, float] = {
            flows.identify(each): max(each.at, acks.get((consumer, each.seq), inf)) if needs_ack else each.at
            for each in reversed(deliveries)
        }
        for publish in flows.select_wanted(consumer, flows.list_expected(consumer.partition("/")[0])):
            yield finished.get(flows.identify(publish), inf) - publish.invoked


def _find_percentile(ordered: Sequence[float], percent: int) -> float | Unknown:
    return ordered[ceil(len(ordered) * percent / 100) - 1] if ordered else UNKNOWN


def _convert(time: float | Unknown, unit: Nanos, digits: int = 2) -> float | Unknown:
    return time if isinstance(time, Unknown) else round(time / unit, digits)
