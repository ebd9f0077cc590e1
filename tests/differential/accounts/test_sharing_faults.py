"""refjs and nats-server reject invalid exports and imports with the same messages."""

import re
from itertools import permutations

import pytest

from refjs.core.account.config import (
    AccountConfig,
    LatencyConfig,
    ResponseType,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserConfig,
)
from refjs.core.account.sharing_rules import find_import_export_errors
from refjs.testing.peer import RealServer, ServerNotReadyError
from tests.differential.accounts.accounts_config import config_text

pytestmark = pytest.mark.peer


def _stream(item: StreamImport, *exports: StreamExport) -> tuple[AccountConfig, ...]:
    exporter = AccountConfig("A", stream_exports=exports or (StreamExport("foo.>"), StreamExport("w.*.*")))
    return exporter, AccountConfig("B", stream_imports=(item,)), AccountConfig("C")


def _service(item: ServiceImport, *exports: ServiceExport) -> tuple[AccountConfig, ...]:
    exporter = AccountConfig("A", service_exports=exports or (ServiceExport("foo.>"), ServiceExport("w.*.*")))
    return exporter, AccountConfig("B", service_imports=(item,)), AccountConfig("C")


def _exporting(*, streams: tuple[StreamExport, ...] = (), services: tuple[ServiceExport, ...] = ()) -> AccountConfig:
    return AccountConfig("A", stream_exports=streams, service_exports=services)


_STREAMS = [
    _stream(StreamImport("A", "bar")),
    _stream(StreamImport("A", "foo"), StreamExport("foo", ("C",))),
    _stream(StreamImport("A", "foo"), StreamExport("foo", ("B",))),
    _stream(StreamImport("A", "foo"), StreamExport("foo", ("Z",))),
    _stream(StreamImport("Z", "foo")),
    _stream(StreamImport("B", "foo")),
    _stream(StreamImport("A", "foo..a")),
    _stream(StreamImport("A", ">")),
    _stream(StreamImport("A", "foo.>"), StreamExport("foo.*")),
    _stream(StreamImport("A", "x.B.y"), StreamExport("x.*.y", account_token_position=2)),
    _stream(StreamImport("A", "x.C.y"), StreamExport("x.*.y", account_token_position=2)),
    _stream(StreamImport("A", "x.*.y"), StreamExport("x.*.y", account_token_position=2)),
    _stream(StreamImport("A", "foo.a"), StreamExport("x.*.y", account_token_position=1)),
    _stream(StreamImport("A", "foo.a"), StreamExport("x.*.y", account_token_position=7)),
    *[_stream(StreamImport("A", "foo.>", to=to)) for to in ("x", "x.>", ">", "x..>")],
    *[
        _stream(StreamImport("A", "foo.*", to=to))
        for to in ("x.*", "x.$1", "x", "x.$2", "x.{{wildcard(1)}}", "x.{{partition(3,1)}}", "x.{{foo(1)}}", "x..$1")
    ],
    *[_stream(StreamImport("A", "foo.a", to=to)) for to in ("x.*", "x..y", "x.y")],
    *[
        _stream(StreamImport("A", "w.*.*", to=to))
        for to in ("x.$2.$1", "x.$2", "x.*.*", "x.$1.$1", "x.*.$1", "x.$1.{{left(1,1)}}")
    ],
    *[_stream(StreamImport("A", "foo.>", prefix=prefix)) for prefix in ("x", "x.", "x.*", "x.>", "x..y")],
]
_SERVICES = [
    _service(ServiceImport("A", "bar")),
    _service(ServiceImport("A", "foo"), ServiceExport("foo", ("C",))),
    _service(ServiceImport("A", "x.y"), ServiceExport("x.>"), ServiceExport("x.y", ("C",))),
    _service(ServiceImport("A", "foo"), ServiceExport("foo", ("Z",))),
    _service(ServiceImport("Z", "foo")),
    _service(ServiceImport("A", "foo..a")),
    _service(ServiceImport("A", ">")),
    _service(ServiceImport("A", "x.C.y"), ServiceExport("x.*.y", account_token_position=2)),
    *[_service(ServiceImport("A", "foo.>", to=to)) for to in ("x", "x.>")],
    *[
        _service(ServiceImport("A", "foo.*", to=to))
        for to in ("x.*", "x.$1", "x", "x.{{wildcard(1)}}", "x.{{partition(3,1)}}", "x..$1", "x.$1.>", "$2", "$1.")
    ],
    *[_service(ServiceImport("A", "foo.a", to=to)) for to in ("x.*", "x y")],
    *[_service(ServiceImport("A", "w.*.*", to=to)) for to in ("x.$2.$1", "x.$2", "x.*.*")],
    *[_service(ServiceImport("A", subject, to="x.*.*")) for subject in ("w.$1.$2", "w.$2.$1")],
    (_exporting(services=(ServiceExport("x", response=ResponseType.STREAM, latency=LatencyConfig("l")),)),),
    *[(_exporting(services=(ServiceExport("x", latency=LatencyConfig(to)),)),) for to in ("l.*", "l..x", "x", "l")],
]


def _streams(name: str, exported: str, other: str, subject: str, to: str = "") -> AccountConfig:
    imported = (StreamImport(other, subject, to=to),)
    return AccountConfig(name, stream_exports=(StreamExport(exported),), stream_imports=imported)


def _services(name: str, exported: str, other: str, subject: str, to: str = "") -> AccountConfig:
    imported = (ServiceImport(other, subject, to=to),)
    return AccountConfig(name, service_exports=(ServiceExport(exported),), service_imports=imported)


_CYCLES = [
    (_services("A", "x", "B", "y", "x"), _services("B", "y", "A", "x", "y")),
    (_services("A", "x", "B", "x"), _services("B", "x", "C", "x"), _services("C", "x", "A", "x")),
    (_streams("A", "x.>", "B", "x.>"), _streams("B", "x.>", "A", "x.a")),
    (_streams("A", "x", "B", "y", "x"), _streams("B", "y", "A", "x", "y")),
    (_streams("A", "x", "C", "x"), _streams("B", "x", "A", "x"), _streams("C", "x", "B", "x")),
]
_NO_CYCLES = [
    (_services("A", "x", "B", "y", "z"), _services("B", "y", "A", "x", "w")),
    (_services("A", "x", "A", "x"),),
    (_streams("A", "x", "B", "y", "z"), _streams("B", "y", "A", "x", "w")),
    (_streams("A", "x", "A", "x"),),
]


def _refused(accounts: tuple[AccountConfig, ...]) -> list[str]:
    """Return the errors that nats-server reports for these accounts."""
    text = config_text(SecurityConfig(accounts=accounts))
    try:
        with RealServer(config=text, jetstream=False):
            return []
    except ServerNotReadyError as error:
        return re.findall(r"server\.conf:\d+:\d+: (.*)", str(error))


@pytest.mark.req("PRO-ACC-002", "PRO-ACC-013", "CFG-TOP-006")
@pytest.mark.parametrize("accounts", [*_STREAMS, *_SERVICES])
def test_invalid_exports_and_imports_get_nats_servers_errors(accounts: tuple[AccountConfig, ...]) -> None:
    """An invalid export or import gets nats-server's error message, and a valid one is accepted."""
    assert find_import_export_errors(accounts) == _refused(accounts)


@pytest.mark.req("PRO-ACC-013")
@pytest.mark.parametrize("accounts", _CYCLES)
def test_import_cycles_are_rejected(accounts: tuple[AccountConfig, ...]) -> None:
    """Imports that form a cycle are rejected. nats-server names one of the imports."""
    theirs = _refused(accounts)

    assert theirs
    ours = [set(find_import_export_errors(order)) for order in permutations(accounts)]
    assert all(ours)
    # nats-server reads the accounts in a random order, which decides the import that closes the cycle.
    assert any(set(theirs) <= errors for errors in ours)


@pytest.mark.req("PRO-ACC-013")
@pytest.mark.parametrize("accounts", _NO_CYCLES)
def test_mutual_imports_without_a_cycle_are_accepted(accounts: tuple[AccountConfig, ...]) -> None:
    """Accounts may import from each other and from themselves if the imports form no cycle."""
    assert find_import_export_errors(accounts) == _refused(accounts) == []


@pytest.mark.req("PRO-ACC-013")
def test_duplicate_stream_import_is_handled_like_nats_server() -> None:
    """The same stream of the same account cannot be imported twice under two names."""
    imports = (StreamImport("A", "foo.a"), StreamImport("A", "foo.a", to="z"))
    exporter = _exporting(streams=(StreamExport("foo.>"),))
    accounts = (exporter, AccountConfig("B", users=(UserConfig("b", "b"),), stream_imports=imports))

    assert find_import_export_errors(accounts) == _refused(accounts)
