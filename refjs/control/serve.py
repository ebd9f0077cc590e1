"""Runs ``refjs serve --testing``: checks the options, and serves a ``Hub`` until a signal stops the process."""

import gc
import os
import re
import sys
import threading
import time
from contextlib import suppress
from typing import Final

from refjs.configuration.options import ServerOptions
from refjs.configuration.ports import LOOPBACK, RANDOM_PORT
from refjs.configuration.values import ConfigError
from refjs.control.hub import Hub
from refjs.control.operations import API_PATH, PAGE_PATH, SUBJECT_PREFIX, TOKEN_VARIABLE
from refjs.core.types.log_line import Level
from refjs.core.types.units import MINUTE, SECOND
from refjs.server.commands import running
from refjs.server.commands.chosen_options import options_from_file_and_flags
from refjs.server.commands.flags import Values
from refjs.server.hosts import HOST_VARIABLE, is_loopback
from refjs.server.log.logs import Log

_IDLE_TIMEOUT: Final = 60 * MINUTE
_COLLECTIONS: Final = (2_000, 5, 5)
"""The garbage collector's thresholds. Unlike a message, a discarded core leaves reference cycles with all its data."""


def serve(options: ServerOptions, flags: Values) -> int:
    """Run a test server, and return the exit code."""
    token = os.environ.get(TOKEN_VARIABLE, "")
    # The defaults are set as flags, so that they also apply after a reload.
    flags.switches["jetstream"] = True
    named_host = options.host or os.environ.get(HOST_VARIABLE)
    flags.default_host = named_host if token and named_host else LOOPBACK
    if not options.monitor.port and not options.monitor.tls_port:
        flags.numbers["http_port"] = RANDOM_PORT
    try:
        options = options_from_file_and_flags(flags)
        refusal = _check_options(options, token)
    except ConfigError as error:  # JetStream can make a setting unsupported.
        refusal = str(error)
    ports = _parse_port_range(flags.texts.get("testing_ports", ""))
    if "testing_ports" in flags.texts and not ports:
        refusal = "--testing_ports needs a range of at least two ports, such as 4300-4399"
    if refusal:
        sys.stderr.write(f"refjs serve: {refusal}\n")
        return running.CANNOT_START

    async def main(log: Log) -> int:
        gc.set_threshold(*_COLLECTIONS)
        hub = Hub(options, log, token)
        hub.ports += ports
        hub.idle_timeout = _IDLE_TIMEOUT
        if flags.is_any_enabled("testing_child"):
            threading.Thread(target=_exit_when_stdin_closes, args=(hub,), daemon=True).start()
        try:
            return await running.run_server(
                hub.server, flags, lambda: _start_root_sandbox_and_log_urls(hub), outlives_failure=True
            )
        finally:
            await hub.close()

    return running.set_up_process_and_run(options, main)


def _parse_port_range(text: str) -> range:
    """Return the ports in a text such as ``4300-4399``, or no ports if the text is not valid."""
    found = re.fullmatch("([0-9]{1,5})-([0-9]{1,5})", text)
    return (
        range(int(found[1]), int(found[2]) + 1) if found and 0 < int(found[1]) < int(found[2]) < 1 << 16 else range(0)
    )


def _exit_when_stdin_closes(hub: Hub) -> None:
    """Stop the server when its standard input ends, which happens even if the parent process is killed."""
    with suppress(OSError):
        while os.read(0, 4096):
            pass
    if os.environ.get("REFJS_KEEP") == "1":
        _wait_for_kept_servers(hub)
    os._exit(running.CLEAN)  # All data is in memory, and nobody reads the log any more.


def _wait_for_kept_servers(hub: Hub) -> None:
    """Wait until the servers of failed tests have expired. The wait is limited, because a server may never expire."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), 2)  # The log's pipe has ended with the parent.
    deadline = time.monotonic() + _IDLE_TIMEOUT / SECOND
    while len(hub.sandboxes) > 1 and time.monotonic() < deadline:
        time.sleep(0.2)
    time.sleep(0.5)  # The reply to the last ``delete`` must still leave.


def _check_options(options: ServerOptions, token: str) -> str:
    """Return why a test server cannot run with these options, or an empty string."""
    if options.cluster is not None and (options.cluster.port or options.cluster.routes):
        return "--testing does not support routes; start it without them and run refjs ctl create --size 3"
    if options.monitor.tls_port:
        return "--testing does not support HTTPS monitoring; use -m instead"
    if not re.fullmatch("[!-~]*", token):
        return f"{TOKEN_VARIABLE} must consist of printable ASCII characters without spaces"
    for host, _ in options.addresses():
        if not token and not is_loopback(host):
            return f"--testing lets any client delete all data, so set {TOKEN_VARIABLE} to listen on {host}"
    return ""


def _start_root_sandbox_and_log_urls(hub: Hub) -> None:
    hub.start_root_sandbox()
    ignored = ", and the store directory is ignored" if hub.options.store_dir else ""
    hub.log.write(Level.WARN, f"Testing mode: all data is kept in memory{ignored}")
    hub.log.write_info(f"Web page on {hub.root.members[0].http_url}{PAGE_PATH}")
    hub.log.write_info(f"Control API on {SUBJECT_PREFIX}> and {hub.root.members[0].http_url}{API_PATH}")
