"""Plays the steps of one scenario."""

import asyncio
import time
from collections import Counter, deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count
from typing import Final, NamedTuple, final

from refjs.conform.client import judge
from refjs.conform.client.driver import Driver, Event
from refjs.conform.client.record import FailedError, Harm, Recovery, ReportedError, SkippedError, Transcript
from refjs.conform.client.scenarios import FaultStep, Scenario, Step
from refjs.conform.client.servers import BUCKET, CONSUMER, SUBJECT, Server
from refjs.conform.client.watcher import WatchingProxy
from refjs.control.actions import Action
from refjs.explain_rules.phrases import printable

_WITHOUT_DEADLINE: Final = ("kv_keys", "kv_history", "object_put", "object_get", "drain", "drain_consumer", "flush")
"""The operations for which some libraries have no timeout. They may take as long as a recovery."""
_CLOSING_ACTIONS: Final = (Action.DISCONNECT, Action.SILENCE, Action.LAME_DUCK, "kill")
_HEARTBEATS_ALLOWED: Final = 3
"""Libraries act after two missed heartbeats, and some look only once per interval."""
_HEALTHY_ATTEMPTS: Final = 3
"""A busy machine can cause a timeout without any fault."""
_CONSUMERS_MAX: Final = 5
_PULL_OVERHANG_SECONDS: Final = 1.5
_CONFLICT_IN_FLIGHT: Final = 10164
_RETRY_SECONDS: Final = 0.4
NO_FRAME: Final = "the workload causes no frame or connection that the fault could strike"


class Limits(NamedTuple):
    """How many seconds the suite waits. Each limit is far beyond the timeouts that the driver sets."""

    recovery: float = 120
    operation: float = 20
    cleanup: float = 10
    margin: float = 15
    """A recovery is slow if it takes this much longer than the healthy run and the fault explain."""


class Control(NamedTuple):
    """What the healthy run of a workload showed."""

    seconds: float
    frames: Counter[str]
    frames_after_fault: Counter[str]

    def offers_frames(self, scenario: Scenario) -> bool:
        """Return whether the workload causes the frames that one of the scenario's faults waits for."""
        return any(
            all(self.frames[each.on] for each in fault.rules)
            and (fault.steps or all(self.frames_after_fault[each.on] > each.skip for each in fault.rules[-1:]))
            for fault in scenario.faults
        )


@final
class Session:
    """One scenario in progress."""

    def __init__(
        self, scenario: Scenario, server: Server, driver: Driver, transcript: Transcript, limits: Limits
    ) -> None:
        self.hello = Event("hello")
        self.control: Control | None = None
        """The healthy run. A session that is the healthy run sets it when its work is done."""
        self.recovery: Recovery | None = None
        self._scenario = scenario
        self._server = server
        self._driver = driver
        self._transcript = transcript
        self._limits = limits
        self._errors: list[Exception] = []
        self._changed = asyncio.Event()
        self._proxy = WatchingProxy(server, transcript, self._errors.append)
        self._app = judge.Application(self._proxy.delivered, is_exact=scenario.workload.exact)
        self._results = deque[Event]()
        self._values = (f"m{number}" for number in count(1))
        self._sent: list[str] = []
        self._conflict_kind: str | None = None
        self._pending: Step | None = None
        """The instruction that the driver has not answered yet."""
        self._last_op = ""
        self._faults_begun = 0
        self._has_fault_struck = False
        self._began = 0.0
        self._frames_before_fault = Counter[str]()

    @property
    def reported(self) -> set[str]:
        """The events and the kinds of error that the driver has printed."""
        return self._app.reported

    async def run_scenario_steps(self, on_started: Callable[[], None]) -> None:
        """Play the scenario. Raise an error of ``record`` unless the library takes all steps in good time."""
        self._url, reader = await self._proxy.start_listening(), asyncio.create_task(self._read_driver_events())
        try:
            for step in self._scenario.workload.steps:
                if step.do == "fault":
                    on_started()
                await (self._run_operation_with_retries(step) if step.op else self._run_harness_step(step))
                if self._faults_begun and not step.do.startswith("check_") and step.op != "stop":
                    self._measure_recovery()
            if self._errors:
                raise self._errors[0]
        except FailedError, ReportedError:
            self.recovery = None
            raise
        finally:
            reader.cancel()
            await asyncio.wait([reader])
            await self._proxy.close()
        assert self.recovery is not None
        if not self._scenario.effects:
            frames = self._proxy.frame_counts
            self.control = Control(self.recovery.seconds, frames, frames - self._frames_before_fault)
        elif not self._has_fault_struck and not self._proxy.count_hits():
            raise SkippedError(NO_FRAME)
        elif self.recovery.seconds > self.recovery.allowed:
            raise FailedError(Harm.SLOW, f"The library recovered after {self.recovery.describe()}.")

    def _measure_recovery(self) -> None:
        healthy = self.control.seconds if self.control else 0
        seconds, heartbeat = time.monotonic() - self._began, self._proxy.heartbeat_seconds
        self.recovery = Recovery(seconds, healthy, heartbeat, healthy + self._compute_allowed_delay())

    def _compute_allowed_delay(self) -> float:
        """Return by how many seconds the faults may delay the work. Only a hidden fault may take heartbeats."""
        proxy, faults = self._proxy, self._scenario.faults
        seconds = self._faults_begun * sum(self._limits.margin + each.seconds for each in faults)
        if any(each.hidden for each in faults):
            losses = max(self._faults_begun, proxy.count_hits())
            seconds += losses * (_HEARTBEATS_ALLOWED * proxy.heartbeat_seconds or proxy.expiry_seconds)
        return seconds

    def _build_stall_error(self, awaited: str = "") -> Exception:
        """Return the verdict on an operation that still waits at the limit."""
        error = self._app.build_stall_error(self._limits.recovery, self._proxy.heartbeat_seconds, awaited)
        if self._compute_allowed_delay() - self._faults_begun * self._limits.margin > self._limits.recovery:
            return SkippedError("the fault and the library's heartbeats may take longer than --stall-after")
        return error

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
        is_write = step.op == "send" or step.expect in ("stored", "all_stored", "conflict")
        values = [next(self._values) for _ in range(4 if step.op == "publish_many" else is_write)]
        deadline, failures, app = time.monotonic() + self._limits.recovery, 0, self._app
        if step.op != self._last_op:
            app.forget_events("failed")
        self._last_op = step.op
        if step.expect == "later":
            self._send_instruction(step, values)
            await self._wait_until(lambda: self._results or self._proxy.frame_counts["pull"], self._limits.operation)
            return None
        while True:
            result = await self._call_driver(step, values)
            if await self._is_finished(step, result):
                return await self._check_result(step, values, result)
            if result.kind == "not_found":
                raise FailedError(Harm.WRONG_RESULT, f"{step.op} said that something which exists was not found.")
            # Starting again after some messages have arrived would repeat them.
            is_final = app.is_fault_permanent or step.op == "stop" or (bool(app.received) and not step.expect)
            app.raise_if_error_reported("closed", *(["failed"] if is_final and app.has_fault else []))
            has_failed = result.event == "failed" or step.expect == "all_stored"
            failures += has_failed
            text = judge.describe_error("failed", printable(result.data)) if result.event == "failed" else "no ack"
            if not app.has_fault and failures >= _HEALTHY_ATTEMPTS:
                raise FailedError(Harm.WRONG_RESULT, f"{step.op} failed on a healthy server: {text}.")
            if time.monotonic() > deadline:
                if not has_failed:
                    raise self._build_stall_error()
                after = f"{self._limits.recovery:g} s after a temporary fault"
                raise FailedError(Harm.STALL, f"{step.op} still failed {after}: {text}.")
            await asyncio.sleep(_RETRY_SECONDS if has_failed else 0.1)

    async def _is_finished(self, step: Step, result: Event) -> bool:
        """Return whether an application would accept the result, instead of trying again."""
        is_done = result.event == "done"
        match step.expect:
            case "any" | "drained" | "acked":
                return True
            case "received":
                return self._app.has_all_messages()
            case "all_stored":
                return is_done and -1 not in (result.seqs or [])
            case "applied":  # The first attempt may have had its effect, so that no later one can succeed.
                return is_done or (self._app.has_fault and await judge.is_applied(self._server, step.op))
            case "conflict":  # After any other fault, the error may well be that of the fault.
                is_refusal = not self._scenario.steps and {each.error for each in self._scenario.rules} <= {
                    _CONFLICT_IN_FLIGHT
                }
                return is_done or is_refusal or self._conflict_kind in (None, "", result.kind)
            case _:
                return is_done

    def _send_instruction(self, step: Step, values: list[str]) -> None:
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
        instruction: dict[str, object] = {"op": step.op, **fields, **step.fields}
        if step.op == "fetch" and "expires_ms" in step.fields and (missing := self._app.list_missing_messages()):
            instruction["batch"] = len(missing)  # A larger batch would wait until it expires.
        self._proxy.reset_retry_counts(len(values) or 1)
        self._driver.send_instruction(instruction)
        self._pending = step

    async def _call_driver(self, step: Step, values: list[str]) -> Event:
        if self._pending is None:
            self._send_instruction(step, values)
        is_patient = self._app.has_fault or step.op in _WITHOUT_DEADLINE or "expires_ms" in step.fields
        seconds = self._limits.recovery if is_patient else self._limits.operation
        if not await self._wait_until(lambda: self._results, seconds):
            raise FailedError(Harm.HANG, f"{step.op} had neither succeeded nor failed after {seconds:g} s.")
        if self._results[0].event == "unsupported":
            raise SkippedError(f"the driver does not support `{step.op}` or one of its fields")
        self._pending = None
        if step.op == "fetch" and self._results[0].event == "done":
            await self._check_pulls_ended()
        return self._results.popleft()

    async def _check_pulls_ended(self) -> None:
        """Check that a fetch has left no request behind, which would take messages while nobody reads them."""
        proxy = self._proxy
        # A request that a fault has held back expires later than the library can know.
        if any(each.action == Action.PAUSE for each in self._scenario.effects):
            return
        if not await self._wait_until(lambda: proxy.measure_open_pulls() <= 0, _PULL_OVERHANG_SECONDS):
            raise FailedError(Harm.LEAK, "The fetch had returned, but its pull request still waited for messages.")

    async def _check_result(self, step: Step, values: list[str], result: Event) -> None:
        app, got = self._app, result.values or []
        self._sent += values
        match step.expect:
            case "stored" | "all_stored":
                await judge.check_acked_values_stored(self._server, values, result)
            case "chunks":
                await judge.check_object_complete(self._server)
            case "value" | "object":
                judge.check_returned_values([result.data], app.expected or [judge.OBJECT])
            case "count":
                judge.check_returned_values([result.data], [str(len(app.expected))])
            case "values" | "names":
                judge.check_returned_values(got if step.op == "kv_history" else sorted(set(got)), app.expected)
            case "streams" | "consumers" if not app.is_fault_permanent:
                judge.check_returned_values(got, [self._server.stream if step.expect == "streams" else CONSUMER])
            case "applied" if not await judge.is_applied(self._server, step.op):
                raise FailedError(Harm.LOSS, f"{step.op} succeeded, but the server does not show its effect.")
            case "acked" if result.event == "done":
                await judge.check_ack_stored(self._server)
            case "acked" if not app.has_fault:
                app.raise_if_error_reported("failed")
            case "conflict":
                self._check_conflict(step, result)
            case "drained" if not await self._wait_until(lambda: not app.list_missing_messages(), self._limits.cleanup):
                # The connection's own drain reports its timeout to the connection's error handler.
                app.raise_if_error_reported("failed", "error", *(["notice"] if step.op == "drain" else []))
                raise FailedError(
                    Harm.LOSS, f"The drain ended without an error, but dropped {app.list_missing_messages()[0]}."
                )
            case _:
                pass

    def _check_conflict(self, step: Step, result: Event) -> None:
        if result.event == "done":
            raise FailedError(Harm.WRONG_RESULT, f"{step.op} succeeded although the server refused it.")
        if self._conflict_kind == "" and self._app.has_fault:
            raise SkippedError("the driver does not report `conflict`")
        if self._conflict_kind not in (None, "", result.kind):
            raise FailedError(Harm.WRONG_RESULT, f"{step.op} reported error 10071 as a conflict, but not this one.")
        self._conflict_kind = result.kind

    # -- the suite's own steps --------------------------------------------------------------------------------------

    async def _run_harness_step(self, step: Step) -> None:
        proxy, app = self._proxy, self._app
        if step.do == "forget":
            app.expected.clear()
            return
        closes = any(each.action in _CLOSING_ACTIONS for each in self._scenario.steps)
        actions: dict[str, Callable[[], Awaitable[object]]] = {
            "store": lambda: self._publish_expected_values(step),
            "fault": self._inject_scenario_faults,
            "receive": self._wait_for_all_messages,
            "wait": lambda: self._wait_until(lambda: False, step.count),
            "await_subscription": lambda: self._wait_until_or_fail(
                "subscribed", lambda: not proxy.is_paused and SUBJECT.encode() in proxy.list_subscribed_subjects()
            ),
            "await_reconnect": lambda: self._wait_until_or_fail(
                "reconnected", lambda: proxy.connections > 1 or not closes
            ),
            "await_ready": self._wait_for_initial_values,
            "await_end": self._wait_for_end,
            "check_stopped": self._check_nothing_arrives,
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
        if self._scenario.effects:
            await asyncio.sleep(0.5)  # The last acks and pull requests must not race with the fault.
            self._app.record_fault_start(is_permanent=any(each.permanent for each in self._scenario.faults))
        if not self._faults_begun:
            self._began, self._frames_before_fault = time.monotonic(), self._proxy.frame_counts.copy()
        self._faults_begun += 1
        for rule in self._scenario.rules:
            self._proxy.rules.add(rule)
        for step in self._scenario.steps:
            self._transcript.add_line("FAULT", step.describe_effect())
            self._has_fault_struck |= self._proxy.connections > 0
            await self._perform_fault_step(step)
            await asyncio.sleep(0.1)  # The server must notice a closed connection before it delivers more.

    async def _perform_fault_step(self, step: FaultStep) -> None:
        server, rule = self._server, step.as_rule()
        if rule is None:
            actions: dict[str, Callable[[], Awaitable[None]]] = {
                "kill": lambda: server.restart(step.seconds),
                "hand_over": server.hand_over,
                "hand_over_consumers": server.hand_over_consumers,
                "delete_consumers": server.delete_consumers,
                "update_consumer": lambda: server.update_consumer(step.config),
                "unpin": server.unpin,
                "wait": lambda: asyncio.sleep(step.seconds),
            }
            await actions[step.action]()
        elif rule.action is Action.PAUSE:
            self._proxy.pause(rule.duration)
        else:
            for link in self._proxy.list_working_links():
                link.disturb_connection(rule)
            await asyncio.sleep(step.seconds)

    async def _wait_for_all_messages(self) -> None:
        app = self._app
        try:
            if not await self._wait_until(app.has_all_messages, self._limits.recovery):
                if app.is_fault_permanent and app.has_event("notice") and self.hello.reports is None:
                    # Such a driver may predate the rule that an operation's error is never a notice.
                    raise SkippedError("the driver reports a permanent error only as a `notice`")
                raise self._build_stall_error()
        except ReportedError:
            await self._wait_until(lambda: False, self._limits.cleanup / 4)  # An error does not excuse busy retries.
            raise

    def _require_event(self, kind: str) -> None:
        if kind not in (self.hello.reports or ()):
            raise SkippedError(f"the driver does not report `{kind}`")

    async def _wait_for_initial_values(self) -> None:
        def is_ready() -> bool:
            if not app.has_event("ready"):
                app.raise_if_stopped(awaited)
            return app.has_event("ready")

        app, awaited = self._app, "the end of the initial values"
        self._require_event("ready")
        if not await self._wait_until(is_ready, self._limits.recovery):
            raise self._build_stall_error(awaited)
        if missing := app.missing_when_ready:
            app.raise_if_error_reported("error")
            raise FailedError(Harm.LOSS, f"The watcher announced {awaited} without {missing[0]}.")

    async def _wait_for_end(self) -> None:
        self._require_event("end")
        if not await self._wait_until(lambda: self._app.has_event("end"), self._limits.operation):
            seconds = self._limits.operation
            raise FailedError(Harm.HANG, f"The iterator still waited {seconds:g} s after the connection was closed.")

    async def _check_nothing_arrives(self) -> None:
        """Store a message that the application does not expect, and wait until any recovery would have delivered it."""
        self._transcript.add_line("suite", f"(stores {(value := next(self._values))}, which must not arrive)")
        await self._server.publish_test_values([value], 0)
        await self._wait_until(lambda: False, self._limits.cleanup / 2 + sum(f.seconds for f in self._scenario.faults))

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
        if self._proxy.list_working_links():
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
