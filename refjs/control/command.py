"""The command ``refjs ctl``, which has one subcommand for each control operation."""

from __future__ import annotations

import argparse
import base64
import json
import os
import re
import sys
from typing import Any, Final

from refjs.control.client import read_snapshot_file, write_snapshot_file
from refjs.control.fields import BYTES, CONFIG, FLAG, RELEASE, TEXTS, ControlError, Field, Json
from refjs.control.operations import OPERATIONS, SERVER, TOKEN_VARIABLE
from refjs.control.remote import Remote
from refjs.support import vocabulary
from refjs.support.help_text import add_command, group_commands
from refjs.support.wording import escape_non_printable

OK: Final = 0
REFUSED: Final = 1
UNREACHABLE: Final = 3
_DEFAULT_URL: Final = "nats://127.0.0.1:4222"
_UNAVAILABLE: Final = 503
_EXIT_CODES: Final = {
    OK: "the server carried out the request",
    REFUSED: "the request was refused",
    2: "the command line is invalid",
    UNREACHABLE: "no test server answered",
}
_TASKS: Final = {
    "control the clock": ("advance", "next", "freeze", "unfreeze", "hold", "release", "timers"),
    "inject faults into messages": ("fault", "faults", "heal"),
    "inject faults into servers": (
        "kill",
        "power_failure",
        "pause",
        "partition",
        "disk_full",
        "slow_disk",
        "hand_over",
    ),
    "find out what happened": ("problems", "explain", "warnings", "overview"),
    "save and restore data": ("reset", "snapshot", "restore", "forget", "save", "load"),
    "manage test servers": ("status", "create", "delete", "servers", "schemas"),
}


def add_parser(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add the ``ctl`` command and its subcommands."""
    does = "control a server that was started with refjs serve --testing"
    about = f"If the server needs a token, set {TOKEN_VARIABLE}."
    examples = ["ctl advance 1h", "ctl -s nats://127.0.0.1:4333 --server s1 kill"]
    parser = add_command(subparsers, "ctl", does, about=about, examples=examples, exit_codes=_EXIT_CODES)
    _add_common_options(parser)
    commands = parser.add_subparsers(dest="ctl_command", required=True, metavar="OPERATION")
    for operation in OPERATIONS.values():
        command = add_command(commands, operation.name, operation.summary, exit_codes=_EXIT_CODES)
        # Let argparse accept a negative duration, such as -1h, as a value.
        command._negative_number_matcher = re.compile(r"-[0-9.]")  # noqa: SLF001 - argparse has no public setting
        for field in operation.fields:
            _add_field_argument(command, field)
        if "data" in operation.reply:
            command.add_argument("file", help="the file to write")
        _add_common_options(command)
    group_commands(parser, commands, _TASKS)


class _UrlOrId(argparse.Action):
    """Stores the value of ``--server`` as a URL, or as the ID of a test server if it has no dot, colon or host name."""

    def __call__(
        self, _parser: argparse.ArgumentParser, namespace: argparse.Namespace, values: object, flag: str | None = None
    ) -> None:
        is_url = flag == "-s" or re.search(r"[.:]|^localhost$", str(values))
        setattr(namespace, "url" if is_url else SERVER.name, values)


def _add_common_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that may precede or follow the operation."""
    unset = argparse.SUPPRESS
    where = (
        f"the server's nats:// or http:// URL (default: $NATS_URL or {_DEFAULT_URL}); --server also takes the ID of a"
        " test server that create has started there, such as s1, and can be given once for each"
    )
    vocabulary.add_server_option(parser, where, action=_UrlOrId, default=unset)
    vocabulary.add_json_option(parser, "print the reply as JSON", default=unset)


def _add_field_argument(parser: argparse.ArgumentParser, field: Field) -> None:
    text = field.help + (f" ({', '.join(field.kind.schema['enum'])})" if "enum" in field.kind.schema else "")
    if field.default not in (None, False):
        text += f" (default: {' '.join(field.default) if isinstance(field.default, list) else field.default})"
    settings: dict[str, Any] = {"help": text.replace("%", "%%")}
    if field.kind is BYTES:
        settings = {"help": "the file to read", "metavar": "file"}
    if field.kind is CONFIG:
        settings = {"help": "a configuration file with accounts, users and limits", "metavar": "FILE"}
    if field.kind is RELEASE:
        vocabulary.add_release_option(parser, text)
    elif field.positional:
        many = "*" if field.kind is TEXTS else "?"
        parser.add_argument(field.name, nargs=None if field.required else many, **settings)
    elif field.kind is FLAG:
        parser.add_argument(f"--{field.name.replace('_', '-')}", action="store_true", **settings)
    else:
        parser.add_argument(f"--{field.name.replace('_', '-')}", required=field.required, **settings)


def _parse_argument(field: Field, word: Any) -> object:  # noqa: ANN401 - argparse returns a string, a list or a flag
    """Convert an argument to its JSON value. An invalid number is left for the server to explain."""
    if field.kind is BYTES:
        return base64.b64encode(read_snapshot_file(word)).decode()
    if field.kind is CONFIG:
        return read_snapshot_file(word).decode("utf-8-sig", "replace")
    convert = {"integer": int, "number": float}.get(str(field.kind.schema["type"]))
    try:
        return word if convert is None else convert(word)
    except ValueError:
        return word


def _run_operation(arguments: argparse.Namespace) -> Json:
    given, operation = vars(arguments), OPERATIONS[arguments.ctl_command]
    fields = [each for each in (*operation.fields, SERVER) if given.get(each.name) not in (None, [])]
    request = {each.name: _parse_argument(each, given[each.name]) for each in fields}
    remote = Remote(given.get("url") or os.environ.get("NATS_URL") or _DEFAULT_URL, os.environ.get(TOKEN_VARIABLE, ""))
    if any(each.kind is BYTES for each in fields):  # A file can exceed the maximum payload of a NATS message.
        status = remote.send_control_request("status", {})
        remote = remote if "error" in status else remote.http_endpoint_from_status(status)
    reply = remote.send_control_request(operation.name, request)
    return write_snapshot_file(arguments.file, reply) if "data" in reply and "data" in operation.reply else reply


def run(arguments: argparse.Namespace) -> int:
    """Send one request and print the reply. Return 1 if the request was refused, and 3 if no server answered."""
    try:
        reply = _run_operation(arguments)
    except ControlError as error:
        reply = error.reply()
    failure = reply.get("error")
    if getattr(arguments, "json", False):
        sys.stdout.write(json.dumps(reply, indent=2) + "\n")
    elif failure is not None:
        sys.stderr.write(f"refjs ctl: {escape_non_printable(str(failure.get('description')))}\n")
    else:
        sys.stdout.write("".join(f"{escape_non_printable(line)}\n" for line in reply["text"]))
    return OK if failure is None else UNREACHABLE if failure.get("code") == _UNAVAILABLE else REFUSED
