"""The page and ``--watch`` remember what they have seen, and a problem stays until it has recovered."""

import asyncio
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import nats
import pytest
from cryptography import x509

from refjs.control import ControlError
from refjs.core.types.units import SECOND
from refjs.explain.command import open_server_connections
from refjs.explain.live.examination import answer_or_list_problems, listen_and_collect_facts
from refjs.explain.live.memory import Memory
from refjs.explain.live.page_source import PageSource
from refjs.explain_rules import Question
from refjs.testing import ClusterProcesses, RealServer, RefjsServer
from refjs.testing.peer import ServerProcess
from tests.explain.remote import Remote
from tests.explain.scene import Scene
from tests.explain.situations.deployment import parse_flags, retry, run_suggested_command
from tests.support.certificates import Authority
from tests.support.toolchains import nats_command

KINDS = pytest.mark.parametrize("kind", [pytest.param(RealServer, marks=pytest.mark.peer), RefjsServer])


def call_api(url: str, endpoint: str, body: str = "", seconds: float = 5) -> bytes:
    async def attempt() -> bytes:
        async with await nats.connect(url) as client:
            if b'"error"' in (response := (await client.request(endpoint, body.encode(), seconds)).data):
                raise nats.errors.Error(response)
            return response

    return asyncio.run(retry(attempt))


def wait_for_cluster(url: str) -> None:
    """Wait until the meta leader can place a stream on all three servers."""
    call_api(url, "$JS.API.STREAM.NAMES", seconds=0.5)  # A request before the first election may get no response.
    call_api(url, "$JS.API.STREAM.CREATE.ready", '{"name": "ready", "num_replicas": 3}')
    call_api(url, "$JS.API.STREAM.DELETE.ready")


@contextmanager
def open_page(url: str) -> Iterator[Callable[..., Any]]:
    """Yield a function that polls the page until a new examination meets a condition, and returns its overview."""
    skipped = 0.0

    def poll(is_done: Callable[[Any], object], skip: float = 3600) -> Any:  # noqa: ANN401 - JSON
        nonlocal skipped
        deadline, found = time.monotonic() + 120, object()
        while time.monotonic() < deadline:
            skipped += skip
            try:
                if is_done(found := source.answer("overview", {})):
                    return found
            except ControlError as error:
                found = error
            time.sleep(0.2)
        pytest.fail(str(found))

    connect = partial(open_server_connections, parse_flags("-s", url), Memory())
    with closing(PageSource(connect, clock=lambda: time.monotonic() + skipped)) as source:
        yield poll


def list_problems(overview: Any) -> list[tuple[str, str]]:  # noqa: ANN401 - JSON
    places = [(each, each.get("consumer") or each.get("stream")) for each in overview["problems"]]
    return [
        (each["cause"], place or ",".join(each.get("servers", ()))) for each, place in places if "effect_of" not in each
    ]


def is_ok(overview: Any) -> bool:  # noqa: ANN401 - JSON
    return not overview["problems"] and not overview["partial"]


@pytest.mark.long
@KINDS
def test_page_moves_off_its_killed_server_and_names_it_until_it_returns(kind: type[ServerProcess]) -> None:
    """The page has only that server's URL, and no stream names the server."""
    with ClusterProcesses(kind, 3) as cluster:
        victim = cluster.servers["n1"]
        wait_for_cluster(victim.url)
        with open_page(victim.url) as poll:
            poll(lambda found: is_ok(found) and len(found["members"]) == 3)
            victim.kill()
            poll(lambda found: list_problems(found) == [("server_down", "n1")] and not found["partial"])
            assert ("server_down", "n1") in list_problems(poll(bool))
            victim.start()
            poll(is_ok)


@pytest.mark.long
@pytest.mark.peer
def test_page_leaves_a_server_that_hangs_for_one_with_the_same_name_in_its_certificate(tmp_path: Path) -> None:
    """The cluster announces IP addresses, which the certificate lacks. No examination is due meanwhile."""
    authority = Authority(tmp_path)
    pair = authority.sign("server", names=(x509.DNSName("localhost"),))
    config = f'tls {{ cert_file: "{pair.cert_file}", key_file: "{pair.key_file}", timeout: 60 }}'
    with ClusterProcesses(RealServer, 3, config=config) as cluster:
        victim = cluster.servers["n1"]
        with open_page(f"tls://localhost:{victim.port}?ca={authority.ca_file}") as poll:
            poll(lambda found: is_ok(found) and len(found["members"]) == 3)
            victim.send_signal(signal.SIGSTOP)
            try:
                poll(lambda found: ("server_down", "n1") in list_problems(found), skip=0)
            finally:
                victim.kill()


@pytest.mark.long
@KINDS
def test_watch_goes_on_through_another_server_and_names_the_killed_one(kind: type[ServerProcess]) -> None:
    """The server holds no stream."""
    with ClusterProcesses(kind, 3) as cluster, ExitStack() as stack:
        victim, memory = cluster.servers["n1"], Memory()
        wait_for_cluster(victim.url)

        def connect() -> Any:  # noqa: ANN401 - the connections
            return stack.enter_context(open_server_connections(parse_flags("-s", victim.url), memory))

        facts = listen_and_collect_facts(connect(), Question(), SECOND, victim.kill, reconnect=connect)
        report = answer_or_list_problems(facts, Question())

    assert (report.answer.reasons[0].cause, report.answer.reasons[0].servers) == ("server_down", ("n1",))


@pytest.mark.long
@KINDS
def test_what_a_restart_loses_is_a_problem_until_it_exists_again(kind: type[ServerProcess]) -> None:
    """A stream that a client deleted just before the restart is no problem."""
    consumer = '{"stream_name": "kept", "config": {"durable_name": "C", "mem_storage": true}}'
    requests = {f"STREAM.CREATE.{name}": f'{{"name": "{name}"}}' for name in ("kept", "deleted")}
    lost = {"STREAM.CREATE.lost": '{"name": "lost", "storage": "memory"}', "CONSUMER.CREATE.kept.C": consumer}
    with kind() as server, open_page(server.url) as poll:
        for endpoint, body in (requests | lost).items():
            call_api(server.url, f"$JS.API.{endpoint}", body)
        poll(lambda found: is_ok(found) and found["stream_count"] == 3)
        call_api(server.url, "$JS.API.STREAM.DELETE.deleted")
        server.restart()

        for _ in range(2):
            assert list_problems(poll(bool)) == [("lost_in_restart", "lost"), ("consumer_lost", "C")]
        for each in poll(bool)["problems"]:
            assert asyncio.run(run_suggested_command(each["command"], nats_command())) == ""
        poll(is_ok)


def test_deleted_stream_and_consumer_are_forgotten(scene: Scene) -> None:
    """No server has restarted."""
    scene.app.stream(1)
    scene.app.consumer()
    remote = Remote(scene).remember_with(Memory())
    for endpoint in ("INFO", "CONSUMER.DELETE.S.C", "STREAM.DELETE.S"):
        scene.app.api(endpoint)
        assert remote.ask().exit_code == 0


def test_consumer_that_stands_still_is_found_although_its_next_message_is_always_new(scene: Scene) -> None:
    """``max_age`` removes the messages that have waited. The problem ends with the next ack."""
    scene.app.stream(max_age=10 * SECOND)
    scene.app.consumer(filter_subject="s.a")
    remote, codes = Remote(scene).remember_with(Memory()), []
    for _ in range(10):
        scene.app.send("s.a")
        codes.append(remote.ask().exit_code)
        scene.server.advance("5s")
    scene.app.ack(scene.app.pull()[0])

    assert [*codes, remote.ask().exit_code] == [0] * 7 + [1] * 3 + [0]
