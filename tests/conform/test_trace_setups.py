"""Traces that configure their server: accounts, limits, encryption and an earlier program."""

import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

import pytest

from refjs.conform import OwnedServer
from refjs.conform.environments.choices import STORES
from refjs.conform.environments.environment import Environment, rewrite_trace
from refjs.conform.hunting import comparisons
from refjs.conform.hunting.cases import Need, Part
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import RESTARTING, Interrupted, Target
from refjs.conform.hunting.messages import Caught, Fatal, Message, Search, Untried
from refjs.conform.hunting.scheduler import FAST
from refjs.conform.hunting.search import Searcher
from refjs.conform.hunting.shrink import shrink_deviation_trace
from refjs.conform.hunting.trace_command import describe_deviation
from refjs.conform.language.matching import Json
from refjs.conform.owned import setups
from refjs.conform.traces import trace as traces
from refjs.conform.traces.builder import Case, TraceBuilder
from refjs.conform.traces.compare import Mismatch, json_body_of
from refjs.conform.traces.run import TraceDeviation, normalized_refjs_replies
from refjs.conform.traces.setup import Account, Import, Limits, Setup, User
from refjs.conform.traces.stored import read_corpus
from refjs.conform.traces.trace import Restart, Trace, TraceError, restarts_of, setups_of
from refjs.core.types.release_behaviour import DEFAULT

SERVE: Final = f"{sys.executable} -m refjs serve"
TWO: Final = Setup(accounts=(Account(name="A"), Account(name="B")))


def configured(setup: Setup) -> TraceBuilder:
    """Return a trace that starts by configuring the server."""
    trace = TraceBuilder()
    trace.restart(setup=setup)
    return trace


def code(trace: TraceBuilder, lane: str) -> Json:
    """Return the error code with which refjs answers a request, or None."""
    error = json_body_of(normalized_refjs_replies(trace.trace())[lane][0]).get("error")
    return error["err_code"] if isinstance(error, dict) else None


@pytest.mark.req("CON-CFG-016")
def test_stream_default_above_account_max_ack_pending_is_refused() -> None:
    """The account's limit lowers only the server's default."""
    trace = configured(Setup(accounts=(Account(name="A", limits=Limits(max_ack_pending=1)),)))
    trace.create(consumer_limits={"max_ack_pending": 2})
    lane = trace.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": {"name": "C", "ack_policy": "explicit"}})
    assert code(trace, lane) == 10121


@pytest.mark.req("PRO-PRM-001")
def test_extra_client_in_a_trace_logs_in_as_its_own_user() -> None:
    """The permissions apply to that client alone, and survive saving the trace."""
    trace = configured(Setup(accounts=(Account(name="A", users=(User(client="a", deny_publish=("%.a",)),)),)))
    heard = trace.subscribe("%.>")
    for client, subject in (("a", "%.a"), ("a", "%.b"), ("b", "%.a")):
        trace.add(traces.Request(at=trace.now, client=client, subject=subject, text=client))
    lanes = normalized_refjs_replies(traces.decode(traces.encode(trace.trace())))
    assert [(each["subject"], each["text"]) for each in lanes[heard]] == [("%.b", "a"), ("%.a", "b")]


def test_each_account_has_its_own_connection() -> None:
    """A stream exists only in its account, and an import's subscription survives a restart."""
    imports = (Import(kind="stream", account="A", subject="%.a", to="%.in"),)
    trace = configured(Setup(accounts=(Account(name="A"), Account(name="B", imports=imports))))
    trace.create(storage="file")
    trace.account = "B"
    missing, heard = trace.request_stream_info(), trace.subscribe("%.>")
    trace.restart()
    trace.publish("%.a", "x")
    trace.publish("%.b", "x")
    usage = trace.ask("INFO")
    lanes = normalized_refjs_replies(traces.decode(traces.encode(trace.trace())))
    assert code(trace, missing) == 10059
    assert [each["subject"] for each in lanes[heard] if isinstance(each, dict)] == ["%.in"]
    assert json_body_of(lanes[usage][0])["streams"] == 1


def test_trace_with_an_unknown_account_is_refused() -> None:
    """A step in an unknown account is refused when the file is read."""
    trace = configured(TWO)
    trace.account = "C"
    trace.request_stream_info()
    with pytest.raises(TraceError, match="no set-up has 'C'"):
        traces.decode(traces.encode(trace.trace()))


@pytest.mark.req("CFG-JS-003")
def test_account_limits_are_checked_in_order() -> None:
    """The consumer limit comes before the sizes, and the sizes are checked even for a missing stream."""
    limits = Limits(max_consumers=1, max_memory=100, max_bytes_required=True)
    trace = configured(Setup(accounts=(Account(name="A", limits=limits),)))
    trace.create(max_bytes=100)
    lanes = [
        trace.create("%T", max_bytes=900, max_consumers=3),
        trace.create("%T", max_bytes=900, max_age=-1),
        trace.create("%T"),
        trace.update("%T"),
    ]
    assert [code(trace, lane) for lane in lanes] == [10026, 10028, 10113, 10113]


@pytest.mark.req("STR-SRC-002", "STR-SRC-004")
def test_source_allows_overlapping_filters_and_drops_expected_headers() -> None:
    """Only a mirror refuses the filters, and no header whose name starts with ``Nats-Expected-`` is copied."""
    trace = TraceBuilder()
    trace.create()
    trace.publish("%.b.a", "x", headers={"Nats-Expected-Note": "1", "Note": "2"})
    origin = {"name": "%S", "subject_transforms": [{"src": each, "dest": ""} for each in ("%.b.*", "%.*.a")]}
    mirror = trace.create("%M", subjects=None, mirror=origin)
    trace.create("%T", subjects=None, sources=[origin])
    trace.wait(500)
    lane = trace.ask("STREAM.MSG.GET.%T", {"seq": 1})
    copy = str(json_body_of(normalized_refjs_replies(trace.trace())[lane][0])["message"])
    assert (code(trace, mirror), "Note: 2" in copy, "Nats-Expected" in copy) == (10152, True, False)


def test_only_traces_with_compatible_restarts_are_batched(monkeypatch: pytest.MonkeyPatch) -> None:
    """A clean shutdown never becomes a kill, and a trace never gets the settings of another trace."""
    batches: list[list[str]] = []

    def play(_link: object, _traces: object, prefixes: list[str], *_: object, **__: object) -> list[object]:
        batches.append([names[prefix] for prefix in prefixes])
        return []

    monkeypatch.setattr(comparisons, "play", play)
    comparison, names = Interrupted(Target("nats://127.0.0.1:1")), dict[str, str]()
    for name in ("stop", "kill", "stop kill", "stop stop", "aes", "aes stop", "chacha"):
        trace = TraceBuilder()
        for word in name.split():
            trace.restart(kill=word == "kill", setup=None if word in {"stop", "kill"} else Setup(key="k", cipher=word))
        names[comparison.begin(trace.trace(), FAST)] = name
    for _ in range(5):
        comparison.turn()
    assert batches == [["stop", "stop kill"], ["kill"], ["aes", "aes stop"], ["chacha"], ["stop stop"]]


def shrink_and_count_rounds(trace: Trace, differs: Callable[[Trace], TraceDeviation | None]) -> tuple[Trace, int]:
    """Shrink ``trace``, and return the result and the number of batches that were played."""
    first = differs(trace)
    assert first is not None
    task, rounds = shrink_deviation_trace(first), 1
    batch = next(task)
    with pytest.raises(StopIteration) as ended:  # noqa: PT012 (the task ends inside the loop)
        while True:
            batch, rounds = task.send([differs(each) for each in batch.traces]), rounds + 1
    return ended.value.value.trace, rounds


@pytest.mark.parametrize("needs_key", [False, True])
def test_shrinking_keeps_all_config_changes_or_none(*, needs_key: bool) -> None:
    """A server would lose its streams if only the set-up with ``prev_key`` were removed."""
    trace = configured(Setup(key="old"))
    trace.restart(setup=Setup(key="new", prev_key="old"))
    trace.restart(setup=Setup(key="new"))
    lane = trace.request_stream_info()

    def differs(played: Trace) -> TraceDeviation | None:
        shown = any(getattr(step, "lane", "") == lane for step in played.steps) and (setups_of(played) or not needs_key)
        return TraceDeviation(played, Mismatch(lane, "[0]", 1, 2), {}, {}) if shown else None

    small, _ = shrink_and_count_rounds(trace.trace(), differs)
    assert (len(setups_of(small)), len(restarts_of(small))) == (3 * needs_key,) * 2


def test_trace_that_needs_its_restart_is_shrunk_in_few_rounds() -> None:
    """Each round restarts the server, so the number of rounds decides whether a hunt has time to shrink the trace."""
    trace = TraceBuilder()
    trace.create(storage="file", max_msgs=100, description="d")
    publishes = [trace.publish("%.a", headers={"Note": "1"}) for _ in range(40)]
    trace.restart(kill=True)
    lane = trace.request_stream_info()

    def differs(played: Trace) -> TraceDeviation | None:
        lanes = {getattr(step, "lane", "") for step in played.steps}
        shown = restarts_of(played) and {publishes[17], lane} <= lanes and not lanes.isdisjoint(publishes[30:])
        return TraceDeviation(played, Mismatch(lane, "[0]", 1, 2), {}, {}) if shown else None

    small, rounds = shrink_and_count_rounds(trace.trace(), differs)
    steps = small.steps
    assert (len(steps), any(getattr(step, "headers", None) for step in steps)) == (4, False)
    assert rounds <= 12


@pytest.mark.long
def test_set_ups_needing_a_config_file_are_skipped_without_one() -> None:
    """The search reports each kind of set-up as not tried, and finds nothing."""
    sent: list[Message] = []
    command = f"{SERVE} -a 127.0.0.1 -js -p {{port}} -sd {{store}}"
    Searcher(Search(Need.RESTARTS, "", command, DEFAULT.release, 1, 60.0, part=Part.SETUPS), sent.append).run()
    assert [each for each in sent if isinstance(each, Untried | Caught | Fatal)] == [
        Untried("The hunt played no trace with encryption. The start command has no {config}."),
        Untried("The hunt played no trace with a sync interval. The start command has no {config}."),
        Untried(
            "The hunt played no trace with a store of an earlier program. The start command has no {earlier:PROGRAM}."
        ),
        Untried("The hunt played no trace with accounts. The start command has no {config}."),
    ]


@pytest.mark.slow
def test_adapter_that_declines_or_drops_settings_is_detected(tmp_path: Path) -> None:
    """Declined settings and ignored accounts are obstacles, and the server runs again after each."""
    adapter = tmp_path / "adapter.py"
    adapter.write_text(
        "import json, sys\ns = json.load(sys.stdin)\ns.pop('accounts', None)\n"
        "sys.exit(77) if 'key' in s['jetstream'] else print(json.dumps(s))\n"
    )
    with OwnedServer(f"{SERVE} -c {{config:{sys.executable} {adapter}}}") as server:
        assert "declined the settings" in setups.unsupported_setup_reason(server, Setup(key="k"))
        assert "ignores the accounts" in setups.unsupported_setup_reason(server, TWO)
        assert setups.unsupported_setup_reason(server, Setup(sync_interval="always")) == ""


@pytest.mark.slow
def test_data_loss_on_upgrade_is_detected(tmp_path: Path) -> None:
    """The earlier program stores elsewhere, so the upgrade loses everything. The cases with accounts pass."""
    earlier = tmp_path / "earlier.sh"
    earlier.write_text(f'sed "s|/store|/elsewhere|" "$5" > "$5.old"\nexec {SERVE} -c "$5.old"\n')
    builder = TraceBuilder()
    builder.create()
    builder.publish("%.a", "x")
    first, second = next(pair for pair in STORES if pair[0].earlier)
    environment = Environment("file", setup=first, restarts=[Restart(at=0, setup=second)])
    upgrade = Case("upgrade", "", (), rewrite_trace(builder.trace(), environment, 1).trace)
    kinds = ("accounts/same names/", "accounts/tiers/")
    cases = [upgrade, *(next(case for case in read_corpus() if case.name.startswith(kind)) for kind in kinds)]
    with OwnedServer(f"{SERVE} -c {{config}} {{earlier:sh {earlier}}}") as server:
        found = check(
            Target(server.url, factors=RESTARTING).with_owned_server(server), {case.name: case.trace for case in cases}
        )
    assert list(found) == [upgrade.name], "\n".join(map(describe_deviation, found.values()))
