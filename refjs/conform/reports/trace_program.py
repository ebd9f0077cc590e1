"""Writes the steps of a failed trace as a program that needs only Python."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, final

from refjs.conform.deviation import Deviation
from refjs.conform.language.matching import Json
from refjs.conform.owned.setups import connect_credentials, settings_for_setup
from refjs.conform.reports.as_vector import NoVectorError
from refjs.conform.reports.contrast import MOMENT, Kind, classify_deviation
from refjs.conform.reports.program import assemble_program, find_wrong_path, format_literal, join_text, make_identifier
from refjs.conform.reports.program_helpers import ABSENT, pick
from refjs.conform.traces import trace
from refjs.conform.traces.compare import MEMBER, UNORDERED
from refjs.conform.traces.normalize import said
from refjs.conform.traces.run import refjs_replies_or_error
from refjs.conform.traces.setup import Setup
from refjs.conform.traces.stretch import scale_trace_times
from refjs.conform.traces.trace import ARCHIVE, MARK, PERCENT, REST, Request, Restart, Step, Trace
from refjs.core.types.profile import Profile

PREFIX: Final = "bug_report"
"""The name prefix. It is as long as that of a hunt, because subjects count towards a stream's size."""
_FACTOR: Final = 3
"""A difference with timers or restarts has been confirmed at this slowdown."""
_PACE: Final = 40
"""The time in ms that one step of a program takes."""
_UNKNOWN: Final = re.compile(r"@-?\d+|\{\w+\+*\}|~|^(?:SERVER|RELEASE)$")
"""Matches the placeholders for the times and the random names in a recorded message."""
_DROPPED_WITH: Final = {"stream_seq": "consumer_seq", "filter_subject": "active"}
"""The fields that a recording omits for certain values of a neighbouring field, which a program checks instead."""
_SPANS: Final = (["pause_remaining"], ["ack_time"])
_DURATIONS: Final = ("age", "wait", "window", "expires", "threshold", "heartbeat", "timeout")


def render_trace_program(finding: Deviation, played: Trace, profile: Profile) -> str:
    """Return the program for a finding whose test is ``played``. Raise ``NoVectorError`` if it cannot be written."""
    writer = _Writer(finding, scale_trace_times(played, _FACTOR if finding.needs else 1), profile)
    return assemble_program(finding, list(writer.write_lines()), starts_server=writer.starts_server)


def fill_prefix(text: str) -> str:
    """Replace the placeholders for the name prefix and for a percent sign."""
    return text.replace(MARK, PREFIX).replace(PERCENT, "%")


def list_created_streams(steps: Iterator[Step] | list[Step]) -> list[str]:
    """Return the names of the streams that a reproduction must delete from a shared server."""
    subjects = (fill_prefix(step.subject) for step in steps if isinstance(step, Request))
    found = (re.fullmatch(r"\$JS\.API\.STREAM\.(?:CREATE|RESTORE)\.(.+)", subject) for subject in subjects)
    return list(dict.fromkeys(each[1] for each in found if each))


def _name_lane(lane: str) -> str:
    return make_identifier("got", lane.partition(MEMBER)[0])


@final
class _Writer:
    """Writes one line for each step, and then the check of the differing value."""

    def __init__(self, finding: Deviation, played: Trace, profile: Profile) -> None:
        self._finding, self._trace, self._profile = finding, played, profile
        self.starts_server = trace.has_restarts(played) or trace.needs_cluster(played)
        self._text = trace.encode(played)
        self._setup = Setup()
        self._clients: dict[str, Step] = {}
        """The step that opened each connection, by the name of its variable."""
        self._lanes: set[str] = set()
        self._moments = {int(each) for each in re.findall(r"\{@(\d+)\}", self._text)}
        self._is_timing = not finding.fatal and classify_deviation(finding).kind is Kind.TIMING
        self._path = find_wrong_path(finding)
        self._is_member = classify_deviation(finding).kind in {Kind.MISSING, Kind.FURTHER}
        if self._is_member and "config" not in self._path and self._path[-1:] and self._path[-1] in _DROPPED_WITH:
            self._path[-1] = _DROPPED_WITH[str(self._path[-1])]

    def write_lines(self) -> Iterator[str]:
        steps, last = list(self._trace.steps), 0
        expected = None if self._finding.fatal else self._find_expected_value()
        times = [int(each) for each in MOMENT.findall(str(expected))] if self._is_timing else []
        anchor = next((step for step in reversed(steps) if times and step.at <= times[0]), steps[0])
        if not isinstance(steps[0], Restart | trace.FormCluster):
            yield "server = Server()" if self.starts_server else "server = Remote()"
        for step in steps:
            # A mirror or source copies in the background, and a wrong time must stand out from the steps' own times.
            is_copying = getattr(step, "lane", "").startswith(REST) and re.search('"(mirror|sources)"', self._text)
            least = 1000 if is_copying else 400 if self._is_timing and isinstance(step, Restart) else 0
            if (pause := max(step.at - last - _PACE if self._finding.needs else 0, least)) > _PACE:
                yield f"time.sleep({pause / 1000})"
            last = step.at + (step.takes if isinstance(step, Restart) else 0)
            yield from self._define_moments(step)
            if times and step is anchor:
                yield f"due = time.time() + {(times[0] - step.at) / 1000}"
            yield from self._write_step(step, is_first=step is steps[0])
        yield f"time.sleep({max(self._trace.end - last, 300) / 1000})"
        yield f"result = {self._write_check(expected)}"
        for name in () if self.starts_server or self._finding.fatal else list_created_streams(steps):
            yield f"Client(server).request({f'$JS.API.STREAM.DELETE.{name}'!r})"
        yield "return result"

    def _define_moments(self, step: Step) -> Iterator[str]:
        for moment in sorted(each for each in self._moments if each <= step.at or f"{{@{each}}}" in str(step)):
            self._moments.remove(moment)
            yield f"time_{moment} = format_time({max(moment - step.at, 0) / 1000})"

    def _format_text(self, text: str) -> str:
        def format_placeholder(name: str) -> str:
            if name.startswith("@"):
                return f"time_{name[1:]}"
            if name.startswith("time "):
                return f"pick({_name_lane(name[5:])}, 0, 'json', 'message', 'time')"
            return f"find_assigned_name({'DELIVERIES' if name == 'pin' else _name_lane(name)})"

        lanes = "".join(f"|(?:time )?{re.escape(lane)}" for lane in self._lanes)
        return join_text(re.split(rf"\{{(@[0-9]+|pin{lanes})\}}", fill_prefix(text)), format_placeholder)

    def _format(self, *values: Json) -> str:
        return ", ".join(format_literal(each, self._format_text) for each in values)

    def _format_login(self, step: Step) -> str:
        """Return the CONNECT options of the connection that ``step`` opens."""
        options = dict(step.options) if isinstance(step, trace.Connect) else {}
        if self._setup.accounts:
            account = PREFIX + step.account if step.account else self._setup.accounts[0].name
            options |= connect_credentials(self._setup, self._setup.login_user_for_client(account, step.client))
        return repr(options) if options else ""

    def _write_step(self, step: Step, *, is_first: bool) -> Iterator[str]:
        if isinstance(step, Restart):
            yield from self._write_restart(step, is_first=is_first)
            return
        if isinstance(step, trace.FormCluster):
            yield from (f"cluster = Cluster{trace.SERVERS!r}", f"server = cluster.servers[{trace.SERVERS[0]!r}]")
            return
        client = make_identifier("client", f"{step.account}{step.client}").rstrip("_")
        if isinstance(step, trace.Connect | trace.Disconnect) and client in self._clients:
            del self._clients[client]
            yield f"{client}.socket.shutdown(socket.SHUT_RDWR)"
        if client not in self._clients and not isinstance(step, trace.Disconnect):
            self._clients[client] = step
            yield f"{client} = Client(server, {self._format_login(step)})".replace(", )", ")")
        if call := self._write_call(step, client):
            is_recorded = step.lane and not isinstance(step, trace.Unsubscribe | trace.Confirm)
            yield f"{_name_lane(step.lane)} = {call}" if is_recorded else call
        if isinstance(step, trace.Send):
            yield f"{client}.send({self._format(step.text)})"
        self._lanes.add(step.lane)

    def _write_restart(self, step: Restart, *, is_first: bool) -> Iterator[str]:
        self._setup = self._setup if step.setup is None else step.setup.filled(PREFIX)
        settings = "" if step.setup is None else repr(settings_for_setup(self._setup))
        arguments = f"{settings or None}, earlier=True" if self._setup.earlier else settings
        if is_first:
            yield f"server = Server({arguments})"
            return
        yield from ("server.stop(signal.SIGKILL)" if step.kill else "server.stop()", f"server.start({arguments})")
        yield from (f"{name}.connect({self._format_login(opening)})" for name, opening in self._clients.items())

    def _write_call(self, step: Step, client: str) -> str:
        match step:
            case Request():
                return self._write_request(step, client)
            case trace.Ack():
                arguments = f"find_ack_subject({self._format(step.consumer, step.nth)}), {self._format(step.text)}"
                return f"{client}.request({arguments}, wait=0)" if step.lane else f"{client}.publish({arguments})"
            case trace.Subscribe():
                has_member = any(_name_lane(each) == _name_lane(step.lane) for each in self._lanes)
                shared = f", messages={_name_lane(step.lane)}" if has_member else ""
                return f"{client}.subscribe({self._format(*filter(None, (step.subject, step.queue)))}{shared})"
            case trace.Unsubscribe() if step.lane in self._lanes:
                return f"{client}.unsubscribe({_name_lane(step.lane)}, {step.max})"
            case trace.Confirm() if step.lane in self._lanes:
                replies = f"[each['reply'] for each in {_name_lane(step.lane)} if '.FC.' in each['reply']]"
                return f"{client}.publish(''.join({replies}[-1:]), '', {self._format(step.headers or '')})"
            case trace.Connect() | trace.Send():
                return f"{client}.events" if isinstance(step, trace.Connect) else f"{client}.events = []"
            case trace.Upload() if {step.archive, step.restore} <= self._lanes:
                return f"upload({client}, {_name_lane(step.archive)}, {_name_lane(step.restore)})"
            case trace.Disrupt():
                return f"cluster.disrupt({self._format(step.fault, step.server)})"
            case trace.Operate(action="lead"):
                return f"cluster.lead({self._format(step.server, step.stream, step.consumer)})"
            case trace.Operate(action="scale"):
                return f"cluster.scale({self._format(step.stream, step.replicas)})"
            case trace.Operate():
                return f"cluster.evict({self._format(step.server, step.stream)}, move={step.action == 'move'})"
            case _:
                return ""

    def _write_request(self, step: Request, client: str) -> str:
        body = self._format(step.text if step.json is None else step.json)
        arguments = [self._format(step.subject), f"{body} * {step.repeat}" if step.repeat > 1 else body]
        arguments += [self._format(step.headers)] if step.headers else []
        arguments += [f"copies={step.copies}"] if step.copies > 1 else []
        is_batch = step.lane.endswith("$FI") or "Nats-Batch-Id" in step.headers
        is_unacked = not step.subject.startswith("$JS.API.") and ('"no_ack"' in self._text or step.client)
        if step.lane and (is_batch or is_unacked or ".MSG.NEXT." in step.subject):  # The reply may never come.
            arguments.append("wait=0")
        if step.lane.endswith("$FI"):
            arguments.append(f"reply={f'_INBOX.{PREFIX}.{step.lane}'!r}")
        return f"{client}.{'request' if step.lane else 'publish'}({', '.join(arguments)})"

    def _find_expected_value(self) -> Json:
        """Return the right value at the wrong place. Times and durations depend on the speed of the program."""
        finding, path = self._finding, self._path
        if self._is_timing or (finding.needs and str(path[-1:]).strip("[]'").endswith(_DURATIONS)):
            replies = said(refjs_replies_or_error(self._trace, self._profile))
            return pick(replies, finding.lane, self._find_index(), *path)
        if path in (["status"], ["json", "error", "err_code"]):
            code = str(classify_deviation(finding).expected).partition(" ")[0]
            return int(code) if code.isdecimal() else ABSENT
        if path != find_wrong_path(finding):
            return pick(finding.reference, self._find_index(), *path)
        return pick(finding.expected, path[-1]) if self._is_member and path else finding.expected

    def _find_index(self) -> int:
        found = re.match(r"\[(\d+)\]", self._finding.place)
        return int(found[1]) if found else 0

    def _write_check(self, expected: Json) -> str:
        finding, path = self._finding, self._path
        if finding.fatal:
            return "check('the server is running', is_running(server), True)"
        lane = _name_lane(finding.lane)
        if finding.lane.startswith("-ERR"):
            lane = make_identifier("client", finding.lane[5:]).rstrip("_") + ".events"
        elif finding.lane.startswith(ARCHIVE) or not any(_name_lane(each) == lane for each in self._lanes):
            raise NoVectorError("The program does not record these messages.")
        beats = sum("Idle Heartbeat" in str(each) for each in finding.reference)
        if "Idle Heartbeat" in f"{finding.expected}{finding.came}":  # Their number depends on the timing.
            return f"check('a heartbeat arrived', any(pick(each, 'status') == 100 for each in {lane}), {beats > 0})"
        if "idle_heartbeat" in self._text:
            lane = f"[each for each in {lane} if 'Idle Heartbeat' not in each['header_block']]"
        if not path:
            return f"check('the number of messages', len({lane}), {len(finding.reference) - beats})"
        index = sum("Idle Heartbeat" not in str(each) for each in finding.reference[: self._find_index()])
        path = ["header_block"] if path == ["headers"] else path
        name, keys = ".".join(map(str, path)).removeprefix("json."), ", ".join(map(repr, path))
        name, keys = fill_prefix(name), fill_prefix(keys)
        if self._is_timing:
            value = f"pick({lane}, {index}, {keys})"
            span = sum(map(int, MOMENT.findall(str(expected)))) / 1000
            late = f"{value} / 1e9 - {span}" if path[-1:] in _SPANS else f"parse_time({value}) - due"
            return f"check({f'the delay of {name}'!r}, {late}, {{'$range': [-0.2, 0.2]}})"
        # A recording has 0 for any time since a mirror or source was last active.
        pattern = {"$range": [0, None]} if (path[-1], expected) == ("active", 0) else _convert_to_pattern(expected)
        if path[-2:] in (["message", "data"], ["message", "hdrs"]) and expected != ABSENT:
            pattern = {"$base64": pattern}
        if finding.lane.startswith(UNORDERED):
            return f"check({name!r}, [pick(each, {keys}) for each in {lane}], { ({'$contains': [pattern]})!r})"
        return f"check({name!r}, pick({lane}, {index}, {keys}), {pattern!r})"


def _convert_to_pattern(value: Json) -> Json:
    """Return the pattern for a recorded value, in which any time and any random name is accepted."""
    if isinstance(value, list):
        return [_convert_to_pattern(each) for each in value]
    if isinstance(value, dict):
        return {fill_prefix(name): _convert_to_pattern(each) for name, each in value.items()}
    if not isinstance(value, str):
        return value
    parts = _UNKNOWN.split(fill_prefix(value).replace("any time", "@0").replace("TIME", "@0"))
    if parts == ["", ""]:
        return {"$any": True}
    return {"$regex": ".+".join(map(re.escape, parts))} if len(parts) > 1 else parts[0]
