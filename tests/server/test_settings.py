"""The meaning of configuration files: settings become options, and no file crashes the reader."""

import os
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.configuration.options import (
    ClusterConfig,
    JetStreamConfig,
    LeafConfig,
    LeafRemote,
    LeafUser,
    Limits,
    MonitorConfig,
    ResolverConfig,
    ResolverKind,
    ServerOptions,
    WebSocketConfig,
)
from refjs.configuration.values import ConfigError
from refjs.core.account.config import (
    AccountConfig,
    AccountLimits,
    ConnectionType,
    JetStreamLimits,
    LatencyConfig,
    MappingConfig,
    MapTarget,
    Permissions,
    ResponseRule,
    ResponseType,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    SubjectRule,
    UserConfig,
)
from refjs.core.types.units import MINUTE, SECOND
from refjs.server.commands.command_line import Approve, Refuse, Run, parse_command_line
from refjs.server.default_store import find_jetstream_dir
from refjs.server.reload import reuse_unchanged_auth_entries
from refjs.server.settings.check import check
from refjs.server.settings.top import read_config
from refjs.testing.identities import operator_key, operator_token
from tests.support.conf_blocks import BLOCKS
from tests.support.served_in_thread import ServedInThread


def read(path: Path, text: str) -> ServerOptions:
    """Return the options that ``text`` gives, without the file's name and digest."""
    path.write_text(text)
    return replace(read_config(str(path)), config_file="", config_digest="")


ACCOUNTS = """
accounts {
  A: {
    users: [ { user: a, pass: x, allowed_connection_types: [STANDARD, websocket] } ]
    exports: [
      { stream: s.>, accounts: [B] }
      { service: q.*, response_type: stream, response_threshold: "5s" }
      { service: l, latency: { sampling: 50%, subject: lat.a } }
    ]
    jetstream: { max_mem: 1K, max_file: 1KB, max_streams: 1, max_consumers: 2, max_ack_pending: 3
                 mem_max_stream_bytes: 4, disk_max_stream_bytes: 5, max_bytes_required: true }
    limits: { max_conn: 1, max_subs: 2, max_payload: 3, max_leafnodes: 4 }
    mappings: { foo: bar, "a.*": [ { dest: "b.$1", weight: 60% }, { dest: c, weight: 40, cluster: C } ] }
  }
  B: { imports: [ { stream: { account: A, subject: s.x }, prefix: p }
                  { service: { account: A, subject: q.y }, to: z, share: true } ]
       default_permissions: { publish: b }, users: [ { user: b }, { user: c, permissions: { subscribe: "x q" } } ] }
}
"""
OWN = Permissions(subscribe=SubjectRule(("x q",)))
DEFAULT = Permissions(publish=SubjectRule(("b",)))
AUTHORIZED = SecurityConfig(users=(UserConfig("a", "b"),))
SAID = [
    ("listen: 1.2.3.4:5", ServerOptions(host="1.2.3.4", port=5)),
    ("net: 1.2.3.4\nport: -1", ServerOptions(host="1.2.3.4", port=-1)),
    ("port: 0", ServerOptions()),
    ("DEBUG: yes, Trace: on, trace_headers: true", ServerOptions(debug=True, trace=True, trace_headers=True)),
    ("trace_verbose: true", ServerOptions(trace=True, trace_system=True)),
    ("server_name: n, server_tags: [A, b, a]", ServerOptions(name="n", tags=("a", "b"))),
    ("server_metadata {a: b}", ServerOptions(metadata=(("a", "b"),))),
    ("http: 1.2.3.4:5, http_base_path: x", ServerOptions(monitor=MonitorConfig("1.2.3.4", 5, base_path="/x"))),
    ("monitor_port: 8222", ServerOptions(monitor=MonitorConfig(port=8222))),
    ("max_payload: 1KB, max_conn: 5", ServerOptions(limits=Limits(1024, max_connections=5))),
    ("max_subs: 6, max_sub_tokens: 7", ServerOptions(limits=Limits(max_subscriptions=6, max_subject_tokens=7))),
    ('ping_interval: "5s", ping_max: 3', ServerOptions(limits=Limits(ping_interval=5 * SECOND, ping_max=3))),
    ('lame_duck_duration: "1m"', ServerOptions(limits=Limits(lame_duck_duration=MINUTE))),
    ("logfile: l, log_size_limit: 5, logfile_max_num: 6", ServerOptions(log_file="l", log_size_limit=5, log_max_num=6)),
    ("logtime: off, logtime_utc: on", ServerOptions(log_time=False, log_time_utc=True)),
    ("pidfile: p, ports_file_dir: d", ServerOptions(pid_file="p", ports_file_dir="d")),
    ("client_advertise: a:1", ServerOptions(client_advertise="a:1")),
    ("authorization { user: a, pass: b }", ServerOptions(security=AUTHORIZED, single_user=True)),
    ("authorization { users: [{username: a, password: b}] }", ServerOptions(security=AUTHORIZED)),
    (
        "authorization { token: t, timeout: 0.5 }",
        ServerOptions(security=SecurityConfig(token="t", timeout=SECOND // 2)),
    ),
    ("no_auth_user: x", ServerOptions(security=SecurityConfig(no_auth_user="x"))),
    ("system: S", ServerOptions(security=SecurityConfig(system_account="S"))),
    ("jetstream: enabled", ServerOptions(jetstream=True)),
    ("jetstream: false", ServerOptions()),
    (
        "jetstream { sync: always }",
        ServerOptions(jetstream=True, js=JetStreamConfig(sync_always=True, by_block=True)),
    ),
    ("jetstream {enabled: false}", ServerOptions(js=JetStreamConfig(by_block=True))),
    ("store_dir: d", ServerOptions(store_dir="d")),
    (
        'jetstream { store: d, max_mem: "1G", max_file: 1TB, domain: D, strict: no, sync_interval: "1s" }',
        ServerOptions(
            jetstream=True,
            store_dir="d",
            js=JetStreamConfig(
                1 << 30, 1 << 40, "D", strict=False, sync_interval=SECOND, defers_fsync=True, by_block=True
            ),
        ),
    ),
    (
        "resolver: MEM",
        ServerOptions(resolver=ResolverConfig(kind=ResolverKind.MEMORY), limits=Limits(max_connect_line=65536)),
    ),
    (
        "websocket { port: 8080, no_tls: true, compression: true, allowed_origins: [a, b], jwt_cookie: j }",
        ServerOptions(
            websocket=WebSocketConfig(port=8080, compression=True, allowed_origins=("a", "b"), jwt_cookie="j"),
            websocket_no_tls=True,
        ),
    ),
    (
        'leafnodes { listen: 1.2.3.4:5, reconnect: "3s", authorization { users: [{user: u, account: A}] } }',
        ServerOptions(leafnodes=LeafConfig("1.2.3.4", 5, users=(LeafUser("u", account="A"),), reconnect=3 * SECOND)),
    ),
    (
        "leafnodes { remotes: [{ urls: [a, b], account: A, credentials: c, hub: true, deny_import: x }] }",
        ServerOptions(leafnodes=LeafConfig(remotes=(LeafRemote(("a", "b"), "A", "c", hub=True, deny_imports=("x",)),))),
    ),
    (
        "cluster { name: C, listen: 1.2.3.4:5, routes: [nats://h:1], no_advertise: true }",
        ServerOptions(cluster=ClusterConfig("C", "1.2.3.4", 5, ("nats://h:1",), no_advertise=True)),
    ),
]


@pytest.mark.req("CFG-TOP-001", "CFG-TOP-002", "CFG-TOP-003", "CFG-TOP-008", "CFG-TOP-009", "CFG-JS-001", "CFG-JS-002")
@pytest.mark.req("CFG-GRM-006", "CFG-WS-001", "CFG-LEAF-001", "CFG-CLS-001")
@pytest.mark.parametrize(("text", "expected"), SAID)
def test_each_config_key_sets_its_option(tmp_path: Path, text: str, expected: ServerOptions) -> None:
    """A key sets its option and nothing else, under any of its aliases and in any letter case."""
    assert read(tmp_path / "f", text) == expected


@pytest.mark.req("CFG-TOP-004", "CFG-TOP-005", "CFG-TOP-006", "CFG-TOP-007", "CFG-JS-003")
def test_account_settings_are_parsed_into_account_configs(tmp_path: Path) -> None:
    """Every account setting appears in the account's record."""
    first = AccountConfig(
        "A",
        users=(UserConfig("a", "x", connection_types=frozenset((ConnectionType.STANDARD, ConnectionType.WEBSOCKET))),),
        stream_exports=(StreamExport("s.>", ("B",)),),
        service_exports=(
            ServiceExport("q.*", response=ResponseType.STREAM, response_threshold=5 * SECOND),
            ServiceExport("l", latency=LatencyConfig("lat.a", 50)),
        ),
        mappings=(
            MappingConfig("foo", (MapTarget("bar"),)),
            MappingConfig("a.*", (MapTarget("b.$1", 60), MapTarget("c", 40, "C"))),
        ),
        limits=AccountLimits(1, 2, 3, 4),
        jetstream=JetStreamLimits(1000, 1024, 1, 2, 3, 4, 5, max_bytes_required=True),
    )
    second = AccountConfig(
        "B",
        users=(UserConfig("b", permissions=DEFAULT), UserConfig("c", permissions=OWN)),
        stream_imports=(StreamImport("A", "s.x", prefix="p"),),
        service_imports=(ServiceImport("A", "q.y", "z", share=True),),
        default_permissions=DEFAULT,
    )
    assert read(tmp_path / "f", ACCOUNTS).security.accounts == (first, second)


@pytest.mark.req("CFG-TOP-004", "PRO-PRM-006")
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{ pub: a, sub: [b, c] }", Permissions(SubjectRule(("a",)), SubjectRule(("b", "c")))),
        ("{ publish: { deny: a } }", Permissions(SubjectRule(None, ("a",)))),
        ("{ import: { allow: a, deny: [b] } }", Permissions(SubjectRule(("a",), ("b",)))),
        ("{ allow_responses: true }", Permissions(SubjectRule(()), responses=ResponseRule())),
        (
            '{ pub: a, allow_responses: { max: 5, expires: "1m" } }',
            Permissions(SubjectRule(("a",)), responses=ResponseRule(5, MINUTE)),
        ),
        ("{ allow_responses: false }", Permissions()),
    ],
)
def test_permissions_are_parsed_in_every_form(tmp_path: Path, text: str, expected: Permissions) -> None:
    """Permissions can be a subject, a list, or a block with ``allow`` and ``deny``."""
    read_options = read(tmp_path / "f", f"authorization {{ users: [ {{ user: a, permissions: {text} }} ] }}")
    assert read_options.security.users[0].permissions == expected


@pytest.mark.req("CFG-GRM-008")
def test_all_config_errors_are_reported_in_file_order(tmp_path: Path) -> None:
    """All errors in a file are reported, one per line, in the order of their locations."""
    path = tmp_path / "f"
    path.write_text("port: x\nfoo: 1\ntls { bar: 1 }\nserver_name: 'a b'\n")
    with pytest.raises(ConfigError) as refused:
        read_config(str(path))
    assert str(refused.value).splitlines() == [
        f"{path}:1:0: interface conversion: interface {{}} is string, not int64",
        f'{path}:2:1: unknown field "foo"',
        f'{path}:3:7: error parsing tls config, unknown field "bar"',
        f"{path}:4:1: server name cannot contain spaces",
    ]


@pytest.mark.parametrize(
    ("text", "encoding", "complaint", "cause"),
    [
        ("port: 4222\n", "utf-8-sig", r'unknown field "\ufeffport"', "starts with a byte-order mark"),
        ("# a file\nport: 4222\n", "utf-8-sig", "Parse error on line 1", "starts with a byte-order mark"),
        ("port: 4222\n", "utf-16", "Parse error on line 1", "is saved as UTF-16: save it as UTF-8"),
        ("port: 4222\n", "utf-32-le", "Parse error on line 1", "is saved as UTF-32: save it as UTF-8"),
    ],
)
def test_wrong_file_encoding_is_named_in_the_error(
    tmp_path: Path, text: str, encoding: str, complaint: str, cause: str
) -> None:
    """A file whose encoding makes nats-server fail is rejected, and the error names the encoding as the cause."""
    path = tmp_path / "f"
    path.write_bytes(text.encode(encoding))
    with pytest.raises(ConfigError) as refused:
        read_config(str(path))
    first, last = str(refused.value).splitlines()
    assert complaint in first
    assert cause in last


_HUB = 'accounts { $SYS { users: [{user: s}] } }\nleafnodes { remotes: [{ url: "nats://h:1", account: "%s" }] }'
_CLUSTER = "server_name: n\ncluster { name: c, port: 1 }"


@pytest.mark.req("CLU-DOM-003")
@pytest.mark.parametrize(
    ("hint", "more", "refusal"),
    [
        ("foo", "", ""),
        ("foo", _CLUSTER, "expected 'no_extend' for string value, got 'foo'"),
        ("NO_EXTEND", f"{_CLUSTER}\n{_HUB % '$SYS'}", ""),
        ("will_extend", f"{_CLUSTER}\n{_HUB % '$G'}", ""),
    ],
)
def test_extension_hint_is_validated_only_where_it_applies(tmp_path: Path, hint: str, more: str, refusal: str) -> None:
    """``extension_hint`` is checked only in configurations in which it can have an effect."""
    path = tmp_path / "f"
    path.write_text(f"jetstream {{ extension_hint: {hint} }}\n{more}\n")
    options = read_config(str(path))
    if not refusal:
        check(options)
        return
    with pytest.raises(ConfigError) as found:
        check(options)
    assert str(found.value) == refusal


@pytest.mark.req("CFG-JS-002")
@pytest.mark.parametrize(
    ("domain", "refusal"),
    [
        ("ack", ""),
        ("ACK", 'invalid domain name: "ACK" is reserved'),
        ("EVENT", 'invalid domain name: "EVENT" is reserved'),
        ("a.b", "invalid domain name: may not contain ., * or >"),
        ("a b", 'invalid domain name: derived "$JS.a b.API.>" is not a valid subject'),
    ],
)
def test_invalid_or_reserved_domain_name_is_rejected(tmp_path: Path, domain: str, refusal: str) -> None:
    """A domain must be a single token after ``$JS``, and must differ from the tokens that are reserved there."""
    path = tmp_path / "f"
    path.write_text(f'jetstream {{ domain: "{domain}" }}')
    verdict = parse_command_line(["-t", "-c", str(path)])
    assert isinstance(verdict, Approve) if not refusal else verdict == Refuse(f"nats-server: {refusal}")


KEYS = sorted({key for keys in BLOCKS.values() for key in keys.split()})
scalars = st.one_of(
    st.sampled_from(
        ["true", "no", "1", "-1", "1.5", "9" * 18, "x", '"1s"', '"\\x00"', "'['", '"ws://[x"', "$2a$", "MEM"]
    ),
    st.text("abc/:[.*> ", max_size=6).map(lambda text: f'"{text}"'),
)
values = st.recursive(
    scalars,
    lambda inner: st.one_of(
        st.lists(inner, max_size=3).map(lambda items: f"[{chr(10).join(items)}\n]"),
        st.dictionaries(st.sampled_from(KEYS), inner, max_size=4).map(
            lambda fields: "{\n" + "".join(f"{key}: {value}\n" for key, value in fields.items()) + "}"
        ),
    ),
    max_leaves=20,
)


@settings(max_examples=300)
@given(fields=st.dictionaries(st.sampled_from(KEYS), values, min_size=1, max_size=4))
@pytest.mark.long
def test_arbitrary_values_do_not_crash_the_config_reader(fields: dict[str, str]) -> None:
    """Any value of any key is accepted or gives a configuration error, alone or together with other keys."""
    with tempfile.TemporaryDirectory() as home:
        path = Path(home) / "f"
        path.write_text("".join(f"{key}: {value}\n" for key, value in fields.items()))
        try:
            check(read_config(os.fspath(path)))
        except ConfigError as error_text:
            reason = str(error_text)
        else:
            reason = "none"
    assert reason


@pytest.mark.req("CFG-CLI-006")
def test_jetstream_dir_is_under_store_dir_or_the_state_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    """Files are kept in ``jetstream`` under the configured directory, or under the user's state directory."""
    assert find_jetstream_dir("/d") == Path("/d/jetstream")
    monkeypatch.setenv("XDG_STATE_HOME", "/elsewhere")
    assert find_jetstream_dir("") == Path("/elsewhere/refjs/jetstream")
    monkeypatch.setenv("XDG_STATE_HOME", "relative")
    monkeypatch.setenv("HOME", "/people/ann")
    assert find_jetstream_dir("") == Path("/people/ann/.local/state/refjs/jetstream")


def test_flags_override_the_config_file(tmp_path: Path) -> None:
    """Flags take precedence over the file, and settings without a flag keep the file's value."""
    path = tmp_path / "f"
    path.write_text("port: 5\ndebug: true\nauthorization { token: t }\nmax_payload: 9\n")
    verdict = parse_command_line(["-c", str(path), "-p", "6", "-D=false", "--user", "u", "--pass", "p"])
    assert isinstance(verdict, Run)
    options = verdict.options
    assert (options.port, options.debug, options.limits.max_payload) == (6, False, 9)
    assert options.security == SecurityConfig(users=(UserConfig("u", "p"),))


@pytest.mark.req("CFG-CLI-003", "CFG-CLI-011", "CFG-CLI-014")
def test_config_check_reports_startup_errors_and_unsupported_settings(tmp_path: Path) -> None:
    """``-t`` checks a file as startup does, and lists unsupported settings before it reports the file as valid."""
    path = tmp_path / "f"
    path.write_text("syslog: true\nprof_port: 1\n")
    verdict = parse_command_line(["-t", "-c", str(path), "--profile", "1"])
    assert isinstance(verdict, Approve)
    warning, valid = verdict.sentence.splitlines()
    missed = f"syslog ({path}:1:0), prof_port ({path}:2:1), -profile"
    assert warning.startswith(f"nats-server: Not supported by refjs and ignored: {missed} (")
    assert valid.startswith(f"nats-server: configuration file {path} is valid (sha256:")
    path.write_text("max_payload: 100, max_pending: 10\n")
    refused = Refuse("nats-server: max_payload (100) cannot be higher than max_pending (10)")
    assert parse_command_line(["-c", str(path)]) == parse_command_line(["-t", "-c", str(path)]) == refused
    path.write_text(f"operator: {operator_token(operator_key())}\nauthorization {{ user: a, password: b }}\n")
    contradiction = "nats-server: operators do not allow users to be configured directly"
    assert parse_command_line(["-t", "-c", str(path)]) == Refuse(contradiction)


@pytest.mark.req("CFG-CLI-013")
@pytest.mark.parametrize(
    ("text", "code", "said"),
    [
        ("port: 4222", 0, "configuration file {} can be reloaded"),
        ("port: 4222, debug: true", 0, "configuration file {} can be reloaded"),
        ("port: 4223", 3, "config reload not supported for Port: old=4222, new=4223"),
        ("port: 4222, server_name: x", 3, "config reload not supported for ServerName: old=, new=x"),
        ("port: 4222, foo: true", 1, '{}:1:12: unknown field "foo"'),
        ("max_payload: 100, max_pending: 10", 1, "max_payload (100) cannot be higher than max_pending (10)"),
    ],
)
def test_reload_check_exit_code_shows_whether_a_restart_is_needed(
    tmp_path: Path, text: str, code: int, said: str
) -> None:
    """With -t and --test_reload the exit code tells whether another file could be reloaded, or needs a restart."""
    now, new = tmp_path / "now", tmp_path / "new"
    now.write_text("port: 4222\n")
    new.write_text(text + "\n")
    verdict = parse_command_line(["-t", "-c", str(now), "--test_reload", str(new)])
    last = f"nats-server: {said.format(new)}"
    if code:
        assert verdict == Refuse(last, code)
    else:
        assert isinstance(verdict, Approve)
        assert verdict.sentence.splitlines()[1:] == [last]


@pytest.mark.req("CFG-CLI-011")
def test_store_dir_in_both_file_and_flag_is_rejected(tmp_path: Path) -> None:
    """The store directory may be set in the file or on the command line, but not in both."""
    path = tmp_path / "f"
    path.write_text("jetstream {\n  store_dir: a\n}\n")
    refused = parse_command_line(["-c", str(path), "-sd", "b"])
    assert refused == Refuse(f"nats-server: {path}:2:3: Duplicate 'store_dir' configuration")


@pytest.mark.req("CFG-RLD-002")
def test_reload_reuses_unchanged_account_and_user_objects(tmp_path: Path) -> None:
    """Unchanged accounts and users are the same objects as before, and the result equals the new file's options."""
    text = "accounts { A { users: [{user: a, password: a}] }, B { users: [{user: b, password: b}, {user: c%s}] } }"
    old, new = (read(tmp_path / "server.conf", text % f", password: {password}") for password in "cd")

    found = reuse_unchanged_auth_entries(old, new)

    assert found == new
    assert found.security.accounts[0] is old.security.accounts[0]
    assert found.security.accounts[1].users[0] is old.security.accounts[1].users[0]


@pytest.mark.req("CFG-TOP-014")
@pytest.mark.parametrize(
    ("frame", "setting"),
    [
        ("{}", 'lame_duck_grace_period: "0s"'),
        ("authorization {{ user: u, {} }}", "timeout: 0"),
        ("authorization {{ user: u, {} }}, tls {{ timeout: 5 }}", "timeout: 0"),
        ("tls {{ {} }}", 'timeout: "0s"'),
        ("cluster {{ authorization {{ user: u, {} }} }}", "timeout: 0"),
        ("leafnodes {{ authorization {{ user: u, {} }} }}", "timeout: 0"),
        ("leafnodes {{ {} }}", 'reconnect: "0s"'),
        ('leafnodes {{ remotes: [{{ url: "nats://h", {} }}] }}', 'first_info_timeout: "0s"'),
        ("websocket {{ {} }}", "handshake_timeout: 0"),
        ("jetstream {{ {} }}", 'sync_interval: "0s"'),
        ("jetstream {{ {} }}", 'sync_interval: "-1s"'),
        ("resolver {{ type: full, dir: d, {} }}", 'interval: "-1s"'),
    ],
)
def test_non_positive_duration_uses_the_default(tmp_path: Path, frame: str, setting: str) -> None:
    """A timeout of 0 does not expire at once, and a negative interval does not repeat without a pause."""
    path = tmp_path / "a.conf"
    assert read(path, "port: 1\n" + frame.format(setting)) == read(path, "port: 1\n" + frame.format(""))


@pytest.mark.req("CFG-TOP-003")
@pytest.mark.parametrize(
    "text",
    [
        "authorization { timeout: 61 }",
        "leafnodes { authorization { timeout: 61 } }",
        "accounts { A { msg_trace { sampling: 5 } } }",
    ],
)
def test_file_that_nats_server_only_warns_about_is_accepted(tmp_path: Path, text: str) -> None:
    """A warning does not prevent the start."""
    assert read(tmp_path / "a.conf", text).config_warnings


def test_server_starts_with_negative_max_closed_clients(tmp_path: Path) -> None:
    """A negative number keeps no closed connections."""
    with ServedInThread(read(tmp_path / "a.conf", 'listen: "127.0.0.1:-1", max_closed_clients: -1')) as server:
        assert server.port


@pytest.mark.req("CFG-LEAF-001")
def test_remote_inherits_dial_timeout_from_the_leafnodes_block(tmp_path: Path) -> None:
    """A remote's own ``dial_timeout`` overrides the block's."""
    text = 'leafnodes { dial_timeout: "5s", remotes: [{url: "nats://a"}, {url: "nats://b", dial_timeout: "7s"}] }'
    config = read(tmp_path / "a.conf", text).leafnodes
    assert config is not None
    assert [remote.dial_timeout for remote in config.remotes] == [5 * SECOND, 7 * SECOND]


@pytest.mark.req("CFG-LEAF-001")
def test_tilde_and_variables_are_expanded_in_a_credentials_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A path such as ``~/.nkeys/user.creds`` names a file in the home directory."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("SITE", "east")
    config = read(tmp_path / "a.conf", 'leafnodes { remotes: [{url: "nats://a", creds: "~/$SITE.creds"}] }').leafnodes
    assert config is not None
    assert config.remotes[0].credentials == str(tmp_path / "east.creds")


@pytest.mark.req("CFG-GRM-007")
@pytest.mark.parametrize("frame", BLOCKS)
def test_no_setting_reads_a_size_suffix_as_millions_of_seconds(tmp_path: Path, frame: str) -> None:
    """Wherever a number counts seconds, ``2m`` is two minutes, also through a variable, and ``2k`` is refused."""

    def describe(key: str, value: str) -> str:
        try:
            options = read(
                tmp_path / "server.conf", ("TWO: 2m\n" if "$" in value else "") + frame.format(f"{key}: {value}")
            )
        except ConfigError:
            return ""
        return repr(replace(options, config_digest="", config_warnings="", not_served=()))

    for key in BLOCKS[frame].split():
        assert str(2000 * SECOND) not in describe(key, "2k"), key
        for value in ("2m", "$TWO"):
            unquoted = describe(key, value)
            assert str(2_000_000 * SECOND) not in unquoted, key
            if str(2_000_000 * SECOND) in describe(key, "2000000"):
                assert unquoted == describe(key, "120") != "", key
                assert describe(key, "2k") == "", key
