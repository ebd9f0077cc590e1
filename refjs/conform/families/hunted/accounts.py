"""Test cases with several accounts: the same names in two accounts, imports and exports, limits and tiers."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import product
from random import Random
from typing import Final

from refjs.conform.families.consumers.requests import FAR, create_consumer, info, publish, pull
from refjs.conform.families.hunted.steps import add_idle_restart_steps, add_single_pull_steps, make_case_rng
from refjs.conform.traces.builder import Case, Object, TraceBuilder
from refjs.conform.traces.setup import Account, Import, Limits, Setup

_EACH: Final = 24
_SUBJECTS: Final = ("%.a", "%.b", "%.x.a")
_STREAMS: Final = ("%S", "%T", "%U")
_LIMITS: Final[Mapping[str, Sequence[int | bool]]] = {
    "max_memory": (1000, 3000),
    "max_storage": (1000, 3000),
    "max_streams": (1, 2),
    "max_consumers": (1, 2),
    "max_ack_pending": (1, 5, 2000),
    "memory_max_stream_bytes": (500, 1000),
    "storage_max_stream_bytes": (500, 1000),
    "max_bytes_required": (True,),
}
_SIZES: Final = (None, None, 400, 500, 501, 1000, 1001, 2000, 3000)
"""The values of ``max_bytes``, which lie at and just beyond the limits."""


def _add_random_operation(trace: TraceBuilder, random: Random) -> None:
    """Add one random operation on the stream and the consumer that both accounts have."""
    match random.randrange(8):
        case 0:
            trace.ask("STREAM.PURGE.%S", {"filter": "%.b"})
        case 1:
            trace.update(storage="file", description=trace.lane("update"))
        case 2 | 3:
            add_single_pull_steps(trace, 1)
            trace.ack("%S.C", random.randrange(4))
        case _:
            identity = {"Nats-Msg-Id": str(random.randrange(6))} if random.randrange(2) else {}
            subject = "%.a" if identity else random.choice(_SUBJECTS)
            trace.publish(subject, f"from {trace.account or 'A'}", headers=identity)


def _use_same_names_in_accounts(trace: TraceBuilder, random: Random, *, kill: bool) -> None:
    accounts = Account(name="A"), Account(name="B"), Account(name="C", limits=None)
    trace.restart(setup=Setup(accounts=accounts))
    for trace.account in ("", "B", "C"):
        trace.subscribe("%.x.>")
        trace.create(storage="file")
        create_consumer(trace, {"ack_wait": FAR, "filter_subject": "%.a"})
    for is_last in (False, True):
        for _ in range(8):
            trace.account = random.choice(("", "B"))
            _add_random_operation(trace, random)
        if is_last:
            trace.ask(random.choice(("STREAM.DELETE.%S", "CONSUMER.DELETE.%S.C")))
        else:
            add_idle_restart_steps(trace, kill=kill)
        for trace.account in ("", "B"):
            trace.request_stream_info()
            info(trace)
            trace.ask("STREAM.NAMES")
            trace.ask("INFO")


def _use_imported_jetstream_api(trace: TraceBuilder, random: Random, *, kill: bool) -> None:
    imports = (
        Import(kind="service", account="A", subject="$JS.API.>"),
        Import(kind="service", account="A", subject="$JS.ACK.>"),
        Import(kind="service", account="A", subject="%.>"),
    )
    trace.restart(setup=Setup(accounts=(Account(name="A"), Account(name="B", limits=None, imports=imports))))
    trace.account = "B"
    trace.create(storage="file", allow_direct=True)
    create_consumer(trace, {"ack_wait": FAR, "filter_subject": "%.a"})
    for is_last in (False, True):
        for _ in range(7):
            trace.account = random.choice(("", "B", "B"))
            _add_random_operation(trace, random)
        if not is_last:
            add_idle_restart_steps(trace, kill=kill)
        trace.account = "B"
        trace.ask("DIRECT.GET.%S", {"last_by_subj": "%.a"})
        trace.ask("STREAM.MSG.GET.%S", {"seq": 1})
        trace.request_stream_info()
        info(trace)


_ENDPOINTS: Final[Mapping[str, Object | None]] = {
    "STREAM.INFO.%S": None,
    "STREAM.NAMES": None,
    "STREAM.LIST": None,
    "STREAM.PURGE.%S": {"keep": 1},
    "STREAM.MSG.GET.%S": {"seq": 1},
    "STREAM.MSG.DELETE.%S": {"seq": 1},
    "STREAM.DELETE.%S": None,
    "DIRECT.GET.%S": {"seq": 1, "batch": 2},
    "DIRECT.GET.%S.%.a": None,
    "CONSUMER.INFO.%S.C": None,
    "CONSUMER.NAMES.%S": None,
    "CONSUMER.LIST.%S": None,
    "CONSUMER.MSG.NEXT.%S.C": {"batch": 2},
    "CONSUMER.PAUSE.%S.C": None,
    "CONSUMER.RESET.%S.C": None,
    "CONSUMER.DELETE.%S.C": None,
}


def _imported_endpoint_case(endpoint: str) -> Case:
    """Import a single endpoint, because a server can route the response of each endpoint differently."""
    trace = TraceBuilder()
    imports = (Import(kind="service", account="A", subject=f"$JS.API.{endpoint}", to="other%"),)
    trace.restart(setup=Setup(accounts=(Account(name="A"), Account(name="B", limits=None, imports=imports))))
    trace.create(allow_direct=True)
    publish(trace, "aba")
    create_consumer(trace, {"ack_wait": FAR})
    trace.account = "B"
    trace.request(trace.lane("ask"), "other%", body=_ENDPOINTS[endpoint])
    trace.account = ""
    trace.ask(endpoint, _ENDPOINTS[endpoint])
    title = "An account imports one endpoint of another account's JetStream API."
    return trace.case(f"accounts/endpoint/{endpoint}", title, "PRO-ACC-004")


def _use_stream_import(trace: TraceBuilder, random: Random, *, kill: bool) -> None:
    subject, to = random.choice(
        (("%.>", ""), ("%.>", "%.in.>"), ("%.a", "%.b"), ("%.*", "%.in.*"), ("%.*.*", "%.$2.$1"))
    )
    imports = (Import(kind="stream", account="A", subject=subject, to=to),)
    trace.restart(setup=Setup(accounts=(Account(name="A"), Account(name="B", imports=imports), Account(name="C"))))
    for trace.account in ("B", "C"):
        trace.create(storage="file", max_msgs_per_subject=random.choice((-1, 1)))
        trace.subscribe("%.>", random.choice(("", "workers")))
    for is_last in (False, True):
        trace.account = ""
        for _ in range(5):
            trace.publish(random.choice(_SUBJECTS), "x", "", headers=random.choice(({}, {"Note": "x"})))
        trace.wait(100)
        if not is_last:
            add_idle_restart_steps(trace, kill=kill)
        for trace.account in ("B", "C"):
            trace.request_stream_info()
            trace.ask("STREAM.MSG.GET.%S", {"seq": 1})


def _mirror_or_source_cross_account(trace: TraceBuilder, random: Random, *, kill: bool) -> None:
    imports = (
        Import(kind="service", account="A", subject="$JS.API.CONSUMER.>", to="other.API.CONSUMER.>"),
        Import(kind="service", account="A", subject="$JS.FC.>"),
        Import(kind="stream", account="A", subject="copies.>"),
    )
    trace.restart(setup=Setup(accounts=(Account(name="A"), Account(name="B", imports=imports))))
    trace.create(storage="file")
    origin: Object = {"name": "%S", "external": {"api": "other.API", "deliver": "copies"}}
    origin |= random.choice(({}, {"filter_subject": "%.*"}, {"opt_start_seq": 2}))
    for subject in _SUBJECTS:
        trace.publish(subject, "early")
    trace.account, name = "B", random.choice(("%S", "%T"))
    trace.create(name, subjects=None, storage="file", **random.choice(({"mirror": origin}, {"sources": [origin]})))
    trace.wait(600)
    trace.account = ""
    for subject in ("%.a", *random.choices(_SUBJECTS, k=2), "%.b"):
        trace.publish(subject, "late")
    trace.wait(300)
    trace.account = "B"
    trace.request_stream_info(name)
    # Copying may resume many seconds after a restart, if the server starts the importing account first.
    add_idle_restart_steps(trace, kill=kill)
    trace.account = "B"
    for subject in _SUBJECTS:
        trace.ask(f"STREAM.MSG.GET.{name}", {"last_by_subj": subject})


def _make_account_limits_scenario(tier: str) -> Callable[..., None]:
    def scene(trace: TraceBuilder, random: Random, *, kill: bool) -> None:
        limits = {name: random.choice(_LIMITS[name]) for name in random.sample([*_LIMITS], random.randint(1, 3))}
        limited = Account(name="A", limits=Limits(**limits), tier=tier)  # type: ignore[arg-type]
        trace.restart(setup=Setup(accounts=(limited,)))
        storages = {name: "file" if name == "%S" else random.choice(("file", "memory")) for name in _STREAMS}
        trace.create(
            storage="file", subjects=["%S"], max_bytes=random.choice((None, 400, 500)), discard="new" if kill else "old"
        )
        for is_last in (False, True):
            for _ in range(9):
                name = random.choice(_STREAMS)
                # After a kill, nats-server restores messages that max_bytes had removed
                # (docs/lists/nats-server-bugs.md).
                _add_random_quota_operation(trace, random, name, storages[name], may_delete=is_last, may_evict=not kill)
            if not is_last:
                add_idle_restart_steps(trace, kill=kill)
            trace.ask("INFO")

    return scene


def _add_random_quota_operation(
    trace: TraceBuilder, random: Random, name: str, storage: str, *, may_delete: bool, may_evict: bool
) -> None:
    config: Object = {"storage": storage, "subjects": [name], "max_bytes": random.choice(_SIZES)}
    config["discard"] = "old" if may_evict else "new"
    match random.randrange(9):
        case 0 | 1:
            trace.create(name, **config, max_consumers=random.choice((None, None, 1, 3)))
        case 2 if may_evict or may_delete:
            trace.update(name, **config)
        case 3 | 4:
            consumer = {"ack_wait": FAR, "max_ack_pending": random.choice((None, None, -1, 1, 6, 2001))}
            create_consumer(trace, consumer, random.choice("CDE"))
        case 5 if may_delete and storage == "memory":
            trace.ask(f"STREAM.DELETE.{name}")
        case 5:
            trace.ask(random.choice((f"STREAM.PURGE.{name}", "CONSUMER.DELETE.%S.C")))
        case _:
            for _ in range(2):
                trace.publish(random.choice(("%S", name)), "x" * random.choice((10, 300, 450)))


def _build_repeat_at_limit_case(limit: str, value: int, storage: str) -> Case:
    """Repeat each request at a limit, because a repeated request must not be counted twice."""
    trace = TraceBuilder()
    trace.restart(setup=Setup(accounts=(Account(name="A", limits=Limits(**{limit: value})),)))  # type: ignore[arg-type]
    # Without an account limit, the result for a huge size would depend on the size of the server's machine.
    large = 2**63 - 1 if limit == {"file": "max_storage", "memory": "max_memory"}[storage] else 2000
    for name, size in (("%S", 500), ("%T", 500), ("%U", large)):
        for _ in range(2):
            trace.create(name, storage=storage, subjects=[name], max_bytes=size)
        trace.publish(name, "x" * 300)
    for changed in (500, 400, 1000, large, None):
        trace.update(storage=storage, subjects=["%S"], max_bytes=changed)
    for name in "CCDDE":
        create_consumer(trace, {"ack_wait": FAR, "description": trace.lane("request")}, name)
    trace.ask("STREAM.DELETE.%T")
    trace.create("%V", storage=storage, subjects=["%V"], max_bytes=500)
    title = "An account repeats and changes its requests at a limit."
    return trace.case(f"accounts/at the limit/{limit}={value}/{storage}", title, "STR-ACC-001")


def _create_consumers_at_server_limits(trace: TraceBuilder, random: Random, *, kill: bool) -> None:
    account = Account(name="A", limits=Limits(max_ack_pending=random.choice((-1, 3, 10))))
    trace.restart(setup=Setup(accounts=(account,), max_ack_pending=5, max_request_batch=4))
    trace.create(storage="file", consumer_limits=random.choice((None, {"max_ack_pending": 2})))
    for _ in range(6):
        trace.publish("%.a", "x")
    for name in "CDC":
        pending, batch = random.choice((None, None, -1, 2, 4, 5, 6)), random.choice((None, 2, 4, 5))
        create_consumer(trace, {"ack_wait": FAR, "max_ack_pending": pending, "max_batch": batch}, name)
    add_idle_restart_steps(trace, kill=kill)
    pull(trace, random.randint(3, 5))
    info(trace, "C", "D")


_SCENES: Final[Mapping[str, tuple[Callable[..., None], int, str, str]]] = {
    "same names": (
        _use_same_names_in_accounts,
        1,
        "Two accounts keep streams and consumers of the same name apart",
        "PRO-ACC-001",
    ),
    "imported API": (
        _use_imported_jetstream_api,
        1,
        "An account uses the JetStream API of another account",
        "PRO-ACC-004",
    ),
    "imported messages": (_use_stream_import, 1, "Only the importing account stores imported messages", "PRO-ACC-002"),
    "copies": (_mirror_or_source_cross_account, 1, "A stream copies a stream of another account", "PRO-ACC-004"),
    "limits": (
        _make_account_limits_scenario(""),
        4,
        "An account stays within its limits, and reports its usage",
        "STR-ACC-001",
    ),
    "tiers": (_make_account_limits_scenario("R1"), 2, "An account stays within the limits of its tier", "STR-API-021"),
    "other tier": (
        _make_account_limits_scenario("R3"),
        0,
        "An account has no tier for streams with one replica",
        "ERR-10120",
    ),
    "server limits": (
        _create_consumers_at_server_limits,
        1,
        "Consumers stay within the server's limits",
        "CON-CFG-016",
    ),
}
"""The function, the share of the cases, the title and the rule of each kind of case."""


def cases() -> Iterator[Case]:
    """Yield a fixed number of random cases of each kind. Every second case kills the server."""
    yield from map(_imported_endpoint_case, _ENDPOINTS)
    for (limit, values), storage in product(_LIMITS.items(), ("file", "memory")):
        yield from (_build_repeat_at_limit_case(limit, value, storage) for value in values)
    for name, (scene, share, title, rule) in _SCENES.items():
        for number in range(max(share * _EACH, 2)):
            trace = TraceBuilder()
            scene(trace, make_case_rng(f"accounts {name}", number), kill=bool(number % 2))
            yield trace.case(f"accounts/{name}/{number}", f"{title}.", rule)
