"""The ``nats`` command prints the same for both servers, in the commands of operators and of developers."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.interop.nats_output import ask, steady, without_numbers

pytestmark = [pytest.mark.interop, pytest.mark.peer]

_CONFIG: Final = """
server_name: one
http: "127.0.0.1:-1"
accounts {
  A { jetstream: enabled, users: [{user: ann, password: plain}] }
  SYS { users: [{user: admin, password: plain}] }
}
system_account: SYS
"""

type Shape = "dict[str, Shape] | list[Shape] | str"

_AS_USER: Final = (
    "pub orders.a hello",
    "stream add ORDERS --subjects=orders.> --defaults",
    "pub orders.a hello",
    "pub orders.b world --header=X:1",
    "pub orders.a again --jetstream",
    "stream info ORDERS",
    "stream ls --names",
    "stream ls",
    "stream report",
    "stream state ORDERS",
    "stream subjects ORDERS",
    "stream find --empty",
    "stream get ORDERS 1",
    "stream get ORDERS --last-for=orders.b",
    "stream edit ORDERS --description=changed --force",
    "consumer add ORDERS C --pull --defaults",
    "consumer ls ORDERS --names",
    "consumer info ORDERS C",
    "consumer next ORDERS C",
    "consumer next ORDERS C --no-ack",
    "consumer report ORDERS",
    "consumer edit ORDERS C --max-pending=50 --force",
    "consumer rm ORDERS C --force",
    "stream rmm ORDERS 1 --force",
    "stream purge ORDERS --subject=orders.a --force",
    "stream seal ORDERS --force",
    "stream rm ORDERS --force",
    "stream info NOPE",
    "account info",
    "account report connections",
    "kv add CONF --history=3",
    "kv put CONF a 1",
    "kv get CONF a",
    "kv create CONF a 2",
    "kv update CONF a 2 1",
    "kv history CONF a",
    "kv ls CONF",
    "kv ls",
    "kv status CONF",
    "kv del CONF a --force",
    "kv purge CONF a --force",
    "kv del CONF --force",
    "object add FILES",
    "object ls",
    "object info FILES",
    "object del FILES --force",
    "rtt",
    "request nobody.there hello",
    "stream add CHECKED --subjects=checked --defaults",
    "pub checked hello --jetstream",
    "server check connection",
    "server check jetstream",
    "server check stream --stream=CHECKED",
    "server check message --stream=CHECKED --subject=checked",
    "bench pub bench.x --msgs=2000 --no-progress",
    "bench js pub sync benchjs.x --create --msgs=500 --no-progress",
    "bench service request nobody --msgs=1 --no-progress",
)
_AS_OPERATOR: Final = (
    "server list",
    "server info",
    "server ping",
    "server check server --name=one",
    "server report connections",
    "server report accounts",
    "server report jetstream",
    "server report health",
    "account info",
)
_REQUESTS: Final = (
    *("variables", "connections", "subscriptions", "accounts", "jetstream", "jetstream --all", "jetstream-health"),
    *("routes", "gateways", "leafnodes", "account A", "profile --help"),
)


@pytest.fixture(scope="module", name="pair")
def _pair() -> Iterator[tuple[ServerProcess, ServerProcess]]:
    durable = _CONFIG + "jetstream { sync_interval: always }\n"  # This is the default of refjs.
    with RealServer(config=durable) as real, RefjsServer(config=_CONFIG) as ours:
        yield real, ours


def shape(value: object) -> Shape:
    """Return the keys of a JSON value in order, with the types of its leaves. Only a list's first element counts.

    A nats-server that was built from its Go module reports no commit.
    """
    if isinstance(value, dict):
        return {key: shape(each) for key, each in value.items() if key not in ("git_commit", "sync_always")}
    if isinstance(value, list):
        return [shape(each) for each in value[:1]]
    if isinstance(value, float):
        return "int"  # Go writes a whole float like an integer.
    return type(value).__name__


@pytest.mark.parametrize("line", _AS_USER)
def test_user_commands_give_the_same_output(
    line: str, pair: tuple[ServerProcess, ServerProcess], tmp_path: Path
) -> None:
    """``nats`` prints the same about streams, consumers, buckets and accounts, apart from times and IDs."""
    counted = line.startswith(("account report", "server check jetstream", "bench"))
    clean = without_numbers if counted else steady
    (code, expected), (ours, seen) = [ask(server, "ann", line, tmp_path) for server in pair]
    ordered = sorted if " edit " in line else list  # changes are shown in any order
    assert ordered(clean(seen).splitlines()) == ordered(clean(expected).splitlines())
    assert ours == code


@pytest.mark.parametrize("line", _AS_OPERATOR)
def test_system_account_commands_give_the_same_output(
    line: str, pair: tuple[ServerProcess, ServerProcess], tmp_path: Path
) -> None:
    """``nats`` prints the same lines and columns about the server and its accounts. Numbers may differ."""
    (code, expected), (ours, seen) = [ask(server, "admin", line, tmp_path) for server in pair]
    assert without_numbers(seen).splitlines() == without_numbers(expected).splitlines()
    assert ours == code


@pytest.mark.parametrize("line", _REQUESTS)
def test_server_request_responses_have_the_same_fields(
    line: str, pair: tuple[ServerProcess, ServerProcess], tmp_path: Path
) -> None:
    """Each page that ``nats server request`` fetches has the same fields, of the same types, in the same order."""
    (_, expected), (_, seen) = [ask(server, "admin", f"server request {line}", tmp_path) for server in pair]
    if not expected.lstrip().startswith("{"):
        assert steady(seen) == steady(expected)
        return
    there, here = json.loads(expected.splitlines()[0]), json.loads(seen.splitlines()[0])
    assert json.dumps(shape(here), indent=1) == json.dumps(shape(there), indent=1)


@pytest.mark.req("STR-SNAP-004", "STR-RST-003")
def test_stream_backup_is_restored_by_the_other_server(
    pair: tuple[ServerProcess, ServerProcess], tmp_path: Path
) -> None:
    """``nats stream backup`` of one server is restored by the other, and back, and ``nats`` shows the same."""
    real, ours = pair
    for line in ("stream add SAVED --subjects=saved.> --defaults", "consumer add SAVED C --pull --defaults"):
        assert ask(real, "ann", line, tmp_path)[0] == 0
    for number in range(20):
        ask(real, "ann", f"pub saved.{number % 3} message-{number} --jetstream", tmp_path)
    ask(real, "ann", "consumer next SAVED C --no-ack", tmp_path)
    ask(real, "ann", "stream rmm SAVED 7 --force", tmp_path)
    shown = ("stream state SAVED", "stream get SAVED 20", "consumer report SAVED", "stream info SAVED")
    before = [steady(ask(real, "ann", line, tmp_path)[1]) for line in shown]
    for source, target in ((real, ours), (ours, real)):
        folder = tmp_path / target.__class__.__name__
        code, text = ask(source, "ann", f"stream backup SAVED {folder} --no-progress", tmp_path)
        assert code == 0, text
        assert ask(source, "ann", "stream rm SAVED --force", tmp_path)[0] == 0
        code, text = ask(target, "ann", f"stream restore {folder} --no-progress", tmp_path)
        assert code == 0, text
        assert [steady(ask(target, "ann", line, tmp_path)[1]) for line in shown] == before
