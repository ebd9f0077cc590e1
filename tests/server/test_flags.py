"""``refjs serve`` has the same command line as nats-server."""

import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.configuration.options import ClusterConfig, MonitorConfig, NotServed, ServerOptions
from refjs.core.account.config import SecurityConfig, UserConfig
from refjs.server.commands.command_line import Refuse, Run, ShowUsage, ShowVersion, parse_command_line
from refjs.server.commands.flags import usage
from refjs.testing.peer import find_nats_server

RUNS = [
    ([], ServerOptions()),
    (["-p", "-1"], ServerOptions(port=-1)),
    (["-p=-1"], ServerOptions(port=-1)),
    (["--port", "4333"], ServerOptions(port=4333)),
    (["-p", "0"], ServerOptions(port=4222)),
    (["-a", "127.0.0.1"], ServerOptions(host="127.0.0.1")),
    (["--net=127.0.0.1"], ServerOptions(host="127.0.0.1")),
    (["-addr", "127.0.0.1"], ServerOptions(host="127.0.0.1")),
    (["-js", "-sd", "/data"], ServerOptions(jetstream=True, store_dir="/data")),
    (["--jetstream", "-sd=/data"], ServerOptions(jetstream=True, store_dir="/data")),
    (["-js=false"], ServerOptions()),
    (["-DV"], ServerOptions(debug=True, trace=True)),
    (["-D", "--trace"], ServerOptions(debug=True, trace=True)),
    (["-n", "one"], ServerOptions(name="one")),
    (["-server_name=one"], ServerOptions(name="one")),
    (["-m", "8222"], ServerOptions(monitor=MonitorConfig(port=8222))),
    (["-P", "pid", "-l", "log"], ServerOptions(pid_file="pid", log_file="log")),
    (["--ports_file_dir", "d"], ServerOptions(ports_file_dir="d")),
    (["-T=false", "--logtime_utc"], ServerOptions(log_time=False, log_time_utc=True)),
    (["-p", "1", "-p", "2"], ServerOptions(port=2)),
    (["-ms", "8223"], ServerOptions(monitor=MonitorConfig(tls_port=8223))),
    (
        ["--user", "a", "--pass", "b"],
        ServerOptions(security=SecurityConfig(users=(UserConfig("a", "b"),)), single_user=True),
    ),
    (["--auth=t"], ServerOptions(security=SecurityConfig(token="t"))),
    (["-VV"], ServerOptions(trace=True, trace_system=True)),
    (["--client_advertise", "a:1"], ServerOptions(client_advertise="a:1")),
    (["--max_traced_msg_len", "9", "--log_size_limit=8"], ServerOptions(max_traced_size=9, log_size_limit=8)),
    (["-c", ""], ServerOptions()),
]
COMPLAINTS = [
    (["-x"], "flag provided but not defined: -x"),
    (["--no_such=1"], "flag provided but not defined: -no_such"),
    (["-p"], "flag needs an argument: -p"),
    (["-n"], "flag needs an argument: -n"),
    (["-p", "abc"], 'invalid value "abc" for flag -p: parse error'),
    (["--port=abc"], 'invalid value "abc" for flag -port: parse error'),
    (["-p", "99999999999999999999"], 'invalid value "99999999999999999999" for flag -p: value out of range'),
    (["-p", "9" * 5_000], f'invalid value "{"9" * 5_000}" for flag -p: value out of range'),
    (["-js=maybe"], 'invalid boolean value "maybe" for -js: parse error'),
    (["--=3"], "bad flag syntax: --=3"),
    (["---p", "1"], "bad flag syntax: ---p"),
]
REFUSALS = [
    (["extra"], 'nats-server: unrecognized command: "extra"'),
    (["-js", "false"], 'nats-server: unrecognized command: "false"'),
    (["--", "-v"], 'nats-server: unrecognized command: "-v"'),
    (["-"], 'nats-server: unrecognized command: "-"'),
    (["x", "-v"], 'nats-server: unrecognized command: "x"'),
    (["-n", "a b"], "nats-server: server name cannot contain spaces"),
    (["-t"], "nats-server: must specify [-c, --config] option to check configuration file syntax"),
    (["-c", "/nope.conf"], "nats-server: open /nope.conf: no such file or directory"),
    (["-t", "-c", "/nope.conf"], "nats-server: open /nope.conf: no such file or directory"),
    (["--tls"], "nats-server: TLS Server certificate must be present and valid"),
    (["--tlscert", "x"], "nats-server: TLS Server private key must be present and valid"),
    (
        ["--tls", "--tlscert", "x", "--tlskey", "y"],
        "nats-server: error parsing X509 certificate/key pair: open x: no such file or directory",
    ),
]


@pytest.mark.req("CFG-CLI-001", "CFG-CLI-007")
@pytest.mark.parametrize(("arguments", "options"), RUNS)
def test_flags_become_options(arguments: list[str], options: ServerOptions) -> None:
    """Every spelling of a flag sets its option, and the last one wins."""
    verdict = parse_command_line(arguments)
    assert isinstance(verdict, Run)
    assert verdict.options == options


@pytest.mark.req("CFG-CLI-004")
@pytest.mark.parametrize(("arguments", "complaint"), COMPLAINTS)
def test_invalid_flag_prints_an_error_and_the_usage(arguments: list[str], complaint: str) -> None:
    """An invalid flag or value gives an error message and the usage text."""
    assert parse_command_line(arguments) == ShowUsage(complaint)


@pytest.mark.req("CFG-CLI-004", "CFG-TOP-001")
@pytest.mark.parametrize(("arguments", "sentence"), REFUSALS)
def test_stray_arguments_and_invalid_names_are_rejected(arguments: list[str], sentence: str) -> None:
    """An argument that is not a flag, and an invalid name, are rejected with nats-server's message."""
    assert parse_command_line(arguments) == Refuse(sentence)


@pytest.mark.parametrize("flag", ["-s", "-r=x", "--profile 1"])
def test_unsupported_flag_is_reported_and_fatal_with_strict(flag: str) -> None:
    """A nats-server flag that refjs does not support is reported at startup, and ``--strict`` rejects it."""
    spelling = flag.partition(" ")[0].partition("=")[0].lstrip("-")
    verdict = parse_command_line(["-js", *flag.split()])
    assert isinstance(verdict, Run)
    assert verdict.options.not_served == (NotServed(f"-{spelling}"),)
    refused = Refuse(f"nats-server: flag -{spelling} is not supported by refjs")
    assert parse_command_line(["--strict", *flag.split()]) == refused


@pytest.mark.parametrize("flag", ["-s=false", "-r=", "--profile 0"])
def test_disabled_unsupported_flag_is_accepted_with_strict(flag: str) -> None:
    """An unsupported flag that is switched off is not reported."""
    verdict = parse_command_line(["--strict", *flag.split()])
    assert isinstance(verdict, Run)
    assert not verdict.options.not_served


@pytest.mark.req("CFG-CLI-001", "CFG-CLS-001")
def test_cluster_flags_set_the_cluster_config() -> None:
    """The cluster flags give the same options as a ``cluster`` block."""
    words = "--cluster nats://u:p@h:6 --cluster_name C --routes nats://a:1,nats://b:2 --no_advertise"
    verdict = parse_command_line(words.split())
    assert isinstance(verdict, Run)
    routes = ("nats://a:1", "nats://b:2")
    wanted = ClusterConfig("C", "h", 6, routes, user="u", password="p", no_advertise=True)
    assert verdict.options.cluster == wanted


@pytest.mark.peer
@pytest.mark.req("CFG-CLS-001", "CLU-MET-001")
@pytest.mark.parametrize(
    "arguments",
    [
        "--routes nats://127.0.0.1:1",
        "--cluster nats://127.0.0.1:x",
        "--cluster 127.0.0.1:-1",
        "--cluster :-1",
        "--cluster nats://",
        "--cluster nats://127.0.0.1",
        "--cluster nats://127.0.0.1:-1 --cluster_name C -js",
        "-js -n a --cluster nats://127.0.0.1:-1 --routes nats://127.0.0.1:1",
    ],
)
def test_invalid_cluster_flags_get_nats_servers_error(arguments: str) -> None:
    """A missing or invalid cluster setting is reported with nats-server's message."""
    binary = find_nats_server()
    assert binary is not None
    ended = subprocess.run([binary, *arguments.split()], capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 1
    assert parse_command_line(arguments.split()) == Refuse(ended.stderr.strip())


@pytest.mark.req("CFG-CLI-013", "CFG-TOP-010")
def test_misused_flags_of_2_15_3_get_nats_servers_error() -> None:
    """Errors in the flags that 2.15.3 added have the messages of that release."""
    reason = 'expected true, false, or optional: strconv.ParseBool: parsing "x": invalid syntax'
    assert parse_command_line(["--tlsverify=x"]) == ShowUsage(f'invalid boolean value "x" for -tlsverify: {reason}')
    lonely = Refuse("nats-server: --test_reload can only be used together with -t")
    assert parse_command_line(["--test_reload", "x", "-c", "y"]) == lonely


@pytest.mark.req("CFG-CLI-002")
@pytest.mark.parametrize(
    "words", ["-v", "--version", "-h -v", "-v x", "-c f -v", "version", "-js VERSION", "version -x", "-c f -t version"]
)
def test_version_takes_precedence_over_other_arguments(words: str) -> None:
    """A well-formed command line with ``-v`` or ``version`` shows the version, whatever else it contains."""
    assert parse_command_line(words.split()) == ShowVersion()


@pytest.mark.req("CFG-CLI-004")
@pytest.mark.parametrize("words", ["help", "-js Help", "help tls"])
def test_help_argument_shows_the_usage(words: str) -> None:
    """The argument ``help`` works like the flag."""
    assert parse_command_line(words.split()) == ShowUsage("")


@given(st.lists(st.text(max_size=8) | st.sampled_from(["-p", "-js", "-v", "--", "-a", "-p=-1", "x", "-D=0"])))
def test_arbitrary_arguments_do_not_crash_the_parser(arguments: list[str]) -> None:
    """Any list of arguments gives a result."""
    assert parse_command_line(arguments) is not None


def test_usage_lists_supported_and_unsupported_flags() -> None:
    """The usage shows supported and unsupported flags alike."""
    text = usage()
    assert all(flag in text for flag in ("--addr", "-sd", "--ports_file_dir", "-cluster_name", "-DV"))


@pytest.mark.peer
@pytest.mark.parametrize(("arguments", "complaint"), COMPLAINTS)
def test_nats_server_prints_the_same_flag_errors(arguments: list[str], complaint: str) -> None:
    """nats-server writes the same error to stderr and its usage to stdout, and exits with code 0."""
    binary = find_nats_server()
    assert binary is not None
    ran = subprocess.run([binary, *arguments], capture_output=True, text=True, check=False, timeout=60)
    assert (ran.returncode, ran.stderr.strip()) == (0, complaint)
    assert "Usage: nats-server" in ran.stdout


@pytest.mark.peer
@pytest.mark.parametrize(("arguments", "sentence"), REFUSALS)
def test_nats_server_rejects_the_same_arguments(arguments: list[str], sentence: str) -> None:
    """nats-server writes the same error to stderr and exits with code 1."""
    binary = find_nats_server()
    assert binary is not None
    ran = subprocess.run([binary, *arguments], capture_output=True, text=True, check=False, timeout=60)
    assert (ran.returncode, ran.stderr.strip()) == (1, sentence)
