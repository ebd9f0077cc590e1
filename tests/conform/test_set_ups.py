"""The oracle with real set-ups: TLS, each kind of login, running clusters, adapters and failed cleanups."""

import json
import re
import shlex
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from refjs.cli.main import main
from refjs.conform import OwnedServer, TargetError, Verdict, run_vectors
from refjs.conform.connections.access import access_of, url_with_login_and_options, url_with_port_placeholder
from refjs.conform.connections.login import add_credentials_to_connect
from refjs.conform.connections.redaction import Secrets, redact_url
from refjs.conform.corpus import VECTORS
from refjs.conform.hunting.check import check
from refjs.conform.hunting.comparisons import Target
from refjs.conform.hunting.verdicts import Operated
from refjs.conform.owned.server_pool import NO_SETTING
from refjs.conform.running.run import BLOCKED, NO_LOGIN
from refjs.conform.traces.builder import TraceBuilder
from refjs.support.processes.ports import find_free_port
from refjs.testing import identities
from tests.conform.foreign import Change, Proxy, without_api
from tests.conform.helpers import complaints
from tests.conform.level_entries import ENTRIES
from tests.released_server import followed
from tests.support.certificates import Authority

SECRET: Final = "correct,horse@battery"
LOGINS: Final = ("password", "token", "nkey", "creds")
SET_UPS: Final = (*LOGINS, "tls", "tls first", "client certificate")
ADAPTER: Final = """
import json, sys
settings = json.load(sys.stdin)
if sys.argv[1] == "reload" or "mappings" in settings:
    sys.exit(77)
del settings["jetstream"]
print(json.dumps(settings))
"""


def _set_up(name: str, folder: Path) -> tuple[dict[str, Any], list[str], list[str]]:
    """Return the server's settings, the oracle's flags and the secrets of a set-up."""
    user, file = identities.user_key(), folder / "login"
    match name:
        case "password":
            return {"authorization": {"user": "u", "password": SECRET}}, ["--user=u", f"--password={SECRET}"], [SECRET]
        case "token":
            return {"authorization": {"token": SECRET}}, [f"--token={SECRET}"], [SECRET]
        case "nkey":
            file.write_text(user.seed)
            return {"authorization": {"users": [{"nkey": user.public}]}}, [f"--nkey={file}"], [user.seed]
        case "creds":
            operator, account, system = identities.operator_key(), identities.account_key(), identities.account_key()
            limits = {**identities.UNLIMITED, "mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1}
            jwt = identities.user_token(user, account)
            file.write_text(identities.credentials(jwt, user))
            accounts = {
                account.public: identities.account_token(account, operator, limits=limits),
                system.public: identities.account_token(system, operator),
            }
            settings = {"operator": identities.operator_token(operator), "system_account": system.public}
            return (
                {**settings, "resolver": "MEMORY", "resolver_preload": accounts},
                [f"--creds={file}"],
                [user.seed, jwt],
            )
    authority = Authority(folder)
    server, flags = authority.server(), [f"--tlsca={authority.ca_file}"]
    tls: dict[str, Any] = {"cert_file": str(server.cert_file), "key_file": str(server.key_file), "timeout": 30}
    if name == "tls first":
        return {"tls": {**tls, "handshake_first": True}}, [*flags, "--tlsfirst"], []
    if name == "client certificate":
        client = authority.client()
        flags += [f"--tlscert={client.cert_file}", f"--tlskey={client.key_file}"]
        tls |= {"verify": True, "ca_file": str(authority.ca_file)}
    return {"tls": tls}, flags, []


@contextmanager
def _serving(binary: Path, settings: dict[str, Any], *, tls_first: bool = False) -> Iterator[str]:
    server = OwnedServer(f"{binary} -c {{config}}", "nats://127.0.0.1:{port}" + "?tls_first=1" * tls_first)
    try:
        server.start(settings)
        yield server.url
    finally:
        server.close()


@pytest.mark.peer
@pytest.mark.long
@pytest.mark.parametrize("name", SET_UPS)
def test_every_vector_that_can_apply_runs_in_each_set_up(name: str, nats_server_binary: Path, tmp_path: Path) -> None:
    """Raw vectors run too. A login excludes only the two vectors that send no CONNECT, and adds three of its own."""
    settings, flags, _ = _set_up(name, tmp_path)
    with _serving(nats_server_binary, settings, tls_first=name == "tls first") as url:
        words = ["conform", "run", url, *flags]
        files = [f"--file={each}" for each in _files("protocol/", "basics/streams", "basics/pull_consumers")]
        assert main([*words, *files, f"--json={tmp_path / 'report'}"]) == 0
    vectors = json.loads((tmp_path / "report").read_text())["vectors"]
    skipped = {each["path"] for each in vectors if each.get("reason", "").startswith("not run")}
    logins = {"protocol/login_wrong", "protocol/login_missing", "protocol/login_skipped"}
    assert skipped == ({"protocol/ping_before_connect", "protocol/unknown_operation"} if name in LOGINS else logins)


def _files(*prefixes: str) -> list[Path]:
    return [VECTORS / f"{path}.json" for path in ENTRIES if path.startswith(prefixes)]


@pytest.mark.peer
@pytest.mark.long
@pytest.mark.parametrize("name", LOGINS)
def test_no_output_contains_a_secret(
    name: str, nats_server_binary: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Transcripts and reproductions hold no password, token, seed, JWT or signature, even of raw connections."""
    settings, flags, secrets = _set_up(name, tmp_path)
    steps = [{"op": "open"}, {"op": "send", "text": "CONNECT {}\r\n"}, {"op": "recv", "text": "-OK\r\n"}]
    vector = {"id": "PRO-OPS-009/9", "title": "Fails", "requirements": ["PRO-OPS-009"]}
    (tmp_path / "vector").write_text(json.dumps({**vector, "steps": [{"op": "connect", "on": "d"}, *steps]}))
    files = [tmp_path / each for each in ("json", "junit", "html", "write-baseline", "markdown", "badge")]
    with _serving(nats_server_binary, settings) as url:
        reports = [f"--{each.name}={each}" for each in files]
        assert main(["conform", "run", url, *flags, f"--file={tmp_path / 'vector'}", *reports, "--verbose"]) == 1
    output = "".join([*capsys.readouterr(), *(each.read_text() for each in files)])
    assert "c > +OK" in output
    assert not [secret for secret in [*secrets, "horse"] if secret[-20:] in output or secret[:30] in output]
    assert not re.search(r"sig\W+[\w-]{86}", output)


@pytest.mark.peer
@pytest.mark.parametrize("name", ["nkey", "client certificate"])
def test_traces_connect_with_nkeys_and_client_certificates(name: str, nats_server_binary: Path, tmp_path: Path) -> None:
    """Traces use TLS, and sign the nonce of each connection."""
    settings, flags, _ = _set_up(name, tmp_path)
    options = {flag[2:].removeprefix("tls"): value for flag, _, value in (each.partition("=") for each in flags)}
    builder = TraceBuilder()
    builder.create()
    builder.publish("%.a", "x" * 100_000)
    builder.ask("STREAM.MSG.GET.%S", {"seq": 1})
    with _serving(nats_server_binary, settings) as url:
        target = Target(url_with_login_and_options(url, (), options), followed())
        assert check(target, dict.fromkeys(range(3), builder.trace())) == {}


@pytest.mark.peer
@pytest.mark.parametrize(
    ("name", "flags", "message"),
    [
        ("password", ["--user=u", "--password=incorrect"], "refused the login (Authorization Violation)"),
        ("token", [], "requires a login"),
        ("tls", [], "requires TLS"),
        ("tls", ["--tlsfirst"], "the TLS handshake failed"),
        ("client certificate", ["--tlsca={folder}/ca.pem"], "Check --tlscert and --tlskey"),
        ("tls", ["--tlsca={folder}/other.pem"], "its certificate was rejected"),
        ("token", ["--tlsca={folder}/other.pem"], "does not offer TLS"),
    ],
)
def test_wrong_login_or_tls_options_exit_three_without_a_finding(
    name: str,
    flags: list[str],
    message: str,
    nats_server_binary: Path,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """A refused login or handshake ends the run with one sentence and exit code 3."""
    Authority(tmp_path, "other")
    with _serving(nats_server_binary, _set_up(name, tmp_path)[0]) as url:
        for command in ("run", "hunt"):
            assert main(["conform", command, url, *(each.format(folder=tmp_path) for each in flags)]) == 3
            output = capsys.readouterr()
            assert (message in output.err, output.out) == (True, "")


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("nkey={folder}/nowhere", "nowhere: cannot be read"),
        ("nkey={folder}/text", "has no valid nkey seed"),
        ("creds={folder}/seed", "has no user JWT"),
        ("nkey={seed}", "The file for the nkey: cannot be read"),
        ("nkey={folder}/seed&creds={folder}/seed", "only one login"),
        ("ca={folder}/text", "expected a PEM certificate"),
        ("cert={folder}/nowhere", "cannot be read"),
        ("key={folder}/text", "needs its certificate"),
        ("seed={seed}", "unknown option"),
        ("tls_first=no", "write tls_first=1"),
    ],
)
def test_bad_credentials_file_or_option_gets_a_clear_error(query: str, message: str, tmp_path: Path) -> None:
    """The error says what is wrong, and does not quote a seed."""
    seed = identities.user_key().seed
    (tmp_path / "seed").write_text(seed)
    (tmp_path / "text").write_text("text")
    with pytest.raises(TargetError, match=message) as raised:
        access_of(f"nats://127.0.0.1:1?{query.format(folder=tmp_path, seed=seed)}")
    assert seed not in str(raised.value)


@pytest.mark.parametrize("url", ["u:se,cret@a:1,b:2", "nats://u:se,cret@a:1,nats://u:se,cret@b:2"])
def test_the_urls_of_a_cluster_share_one_login(url: str) -> None:
    """Commas separate servers, except in a password."""
    access = access_of(url)
    assert (access.addresses, access.login) == ((("a", 1), ("b", 2)), {"user": "u", "pass": "se,cret"})
    assert redact_url(url).replace("nats://", "") == "a:1,b:2"
    assert Secrets.from_target(url, None).redact("se,cret") == "[REDACTED]"
    assert url_with_port_placeholder(url) == "nats://u:se,cret@127.0.0.1:{port}"


@pytest.mark.parametrize(
    ("unfinished", "data", "sent"),
    [
        (b"", b"CONNECT {}\r\n", b'CONNECT {"a":"b"}\r\n'),
        (b"conn", b'ect\t{"x', b'ect\t{"a":"b","x'),
        (b'CONNECT {"x', b'":{}}\r\n', b'":{}}\r\n'),
        (b"", b"PUB a 9\r\nCONNECT {\r\n", b"PUB a 9\r\nCONNECT {\r\n"),
    ],
)
def test_credentials_go_only_into_connect(unfinished: bytes, data: bytes, sent: bytes) -> None:
    """A CONNECT gets the credentials once, even if it is split, and a payload never gets them."""
    assert add_credentials_to_connect(unfinished, data, {"a": "b"}) == sent


@pytest.mark.peer
def test_started_servers_keep_the_login(nats_server_binary: Path) -> None:
    """Dedicated servers get the login too, and vectors with their own users are left out."""
    start = f"{nats_server_binary} -c {{config}} --auth token"
    chosen = ["recovery/names", "configuration/max_payload", "configuration/token"]
    report = run_vectors("token@127.0.0.1:{port}", start=start, vectors=chosen)
    assert [(each.verdict, each.reason) for each in report.outcomes] == [
        (Verdict.PASSED, ""),
        (Verdict.SKIPPED, NO_LOGIN),
        (Verdict.PASSED, ""),
    ]


@pytest.mark.peer
def test_a_hunt_restarts_a_server_with_a_fixed_store(nats_server_binary: Path, tmp_path: Path) -> None:
    """A start command with ``{port}`` but without ``{store}`` needs no URL."""
    start = f"{nats_server_binary} -a 127.0.0.1 -js -sd {tmp_path} -p {{port}}"
    operated = Operated("", start, followed().release, [ENTRIES["recovery/names"]])
    try:
        assert [each.verdict for each in operated.run_next_batch_with_retry().outcomes] == [Verdict.PASSED]
    finally:
        operated.close_and_skip_remaining()


@pytest.mark.peer
@pytest.mark.long
def test_a_running_cluster_without_jetstream_is_tested(
    nats_server_binary: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The routing vectors run on the given URLs."""
    ports = [find_free_port() for _ in range(3)]
    routes = [f"nats://127.0.0.1:{port}" for port in ports]
    blocks = [{"name": "c", "host": "127.0.0.1", "port": port, "routes": routes} for port in ports]
    settings = [{"server_name": f"n{block['port']}", "jetstream": False, "cluster": block} for block in blocks]
    with ExitStack() as stack:
        urls = [stack.enter_context(_serving(nats_server_binary, each)) for each in settings]
        assert main(["conform", "run", ",".join(urls), "--level", "clustering"]) == 0
        assert re.search(r"clustering\W+pass\W+8 ", capsys.readouterr().out)


@pytest.mark.peer
@pytest.mark.slow
def test_urls_of_unrouted_servers_fail_the_clustering_level(
    nats_server_binary: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Several URLs promise a cluster, so a missing route is a finding."""
    with _serving(nats_server_binary, {}) as one, _serving(nats_server_binary, {}) as other:
        assert main(["conform", "run", f"{one},{other}", "--level", "clustering"]) == 1
    assert "CLU-RTE-001" in capsys.readouterr().out


@pytest.mark.peer
@pytest.mark.long
def test_an_adapter_writes_the_configuration(nats_server_binary: Path, tmp_path: Path) -> None:
    """The adapter's output configures standalone servers and clusters, and exit code 77 skips a vector."""
    (tmp_path / "adapter.py").write_text(ADAPTER)
    adapter = shlex.join([sys.executable, "-S", str(tmp_path / "adapter.py")])
    chosen = ["basics/routing", "configuration/mapping", "configuration/max_payload", "reload/max_payload"]
    report = run_vectors(start=f"{nats_server_binary} -c {{config.json:{adapter}}}", vectors=chosen)
    assert "jetstream" not in report.profile.features
    assert complaints(report) == []
    assert [each.reason for each in report.outcomes] == ["", NO_SETTING, "", NO_SETTING]


@pytest.mark.parametrize(
    ("adapter", "message"),
    [("no-such-adapter", "cannot be run: No such file"), ("sh -c 'echo broken >&2; exit 3'", "code 3: broken")],
)
def test_failing_config_adapter_gets_a_clear_error(adapter: str, message: str) -> None:
    """The error names the adapter's exit code and its last line of output."""
    with pytest.raises(TargetError, match=message):
        run_vectors(start=f"server {{config:{adapter}}}", vectors=["basics/echo"])


def _accepting_all_subjects() -> Change:
    """Return a change that accepts a stream on ``>`` and never deletes it."""
    stuck: list[bytes] = []

    def inward(data: bytes) -> bytes:
        if found := re.search(rb'"name":"(\w+)","subjects":\[">"\]', data):
            stuck.append(found[1])
            return data.replace(b'"storage":"memory"', b'"no_ack":true     ')
        return data.replace(b"DELETE.S", b"DELETE.X") if any(name in data for name in stuck) else data

    return Change(inward=inward)


@pytest.mark.peer
def test_a_stream_on_all_subjects_fails_only_its_own_vector(nats_server_binary: Path) -> None:
    """That vector runs last, and the report names the stream that the server did not delete."""
    with _serving(nats_server_binary, {}) as url, Proxy(url, _accepting_all_subjects()) as proxy:
        report = run_vectors(proxy.url, vectors=["streams/create_a*", "streams/publish_ack", "streams/purge"], jobs=1)
    [failed] = [each for each in report.outcomes if each.verdict is Verdict.FAILED]
    assert failed.entry.path == "streams/create_all_subjects"
    assert (report.leftovers, report.captured) == ([f"S{failed.names['u']}"], True)
    assert [each.entry.name for each in report.outcomes if each.reason.startswith(BLOCKED)] == ["create_api_subjects"]


@pytest.mark.peer
def test_a_failed_cleanup_is_reported(nats_server_binary: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A stream that remains after a passed vector is named, and streams of other runs are not."""
    with _serving(nats_server_binary, {}) as url, Proxy(url, Change(inward=without_api("STREAM.DELETE."))) as proxy:
        for _ in range(2):
            assert main(["conform", "run", proxy.url, f"--file={_files('basics/streams')[0]}"]) == 0
            assert "The server did not delete 1 stream of this run: S" in capsys.readouterr().out
