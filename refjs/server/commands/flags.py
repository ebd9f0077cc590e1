"""nats-server's command-line flags, with their aliases and error messages (CFG-CLI-001 ... CFG-CLI-004).

A table in this module lists every flag, its help text, and whether refjs supports the flag. Command-line flags have the
same syntax as in nats-server. A flag starts with one or two dashes and is written as ``-flag value`` or
``-flag=value``. The value of a boolean flag can only be given in the form ``-flag=value``. Flag parsing stops at the
first argument that does not start with a dash.
"""

import re
from enum import Enum, unique
from typing import Final, NamedTuple, final

from refjs.configuration.ports import DEFAULT_PORT
from refjs.core.types.digits import parse_u64


@unique
class Kind(Enum):
    """The type of a flag's value."""

    SWITCH = "switch"
    NUMBER = "number"
    TEXT = "text"


class Flag(NamedTuple):
    """A command-line flag, with its aliases, value type, argument placeholder and help text.

    The last of a flag's aliases is the flag's canonical name. An empty help text marks a flag that nats-server has but
    refjs does not support.
    """

    names: tuple[str, ...]
    kind: Kind
    argument: str = ""
    purpose: str = ""


_SERVER: Final = (
    Flag(
        ("a", "net", "addr"),
        Kind.TEXT,
        "host",
        "listen on this address (default 127.0.0.1; with a login or a cluster, 0.0.0.0)",
    ),
    Flag(("p", "port"), Kind.NUMBER, "port", f"listen on this port (default {DEFAULT_PORT}; -1 picks a free port)"),
    Flag(("n", "name", "server_name"), Kind.TEXT, "name", "set the server name (default: the server ID)"),
    Flag(("m", "http_port"), Kind.NUMBER, "port", "serve HTTP monitoring on this port"),
    Flag(("ms", "https_port"), Kind.NUMBER, "port", "serve HTTPS monitoring on this port"),
    Flag(("P", "pid"), Kind.TEXT, "file", "write the process ID to this file"),
    Flag(("ports_file_dir",), Kind.TEXT, "dir", "write the listening addresses to <dir>/<program>_<pid>.ports"),
    Flag(("c", "config"), Kind.TEXT, "file", "read this configuration file; all flags except -sd override it"),
    Flag(("t",), Kind.SWITCH, "", "test the configuration file and exit"),
    Flag(
        ("test_reload",),
        Kind.TEXT,
        "file",
        "with -t: check if this file can be reloaded (exit code 3: it needs a restart)",
    ),
    Flag(("strict",), Kind.SWITCH, "", "refuse every unsupported setting, even a harmless one (refjs only)"),
    Flag(("ignore_unsupported",), Kind.SWITCH, "", "ignore every unsupported setting, even if unsafe (refjs only)"),
    Flag(("release",), Kind.TEXT, "release", "behave like this nats-server release, such as 2.12.8 (refjs only)"),
    Flag(("testing",), Kind.SWITCH, "", "run an in-memory test server for refjs ctl (refjs only)"),
    Flag(("testing_ports",), Kind.TEXT, "from-to", "with --testing, use these ports for new servers (refjs only)"),
    Flag(("testing_child",), Kind.SWITCH, "", "with --testing, exit when standard input closes (refjs only)"),
    Flag(
        ("sl", "signal"),
        Kind.TEXT,
        "signal",
        "signal a running server: ldm, stop, quit, term, reopen or reload",
    ),
    Flag(("client_advertise",), Kind.TEXT, "host:port", "advertise this address to clients"),
)
_JETSTREAM: Final = (
    Flag(("js", "jetstream"), Kind.SWITCH, "", "enable JetStream"),
    Flag(("sd", "store_dir"), Kind.TEXT, "dir", "store JetStream data in this directory"),
)
_SECURITY: Final = (
    Flag(("user",), Kind.TEXT, "user", "require this user name"),
    Flag(("pass",), Kind.TEXT, "password", "require this password (plain text or a bcrypt hash)"),
    Flag(("auth",), Kind.TEXT, "token", "require this token"),
    Flag(("tls",), Kind.SWITCH, "", "enable TLS without client certificates"),
    Flag(("tlsverify",), Kind.SWITCH, "", "enable TLS and verify client certificates (=optional: also allow none)"),
    Flag(("tlscert",), Kind.TEXT, "file", "server certificate"),
    Flag(("tlskey",), Kind.TEXT, "file", "private key of the server certificate"),
    Flag(("tlscacert",), Kind.TEXT, "file", "CA certificates for verifying clients"),
)
_CLUSTER: Final = (
    Flag(("cluster", "cluster_listen"), Kind.TEXT, "url", "listen for routes from other servers (nats://host:port)"),
    Flag(("routes",), Kind.TEXT, "urls", "connect to these routes (comma-separated)"),
    Flag(("cluster_name",), Kind.TEXT, "name", "set the cluster name"),
    Flag(("cluster_advertise",), Kind.TEXT, "host:port", "advertise this address to other servers"),
    Flag(("no_advertise",), Kind.SWITCH, "", "do not advertise the cluster's addresses to clients"),
    Flag(("connect_retries",), Kind.NUMBER, "number", "number of connection retries for discovered routes"),
)
_LOGGING: Final = (
    Flag(("l", "log"), Kind.TEXT, "file", "log to this file instead of stderr"),
    Flag(("T", "logtime"), Kind.SWITCH, "", "add a timestamp to each line (default true)"),
    Flag(("logtime_utc",), Kind.SWITCH, "", "write timestamps in UTC instead of local time"),
    Flag(("log_json",), Kind.SWITCH, "", "write each line as a JSON object (refjs only)"),
    Flag(("D", "debug"), Kind.SWITCH, "", "enable debug logging"),
    Flag(("V", "trace"), Kind.SWITCH, "", "trace the protocol"),
    Flag(("VV",), Kind.SWITCH, "", "trace the protocol, including the system account"),
    Flag(("DV",), Kind.SWITCH, "", "same as -D -V"),
    Flag(("DVV",), Kind.SWITCH, "", "same as -D -VV"),
    Flag(("log_size_limit",), Kind.NUMBER, "bytes", "rotate the log file at this size"),
    Flag(("max_traced_msg_len",), Kind.NUMBER, "bytes", "truncate traced messages to this length"),
)
_COMMON: Final = (
    Flag(("h", "help"), Kind.SWITCH, "", "show this help"),
    Flag(("help_tls",), Kind.SWITCH, "", "show help for TLS configuration"),
    Flag(("v", "version"), Kind.SWITCH, "", "show the nats-server version that refjs matches"),
)
_NOT_YET: Final = (
    *(Flag((name,), Kind.SWITCH) for name in ("s", "syslog")),
    *(Flag((name,), Kind.NUMBER) for name in ("profile",)),
    *(Flag((name,), Kind.TEXT) for name in ("r", "remote_syslog")),
)
_SECTIONS: Final = (
    ("Server", _SERVER),
    ("Security", _SECURITY),
    ("JetStream", _JETSTREAM),
    ("Cluster", _CLUSTER),
    ("Logging", _LOGGING),
    ("Common", _COMMON),
)
_BY_NAME: Final = {name: flag for _, flags in (*_SECTIONS, ("", _NOT_YET)) for flag in flags for name in flag.names}

_EXAMPLES: Final = (
    "-p 4222 -js -sd /tmp/store",
    "-c nats.conf -p -1",
    "-t -c nats.conf",
    "--signal ldm=/run/nats.pid     (or with a process ID: --signal ldm=4711)",
)

_TRUE: Final = frozenset(("1", "t", "T", "true", "TRUE", "True"))
_FALSE: Final = frozenset(("0", "f", "F", "false", "FALSE", "False"))
_OFF: Final = _FALSE | {""}
_TLS_VERIFY: Final = "tlsverify"
_OPTIONAL: Final = "optional"
_INTEGER: Final = re.compile(r"[+-]?[0-9]+")
_INT64_LIMIT: Final = 1 << 63


@final
class Values:
    """The parsed values of the command-line flags, keyed by canonical flag name."""

    def __init__(self) -> None:
        self.texts: dict[str, str] = {}
        self.numbers: dict[str, int] = {}
        self.switches: dict[str, bool] = {}
        self.not_served: list[str] = []
        """The flags on the command line that refjs does not support, spelled as the user typed them."""
        self.last_name = ""
        """The canonical name of the last flag on the command line."""
        self.default_host = ""
        """If it is set, the address of the listeners that have none or ask for all interfaces."""
        self.tls_optional = False
        """Whether client certificates are optional. A certificate that a client does present is still verified."""

    def set_flag_value(self, flag: Flag, spelling: str, value: str) -> str:
        """Store the value of a flag. Return an error message, or an empty string if the value is valid."""
        name = self.last_name = flag.names[-1]
        match flag.kind:
            case Kind.TEXT:
                self.texts[name] = value
            case Kind.NUMBER:
                return self._parse_and_store_int_flag(name, spelling, value)
            case Kind.SWITCH:
                if name == _TLS_VERIFY:
                    self.tls_optional = value.lower() == _OPTIONAL
                    value = "true" if self.tls_optional else value
                if value not in _TRUE | _FALSE and name == _TLS_VERIFY:
                    reason = f'expected true, false, or optional: strconv.ParseBool: parsing "{value}": invalid syntax'
                    return f'invalid boolean value "{value}" for -{spelling}: {reason}'
                if value not in _TRUE | _FALSE:
                    return f'invalid boolean value "{value}" for -{spelling}: parse error'
                self.switches[name] = value in _TRUE
        return ""

    def _parse_and_store_int_flag(self, name: str, spelling: str, value: str) -> str:
        if _INTEGER.fullmatch(value) is None:
            return f'invalid value "{value}" for flag -{spelling}: parse error'
        size = parse_u64(value.lstrip("+-").encode())
        number = _INT64_LIMIT if size is None else -size if value.startswith("-") else size
        if not -_INT64_LIMIT <= number < _INT64_LIMIT:
            return f'invalid value "{value}" for flag -{spelling}: value out of range'
        self.numbers[name] = number
        return ""

    def is_any_enabled(self, *names: str) -> bool:
        """Return whether any of the named boolean flags is true."""
        return any(self.switches.get(name, False) for name in names)


@final
class BadFlag(NamedTuple):
    """The error message for an invalid command line."""

    error_text: str


def read_flags(arguments: list[str]) -> tuple[Values, list[str]] | BadFlag:
    """Return the parsed flags and the remaining arguments, or ``BadFlag`` if the command line is invalid."""
    values = Values()
    rest = list(arguments)
    while rest and rest[0].startswith("-") and rest[0] != "-":
        word = rest.pop(0)
        if word == "--":
            break
        spelling, has_value, value = word.removeprefix("-").removeprefix("-").partition("=")
        if not spelling or spelling.startswith("-"):
            return BadFlag(f"bad flag syntax: {word.partition('=')[0] if spelling else word}")
        flag = _BY_NAME.get(spelling)
        if flag is None:
            return BadFlag(f"flag provided but not defined: -{spelling}")
        if not has_value:
            if flag.kind is not Kind.SWITCH and not rest:
                return BadFlag(f"flag needs an argument: -{spelling}")
            value = "true" if flag.kind is Kind.SWITCH else rest.pop(0)
        error_text = values.set_flag_value(flag, spelling, value)
        if error_text:
            return BadFlag(error_text)
        if not flag.purpose and value not in _OFF:
            values.not_served.append(spelling)
    return values, rest


def usage() -> str:
    """Return the help text, which is generated from the flag table."""
    lines = ["", "Usage: nats-server [options]   (as refjs: refjs serve [options])"]
    for title, flags in _SECTIONS:
        lines += ["", f"{title} options:", *(_format_usage_line(flag) for flag in flags)]
    lines += ["", "Flags of nats-server that refjs accepts and ignores:"]
    names = [f"-{name}" for flag in _NOT_YET for name in flag.names]
    lines += ["    " + ", ".join(names[start : start + 10]) for start in range(0, len(names), 10)]
    lines += ["", "Examples:", *(f"    refjs serve {example}" for example in _EXAMPLES)]
    return "\n".join(lines) + "\n"


def _format_usage_line(flag: Flag) -> str:
    spellings = ", ".join(f"-{name}" if len(name) <= 3 and name != "net" else f"--{name}" for name in flag.names)  # noqa: PLR2004 (-DVV)
    argument = f" <{flag.argument}>" if flag.argument else ""
    return f"    {spellings + argument:<34} {flag.purpose}"
