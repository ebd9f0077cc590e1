"""Plays the steps of one scenario."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count
from typing import Final, NamedTuple, final

from refjs.conform.clients import judge
from refjs.conform.clients.driver import Driver, Event
from refjs.conform.clients.proxy import Proxy, Rule
from refjs.conform.clients.record import FailedError, Harm, ReportedError, SkippedError, Transcript
from refjs.conform.clients.scenarios import Effect, Scenario, Step
from refjs.conform.clients.servers import BUCKET, CONSUMER, SUBJECT, Server
from refjs.explain.rules.phrases import printable

_WITHOUT_DEADLINE: Final = ("kv_keys", "kv_history", "object_put", "object_get", "drain", "drain_consumer", "flush")
"""The operations for which some libraries have no timeout. They may take as long as a recovery."""
_HEALTHY_ATTEMPTS: Final = 3
"""A busy machine can cause a timeout without any fault."""
_CONSUMERS_MAX: Final = 5
_RETRY_SECONDS: Final = 0.4


class Limits(NamedTuple):
    """How many seconds the suite waits. Each limit is far beyond the timeouts that the driver sets."""

    recovery: float = 40
    operation: float = 20
    cleanup: float = 10


@final
class Session:
    """One scenario in progress."""

    def __init__(
        self, scenario: Scenario, server: Server, driver: Driver, transcript: Transcript, limits: Limits
    ) -> None:
        self._scenario = scenario
        self._server = server
        self._driver = driver
        self._transcript = transcript
        self._limits = limits
        self._errors: list[Exception] = []
        self._changed = asyncio.Event()
        self._proxy = Proxy(server, transcript, self._errors.append)
        self._app = judge.Application(self._proxy.delivered, is_exact=scenario.workload.exact)
        self._results = deque[Event]()
        self._values = (f"m{number}" for number in count(1))
        self._sent: list[str] = []
        self._conflict_kind = ""

    async def run_scenario_steps(self, on_started: Callable[[], None]) -> str:
        """Play the scenario, and return a remark. Raise an error of ``record`` unless the library takes all steps."""
        self._url, reader = await self._proxy.start_listening(), asyncio.create_task(self._read_driver_events())
        try:
            for step in self._scenario.workload.steps:
                if step.do == "fault":
                    on_started()
                await (self._run_operation_with_retries(step) if step.op else self._run_harness_step(step))
            if self._errors:
                raise self._errors[0]
        finally:
            reader.cancel()
            await asyncio.wait([reader])
            await self._proxy.close()
        effects = [effect for fault in self._scenario.faults for effect in fault.effects]
        if effects and all(each.on for each in effects) and not any(each.first_hit for each in self._proxy.rules):
            return "the frame that the fault waits for did not occur"
        return ""

    async def _read_driver_events(self) -> None:
        try:
            while True:
                event = await self._driver.read_event()
                self._app.record_and_check_event(event)
                if event.event in ("done", "failed", "unsupported"):
                    self._results.append(event)
                self._changed.set()
        except FailedError as error:
            self._errors.append(error)

    async def _wait_until(self, holds: Callable[[], object], seconds: float) -> bool:
        deadline = time.monotonic() + seconds
        while not self._errors:
            if (result := bool(holds())) or time.monotonic() >= deadline:
                return result
            self._changed.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(0.2):
                    await self._changed.wait()
        raise self._errors[0]

    # -- operations of the driver -----------------------------------------------------------------------------------

    async def _run_operation_with_retries(self, step: Step) -> None:
        """Repeat an operation until it succeeds, as an application would, and check its result."""
        is_write = step.op == "send" or step.expect in ("stored", "conflict")
        values = [next(self._values) for _ in range(4 if step.op == "publish_many" else is_write)]
        deadline, failures, app = time.monotonic() + self._limits.recovery, 0, self._app
        while True:
            result = await self._call_driver(step, values)
            if step.expect in ("any", "drained", "conflict") or (result.event == "done" and step.expect != "received"):
                return await self._check_result(step, values, result)
            if step.expect == "received" and app.has_all_messages():
                return None
            if result.kind == "not_found":
                raise FailedError(Harm.WRONG_RESULT, f"{step.op} said that something which exists was not found.")
            # Starting again after some messages have arrived would repeat them.
            is_final = app.is_fault_permanent or step.op == "stop" or (bool(app.received) and not step.expect)
            fatal_events = ("closed", "failed") if is_final else ("closed",)
            app.raise_if_error_reported(*fatal_events)
            failures += result.event == "failed"
            if not app.has_fault and failures >= _HEALTHY_ATTEMPTS:
                raise FailedError(
                    Harm.WRONG_RESULT, f"{step.op} failed on a healthy server: {printable(result.data).rstrip('.')}."
                )
            if time.monotonic() > deadline:
                if result.event == "done":
                    raise app.build_stall_error(self._limits.recovery)
                after = f"{self._limits.recovery:g} s after a temporary fault"
                raise FailedError(Harm.STALL, f"{step.op} still failed {after}: {printable(result.data).rstrip('.')}.")
            await asyncio.sleep(_RETRY_SECONDS if result.event == "failed" else 0.1)

    async def _call_driver(self, step: Step, values: list[str]) -> Event:
        if self._results:
            raise FailedError(Harm.DRIVER, "The driver answered an instruction twice.")
        names = {"stream": self._server.stream, "subject": SUBJECT, "consumer": CONSUMER}
        if self._server.stream.endswith(f"_{BUCKET}"):
            names = {"bucket": BUCKET, "key": "key"}
        data = {
            "data": judge.OBJECT if step.op == "object_put" else "".join(values[:1]),
            "values": values[1:] and values,
        }
        fields = {"url": self._url} if step.op == "connect" else names | {k: v for k, v in data.items() if v}
        self._proxy.reset_retry_counts()
        self._driver.send_instruction({"op": step.op, **fields, **step.fields})
        seconds = self._limits.recovery if step.op in _WITHOUT_DEADLINE else self._limits.operation
        if not await self._wait_until(lambda: self._results, seconds):
            raise FailedError(Harm.HANG, f"{step.op} had neither succeeded nor failed after {seconds:g} s.")
        if self._results[0].event == "unsupported":
            raise SkippedError(f"the driver does not support `{step.op}` or one of its fields")
        return self._results.popleft()

    async def _check_result(self, step: Step, values: list[str], result: Event) -> None:
        app = self._app
        self._sent += values
        match step.expect:
            case "stored":
                await judge.check_acked_values_stored(self._server, values, result)
            case "chunks":
                await judge.check_object_complete(self._server)
            case "value" | "object":
                judge.check_returned_values([result.data], app.expected or [judge.OBJECT])
            case "values":
                got = result.values or []
                judge.check_returned_values(sorted(set(got)) if step.op == "kv_keys" else got, app.expected)
            case "conflict":
                if result.event == "done":
                    raise FailedError(Harm.WRONG_RESULT, f"{step.op} succeeded although the server refused it.")
                if self._conflict_kind not in ("", result.kind):
                    raise FailedError(
                        Harm.WRONG_RESULT, f"{step.op} reported error 10071 as a conflict, but not this one."
                    )
                self._conflict_kind = result.kind
            case "drained" if not await self._wait_until(lambda: not app.list_missing_messages(), self._limits.cleanup):
                app.raise_if_error_reported("failed", "error", "notice")
                raise FailedError(
                    Harm.LOSS, f"The drain ended without an error, but dropped {app.list_missing_messages()[0]}."
                )
            case _:
                pass

    # -- the suite's own steps --------------------------------------------------------------------------------------

    async def _run_harness_step(self, step: Step) -> None:
        proxy, app = self._proxy, self._app
        if step.do == "forget":
            app.expected.clear()
            return
        actions: dict[str, Callable[[], Awaitable[object]]] = {
            "store": lambda: self._publish_expected_values(step),
            "fault": self._inject_scenario_faults,
            "receive": self._wait_for_all_messages,
            "wait": lambda: self._wait_until(lambda: False, step.count),
            "await_subscription": lambda: self._wait_until_or_fail(
                "subscribed", lambda: SUBJECT.encode() in proxy.list_subscribed_subjects()
            ),
            "await_reconnect": lambda: self._wait_until_or_fail("reconnected", lambda: proxy.links[1:]),
            "await_forwarded": lambda: self._wait_until_or_fail(
                "pulled", lambda: {*app.expected} <= {*proxy.delivered}
            ),
            "check_sent": self._check_offline_publishes,
            "check_closed": self._check_connections_closed,
            "check_leaks": self._check_sub_and_consumer_leaks,
        }
        await actions[step.do]()

    async def _publish_expected_values(self, step: Step) -> None:
        values = [next(self._values) for _ in range(step.count)]
        self._app.expected += values
        self._proxy.last_seq += step.count
        self._transcript.add_line("suite", f"(stores {values[0]} to {values[-1]})")
        await self._server.publish_test_values(values, step.size)

    async def _inject_scenario_faults(self) -> None:
        faults = self._scenario.faults
        effects = [effect for fault in faults for effect in fault.effects]
        if effects:
            await asyncio.sleep(0.5)  # The last acks and pull requests must not race with the fault.
            self._app.record_fault_start(is_permanent=any(each.permanent for each in faults))
        self._proxy.rules += [Rule(each) for each in effects if each.on]
        for effect in effects:
            if not effect.on:
                self._transcript.add_line("FAULT", effect.describe())
                await self._apply_fault_effect(effect)
                await asyncio.sleep(0.1)  # The server must notice a closed connection before it delivers more.

    def _apply_fault_effect(self, effect: Effect) -> Awaitable[None]:
        server = self._server
        if effect.do == "update_consumer":
            return server.update_consumer(effect.config)
        actions = {
            "restart": server.restart,
            "step_down": server.step_down,
            "delete_consumers": server.delete_consumers,
        }
        return (
            actions[effect.do]()
            if effect.do in actions
            else self._proxy.inject_connection_fault(effect, self._proxy.links)
        )

    async def _wait_for_all_messages(self) -> None:
        try:
            if not await self._wait_until(self._app.has_all_messages, self._limits.recovery):
                raise self._app.build_stall_error(self._limits.recovery)
        except ReportedError:
            await self._wait_until(lambda: False, self._limits.cleanup / 4)  # An error does not excuse busy retries.
            raise

    async def _wait_until_or_fail(self, action: str, holds: Callable[[], object]) -> None:
        def is_done() -> object:
            self._app.raise_if_error_reported("closed")
            return holds()

        if not await self._wait_until(is_done, self._limits.recovery):
            raise FailedError(Harm.STALL, f"The client had not {action} after {self._limits.recovery:g} s.")
        await asyncio.sleep(0.2)  # The other side must have read the frame too.

    async def _check_offline_publishes(self) -> None:
        """Check the publishes that the library accepted while it knew that it had no connection."""
        deadline = time.monotonic() + self._limits.cleanup
        while (count := (await self._server.call_api("STREAM.INFO.{}"))["state"]["messages"]) < len(self._sent):
            if time.monotonic() > deadline:
                self._app.raise_if_error_reported("failed", "closed")
                raise FailedError(Harm.LOSS, "A publish during the reconnect was dropped, and flush succeeded.")
            await asyncio.sleep(_RETRY_SECONDS)
        judge.check_returned_values(
            [await judge.read_stored_payload(self._server, seq=n + 1) for n in range(min(count, 9))], self._sent
        )

    async def _check_connections_closed(self) -> None:
        await self._wait_until(lambda: False, self._limits.cleanup / 2)
        if any(each.is_working for each in self._proxy.links):
            raise FailedError(Harm.LEAK, "The client connected again after it had been closed.")

    async def _check_sub_and_consumer_leaks(self) -> None:
        def list_leaked() -> list[bytes]:
            subjects = self._proxy.list_subscribed_subjects()
            inbox = next((each for each in subjects if each.endswith((b"*", b">"))), None)  # It is for all responses.
            return [each for each in subjects if each != inbox]

        if not await self._wait_until(lambda: not list_leaked(), self._limits.cleanup):
            raise FailedError(
                Harm.LEAK, f"The client still subscribes to {printable(list_leaked()[0])} after its work."
            )
        own = [each["config"] for each in await self._server.list_consumers() if each["name"] != CONSUMER]
        if len(own) > _CONSUMERS_MAX:
            raise FailedError(Harm.LEAK, f"The client left {len(own)} consumers behind.")
        if not all(each.get("inactive_threshold") for each in own):
            raise FailedError(Harm.LEAK, "The client left a consumer behind that never expires.")
