"""The test servers and snapshots of one process, and the dispatch of control requests to their handlers."""

import asyncio
import hmac
import inspect
import json
import os
import secrets
import time
import traceback
from collections import deque
from collections.abc import Callable, Collection, Coroutine
from contextlib import suppress
from dataclasses import replace
from functools import cache
from importlib import import_module
from itertools import count
from typing import Any, Final, final

from refjs.configuration.options import MonitorConfig, ServerOptions
from refjs.configuration.ports import RANDOM_PORT
from refjs.control.clock import TestClock, new_clock
from refjs.control.fields import ControlError, Json, parse_fields, unknown_name_error
from refjs.control.operations import OPERATIONS, ROOT, SERVER, TOKEN_VARIABLE
from refjs.control.sandbox import Sandbox
from refjs.control.snapshot_file import Snapshot
from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.storage.cipher import WrongKey
from refjs.core.storage.disk import DiskError
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.log_line import Level
from refjs.core.types.time_text import format_duration, format_time
from refjs.core.types.units import SECOND, Nanos
from refjs.server.listen import ListenError, StartError, advertised_addresses, bind, split_address
from refjs.server.log.logs import Log
from refjs.server.server import Server
from refjs.support.release_names import choose_tested_release

_SANDBOXES_MAX: Final = 256
_NEED_MEMORY_DISK: Final = ("power_failure", "disk_full", "slow_disk", "snapshot", "restore", "reset")
_ABOUT_THE_HUB: Final = ("create", "delete", "servers")
"""The operations that a test server still accepts after an internal error."""
_SEED_BITS: Final = 53
"""JavaScript represents integers of this size exactly."""


@cache
def resolve_operation_handler(reference: str) -> tuple[Callable[..., Any], bool]:
    """Return the handler that the table of operations names, and whether it takes the hub as its first argument."""
    module, _, name = reference.partition(":")
    handler = getattr(import_module(module), name)
    return handler, next(iter(inspect.signature(handler).parameters)) == "hub"


async def _await_despite_cancellation(work: Coroutine[Any, Any, None]) -> None:
    """Await ``work`` to its end, even if the caller is cancelled.

    If a server's startup or shutdown were cancelled, its listening sockets would stay open.
    """
    task = asyncio.create_task(work)
    try:
        await asyncio.shield(task)
    except asyncio.CancelledError:
        await asyncio.wait([task])
        raise


@final
class Hub:
    """Hands out test servers. ``root`` is the test server that listens on the ports in ``options``."""

    def __init__(self, options: ServerOptions, log: Log, token: str = "") -> None:
        self.options = options
        self.log = log
        self.host = split_address(options.client_advertise or advertised_addresses(options.host, 0)[0], 0)[0]
        """The host in the URLs that clients are given."""
        self.has_token = bool(token)
        self._token = token.encode(errors="replace")
        self.snapshots: dict[str, Snapshot] = {}
        self.root = Sandbox(self, ROOT, [options.name or "n1"], new_clock(), secrets.randbits(_SEED_BITS))
        self.root.imitate(choose_tested_release(options.release))
        self.sandboxes = {ROOT: self.root}
        [member] = self.root.members
        self.server = member.server = Server(options, log, member)
        self._silent_log = Log(os.devnull)
        """The log of the other test servers, whose startup lines would drown everything else."""
        self.ports = deque[int]()
        """The ports for new test servers, or none for any free port. The least recently used port comes first."""
        self.idle_timeout: Nanos = 0
        """The default of ``create``. A hub in the tests' own process ends with them, so it needs no timeout."""
        self.uncaught_error: BaseException | None = None
        """The first bug that reached the event loop. It belongs to no known test server, so it stops none."""
        self._numbers = count(1)
        self._tasks: set[asyncio.Task[None]] = set()
        self._deletions: set[asyncio.Task[None]] = set()
        """These tasks are never cancelled, because their ports would stay open."""

    def start_root_sandbox(self) -> None:
        """Start the core of the root test server, after ``server`` has opened its ports."""
        asyncio.get_running_loop().set_exception_handler(self._log_uncaught_exception)
        self.server.failure.add_done_callback(lambda failure: self._log_exception(ROOT, failure.exception()))
        try:
            self.root.replace_clock_and_brokers(new_clock())
        except ClaimsError as error:
            raise StartError(str(error)) from error
        except (DiskError, WrongKey) as error:
            raise StartError(f"Can't start JetStream: {error}") from error

    async def close(self) -> None:
        """Stop all test servers."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._deletions)
        for sandbox in list(self.sandboxes.values()):
            await sandbox.close()
        self._silent_log.close()

    def run_in_background(self, work: Coroutine[Any, Any, None]) -> None:
        """Run ``work`` in the background."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    # -- test servers ---------------------------------------------------------------------------------------------

    async def open_sandbox(  # noqa: PLR0913 - the fields of the operation create
        self,
        size: int,
        clock: TestClock,
        *,
        seed: int | None,
        sync_always: bool,
        base: ServerOptions,
        without: Collection[Guarantee] = (),
        first_port: int = 0,
    ) -> Sandbox:
        """Open the ports of a new test server. The caller must then call ``Sandbox.replace_clock_and_brokers``."""
        if len(self.sandboxes) > _SANDBOXES_MAX:
            raise ControlError(f"there are already {_SANDBOXES_MAX} test servers; delete each one after its test", 429)
        names = [f"n{index + 1}" for index in range(size)]
        seed = secrets.randbits(_SEED_BITS) if seed is None else seed
        sandbox = Sandbox(self, f"s{next(self._numbers)}", names, clock, seed)
        sandbox.shared_log = self.log
        sandbox.imitate(choose_tested_release(base.release, without), without)
        options = replace(
            base,
            client_advertise="",
            websocket=None,
            leafnodes=None,
            trace=False,
            js=replace(base.js, sync_always=True, defers_fsync=False) if sync_always else base.js,
        )
        try:
            for member in sandbox.members:
                port = first_port if first_port and member is sandbox.members[0] else self._find_free_port(base.host)
                monitor = MonitorConfig(host=base.monitor.host, port=self._find_free_port(base.host, but=port))
                own = replace(options, name=member.name, port=port, monitor=monitor)
                member.server = Server(own, self._silent_log, member)
                await _await_despite_cancellation(member.server.start())
                member.server.failure.add_done_callback(
                    lambda failure: self._log_exception(sandbox.id, failure.exception())
                )
        except asyncio.CancelledError:
            await self.stop_sandbox(sandbox)
            raise
        except (StartError, OSError) as error:
            await self.stop_sandbox(sandbox)
            raise ControlError(f"a test server cannot start, so delete unused ones: {error}", 503) from error
        self.sandboxes[sandbox.id] = sandbox
        return sandbox

    def _find_free_port(self, host: str, but: int = 0) -> int:
        """Return the next port in turn, so that the clients of a deleted server do not reconnect to a new one."""
        for _ in range(len(self.ports)):
            self.ports.rotate(-1)
            if self.ports[-1] != but:
                with suppress(ListenError), bind(host, self.ports[-1]):
                    return self.ports[-1]
        if self.ports:
            raise StartError("all ports of --testing_ports are in use, and each server needs two")
        return RANDOM_PORT

    def delete_sandbox_when_idle(self, sandbox: Sandbox, timeout: Nanos) -> None:
        """Delete a test server after it has had neither a client nor a request for ``timeout``, unless that is 0."""
        if not timeout or sandbox.is_closed:
            return
        if sandbox.lock.locked() or any(member.conversations for member in sandbox.members):
            sandbox.used_at = time.monotonic()
        left = sandbox.used_at + timeout / SECOND - time.monotonic()
        if left > 0:
            sandbox.expiry = asyncio.get_running_loop().call_later(
                left + 0.1, self.delete_sandbox_when_idle, sandbox, timeout
            )
        else:
            self.log.write_info(f"Deleted test server {sandbox.id}, which was unused for {format_duration(timeout)}")
            self.delete_sandbox(sandbox)

    def delete_sandbox(self, sandbox: Sandbox) -> None:
        """Forget a test server at once, and close its ports in the background."""
        self.sandboxes.pop(sandbox.id, None)
        task = asyncio.get_running_loop().create_task(sandbox.close())
        self._deletions.add(task)
        task.add_done_callback(self._deletions.discard)

    async def stop_sandbox(self, sandbox: Sandbox) -> None:
        """Stop a test server and close its ports."""
        self.sandboxes.pop(sandbox.id, None)
        await _await_despite_cancellation(sandbox.close())

    def _log_uncaught_exception(self, _loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if error is None or isinstance(error, OSError) or "protocol" in context:
            self.log.write(Level.ERROR, f"{context.get('message')}: {error!r}")
        else:
            self.uncaught_error = self.uncaught_error or error
            self._log_exception("event loop", error)

    def _log_exception(self, identity: str, error: BaseException | None) -> None:
        for line in "".join(traceback.format_exception(error)).splitlines():
            self.log.write(Level.ERROR, f"{identity}: {line}")

    # -- requests -------------------------------------------------------------------------------------------------

    def check_auth_token(self, header: bytes) -> None:
        """Raise ``ControlError`` if a token is required and the ``Authorization`` header does not have it."""
        if self.has_token and not hmac.compare_digest(header, b"Bearer " + self._token):
            how = f'send the header "Authorization: Bearer TOKEN", or set {TOKEN_VARIABLE} for refjs ctl'
            raise ControlError(f"the token is missing or wrong; {how}", 401)

    async def handle_control_request(self, receiver: str, name: str, body: bytes) -> Json:
        """Perform an authorized request that the test server ``receiver`` got, and return the reply or the error."""
        try:
            request = json.loads(body.strip() or b"{}")
        except ValueError, RecursionError:
            request = None
        if not isinstance(request, dict):
            return ControlError('the request must be a JSON object, such as {"duration": "30s"}').reply()
        try:
            return await self._run_operation(receiver, name, request)
        except ControlError as error:
            return error.reply()
        except Exception as error:  # noqa: BLE001 - a bug in one request must not stop the other test servers
            self._log_exception(receiver, error)
            return ControlError(f"internal error {error!r}; the server's log has the details", 500).reply()

    async def _run_operation(self, receiver: str, name: str, request: Json) -> Json:
        """Perform an operation and return its reply. Raise ``ControlError`` if the request is invalid."""
        operation = OPERATIONS.get(name)
        if operation is None:
            raise unknown_name_error("operation", name, OPERATIONS)
        arguments = parse_fields(name, (*operation.fields, SERVER), request)
        identity = arguments.pop(SERVER.name) or receiver
        if identity not in self.sandboxes:
            raise unknown_name_error("test server", identity, self.sandboxes)
        sandbox = self.sandboxes[identity]
        if name not in _ABOUT_THE_HUB:
            sandbox.raise_if_stopped()
        if name in _NEED_MEMORY_DISK and sandbox.members[0].uses_store:
            raise ControlError(f"{name} needs a disk in memory; start the server without a store directory", 409)
        sandbox.refresh_current_time()
        handler, takes_hub = resolve_operation_handler(operation.handler)
        try:
            reply = handler(self, sandbox, **arguments) if takes_hub else handler(sandbox, **arguments)
            reply = await reply if inspect.isawaitable(reply) else reply
        finally:
            sandbox.used_at = time.monotonic()
            sandbox.run_pending_work()
        return {"server": sandbox.id, "now": format_time(sandbox.now), **reply}
