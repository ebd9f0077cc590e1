"""Checks that streams still work after a period of conflicting API requests.

The probe sends one request at a time with no competing clients, so each response and its effects are predictable.
"""

from collections.abc import Callable, Sequence
from typing import Final, final

import msgspec

from refjs.core.errors import table
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.core.wire.client import MsgReceived
from sim.clients.requester import Object, Requester, UnexpectedResponseError, decode_response_or_raise, expect_equal
from sim.world.scheduler import Scheduler

ADVISORIES: Final = "$JS.EVENT.ADVISORY."
_LOOK_NS: Final[Nanos] = 100 * MILLISECOND
_SOON_NS: Final[Nanos] = 3 * SECOND
"""The time within which the effect of a successful API request must become visible."""


@final
class _Member(msgspec.Struct, frozen=True):
    name: str
    current: bool = False


@final
class _Group(msgspec.Struct, frozen=True):
    leader: str = ""
    replicas: list[_Member] | None = None

    @property
    def servers(self) -> set[str]:
        return {self.leader, *(member.name for member in self.replicas or ())}

    @property
    def are_all_replicas_current(self) -> bool:
        return all(member.current for member in self.replicas or ())


@final
class _Config(msgspec.Struct, frozen=True):
    name: str
    storage: str
    num_replicas: int
    max_bytes: int
    subjects: list[str] = []
    placement: Object | None = None


@final
class _State(msgspec.Struct, frozen=True):
    messages: int
    bytes: int
    last_seq: int
    consumer_count: int


@final
class _Stream(msgspec.Struct, frozen=True):
    config: _Config
    state: _State
    cluster: _Group = _Group()


@final
class _Names(msgspec.Struct, frozen=True):
    streams: list[str] | None = None
    consumers: list[str] | None = None


@final
class _Stored(msgspec.Struct, frozen=True):
    stream: str = ""


@final
class _Asked(msgspec.Struct, frozen=True):
    total: int
    errors: int


@final
class _Account(msgspec.Struct, frozen=True):
    memory: int
    storage: int
    reserved_memory: int
    reserved_storage: int
    streams: int
    consumers: int
    api: _Asked


@final
class _Advisory(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """All fields that administrative advisories about streams and consumers may contain (EVT-ADV)."""

    type: str
    id: str
    timestamp: str
    stream: str = ""
    consumer: str = ""
    action: str = ""
    consumer_seq: int = 0
    stream_seq: int = 0
    deliveries: int = 0
    reason: str = ""
    leader: str = ""
    replicas: list[Object] | None = None
    paused: bool = False
    pause_until: str = ""
    server: str = ""
    client: Object | None = None
    subject: str = ""
    request: str = ""
    response: str = ""


@final
class StreamProbe:
    """Checks that streams work.

    Every method except ``record_and_check_advisory`` raises ``UnexpectedResponseError`` on failure.
    """

    def __init__(self, world: Scheduler, requester: Requester, servers: Sequence[str], own: Sequence[str]) -> None:
        """Create a probe. ``own`` lists the streams that the probe may publish to and modify."""
        self._world = world
        self._requester = requester
        self._servers = servers
        self._own = own
        self.zones: dict[str, str] = {}
        """The tag of each server in which the replicas of a stream must differ."""
        self._advised: dict[str, _Advisory] = {}
        """The most recent advisory on each subject."""
        self._malformed = ""

    def record_and_check_advisory(self, message: MsgReceived) -> None:
        """Store an advisory, and check that its content matches its subject."""
        about = message.subject.decode().removeprefix(ADVISORIES)
        try:
            advisory = self._advised[about] = msgspec.json.decode(message.payload, type=_Advisory)
        except msgspec.DecodeError as error:
            self._malformed = f"{about}: {error}"
            return
        if about.split(".")[2:] != [name for name in (advisory.stream, advisory.consumer) if name]:
            self._malformed = f"{about}: {message.payload.decode()}"

    def check_and_publish_to_streams(self) -> None:
        """Check each stream's replicas and consumers, publish to its subjects, and verify the account's totals."""
        expect_equal("well-formed advisories that match their subjects", self._malformed, "")
        names = self._requester.request_api_or_raise("STREAM.NAMES", _Names).streams or ()
        for name in names:
            reported = self._request_stream_info(name)
            expect_equal(
                f"all replicas of {name} to be current", reported.cluster.are_all_replicas_current, wanted=True
            )
            zones = [self.zones.get(server, server) for server in reported.cluster.servers]
            expect_equal(f"the number of zones that hold {name}", len(set(zones)), len(zones))
            for pattern in reported.config.subjects if name in self._own else ():
                subject = pattern.replace("*", "last")
                stored = decode_response_or_raise(
                    self._requester.request(subject, b'{"last":true}'), _Stored, subject
                ).stream
                if stored != name:
                    raise UnexpectedResponseError(f"{name} alone to store {pattern}", f"an ack from {stored}")
            for consumer in self._requester.request_api_or_raise(f"CONSUMER.NAMES.{name}", _Names).consumers or ():
                self._requester.request_api_or_raise(f"CONSUMER.INFO.{name}.{consumer}", _Stored)
        self._check_account_totals([self._request_stream_info(name) for name in names])

    def _check_account_totals(self, streams: list[_Stream]) -> None:
        """Check that the account's usage figures equal the totals over its streams."""
        account = self._requester.request_api_or_raise("INFO", _Account)
        expect_equal("the stream count of the account", account.streams, len(streams))
        expect_equal(
            "the consumer count of the account", account.consumers, sum(each.state.consumer_count for each in streams)
        )
        for kind, used, reserved in (
            ("file", account.storage, account.reserved_storage),
            ("memory", account.memory, account.reserved_memory),
        ):
            such = [each for each in streams if each.config.storage == kind]
            expect_equal(
                f"the bytes in {kind} storage",
                used,
                sum(each.state.bytes * len(each.cluster.servers) for each in such),
            )
            expect_equal(  # Each replica reserves ``max_bytes`` (CLU-ACC-003).
                f"the bytes reserved in {kind} storage",
                reserved,
                sum(max(each.config.max_bytes, 0) * each.config.num_replicas for each in such),
            )
        self._requester.request_expecting_error("STREAM.INFO.NONE", table.STREAM_NOT_FOUND.code)
        later = self._requester.request_api_or_raise("INFO", _Account).api
        counted = later.total - account.api.total, later.errors - account.api.errors
        expect_equal("the increase in the API request and error counts of the account", counted, (2, 1))

    def test_step_down_remove_delete(self) -> None:
        """Force a leader change on a test stream, remove one of the stream's peers, and delete the stream."""
        names = [
            name
            for name in self._requester.request_api_or_raise("STREAM.NAMES", _Names).streams or ()
            if name in self._own
        ]
        if not names:
            return
        name = names[0]
        if len(self._request_stream_info(name).cluster.servers) > 1:
            self._test_step_down(name)
            self._test_peer_removal(name)
        self._advised.clear()
        self._requester.request_api_or_raise(f"STREAM.DELETE.{name}", _Stored)
        self._requester.request_expecting_error(f"STREAM.DELETE.{name}", table.STREAM_NOT_FOUND.code)
        self._wait_until(f"an advisory that {name} is deleted", lambda: self._recorded_advisory("DELETED", name).action)

    def _test_step_down(self, name: str) -> None:
        former = self._request_stream_info(name).cluster.leader
        self._advised.clear()
        self._requester.request_api_or_raise(f"STREAM.LEADER.STEPDOWN.{name}", _Stored)
        self._wait_until(
            f"a leader election advisory for {name}", lambda: self._recorded_advisory("LEADER_ELECTED", name).leader
        )
        leader = self._request_stream_info(name).cluster.leader
        expect_equal(
            f"the leader in the advisory for {name}", leader, self._recorded_advisory("LEADER_ELECTED", name).leader
        )
        expect_equal(f"{former} to stop leading {name}", leader != former, wanted=True)

    def _test_peer_removal(self, name: str) -> None:
        before, endpoint = self._request_stream_info(name), f"STREAM.PEER.REMOVE.{name}"
        others = [server for server in self._servers if server not in before.cluster.servers]
        for server in ("nobody", *others[:1]):
            self._requester.request_expecting_error(endpoint, table.CLUSTER_PEER_NOT_MEMBER.code, {"peer": server})
        if not others or before.config.placement:
            return
        leaving = min(before.cluster.servers - {before.cluster.leader})
        self._requester.request_api_or_raise(endpoint, _Stored, {"peer": leaving})

        def is_replaced() -> bool:
            group = self._request_stream_info(name).cluster
            return (
                leaving not in group.servers
                and group.are_all_replicas_current
                and len(group.servers) == before.config.num_replicas
            )

        self._wait_until(f"another server to replace {leaving} as a replica of {name}", is_replaced)
        expect_equal(f"the state of {name} to be unchanged", self._request_stream_info(name).state, before.state)

    def _request_stream_info(self, name: str) -> _Stream:
        return self._requester.request_api_or_raise(f"STREAM.INFO.{name}", _Stream)

    def _recorded_advisory(self, event: str, name: str) -> _Advisory:
        return self._advised.get(f"STREAM.{event}.{name}", _Advisory("", "", ""))

    def _wait_until(self, what: str, has_come: Callable[[], object]) -> None:
        until = self._world.now + _SOON_NS
        while not has_come():
            if self._world.now > until:
                raise UnexpectedResponseError(what, "none")
            self._requester.sleep_for(_LOOK_NS)
