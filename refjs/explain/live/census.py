"""Finds out which servers of a cluster do not answer or fall behind, with the permissions of an ordinary login.

A cluster marks a server as offline only minutes after a crash. Two other signs appear within seconds: the server does
not answer a request that every server answers, and the leaders of its Raft groups miss its heartbeats.
"""

from collections.abc import Callable, Collection, Iterable
from typing import Final, final

from refjs.core.types.units import SECOND, Nanos
from refjs.explain.live.fields import Fields
from refjs.explain.live.reader import Read, Reader
from refjs.explain_rules.facts import Replicas
from refjs.explain_rules.phrases import backtick, describe_duration, join_first_few
from refjs.explain_rules.record import Decision

_SILENCE: Final = 3 * SECOND
"""A follower answers a heartbeat every second. A server is silent after missing three."""
_LAG_INTERVAL: Final = 2 * SECOND
_LAGGING_MAX: Final = 256
"""The number of streams that are read again to see whether a replica catches up."""


@final
class Census:
    """The state of a cluster's servers during one examination. Creating it starts the roll call."""

    def __init__(self, reader: Reader, known: Collection[str] = ()) -> None:
        self._reader, self._known = reader, set(known)
        self._own = reader.info.get_string("server_name")
        self._call = reader.start_call(Read.OWN_CONNZ, api="", limit=1) if reader.is_clustered else None
        self._responders, self._counted = {self._own} - {""}, 0
        self._reports: dict[str, Fields] = {}
        self._lags: dict[str, tuple[tuple[str, int], ...]] = {}
        self._leaders, self._is_one_missing = set[str](), False
        self.members: set[str] = set()
        self.offline: set[str] = set()
        """The servers that the cluster itself has marked as offline."""
        self.silent: dict[str, Nanos] = {}
        """The servers that do not answer, with the time since a leader heard them, or 0 if that is unknown."""

    def close(self) -> None:
        """End the roll call."""
        if self._call is not None:
            self._reader.end_call(self._call)

    @property
    def answered(self) -> set[str]:
        """The servers that have answered so far."""
        if self._call is not None and len(self._call.responses) > self._counted:
            self._counted = len(self._call.responses)
            servers = [Fields.from_json(each)["server"] for each in self._call.responses]
            self._reports = {each.get_string("name"): each for each in servers}
            self._responders |= self._list_cluster_reports().keys()
        return self._responders

    def _list_cluster_reports(self) -> dict[str, Fields]:
        # Leaf nodes answer too, but they may come and go without harm to this cluster.
        cluster = self._reader.info.get_string("cluster")
        return {name: each for name, each in self._reports.items() if each.get_string("cluster") == cluster}

    def list_starts(self) -> dict[str, str]:
        """Return the ID of each server that has answered the roll call. A standalone server has the empty name."""
        own = {self._own if self._reader.is_clustered else "": self._reader.info.get_string("server_id")}
        return own | {name: self._reports[name].get_string("id") for name in self.answered & self._reports.keys()}

    def update_known_servers(self, known: set[str], members: Collection[str]) -> None:
        """Add the cluster's JetStream servers to ``known``. Remove those that are no longer ``members``, if given."""
        if self.answered and members:
            known.intersection_update(members)
        for name, each in self._list_cluster_reports().items():
            (known.add if each.get_integer("jetstream") else known.discard)(name)
        self._known = set(known)

    def expect_servers(self, count: int) -> None:
        """Note that a server is missing if fewer than ``count`` answer the roll call, in any cluster."""

        def is_complete() -> bool:
            return bool(self.answered) and len(self._reports) >= count

        self._is_one_missing |= self._call_roll(is_complete) and not is_complete()

    def add_silent_holder(self, name: str) -> None:
        """Note the only server of a stream that does not answer, unless that server has answered something else."""
        if name not in self.answered | self._leaders:
            self.silent.setdefault(name, 0)

    def misses_follower(self, info: Fields) -> bool:
        """Return whether a group has a follower that has not answered, although the roll call works."""
        followers = {each.get_string("name") for each in info["cluster"].get_object_array("replicas")}
        return bool(followers - self.answered) and bool(self._reports)

    @property
    def has_missing_server(self) -> bool:
        """Whether a server has been found not to answer, with or without its name."""
        return bool(self.silent) or self._is_one_missing

    def add_responders(self, names: Iterable[str]) -> None:
        """Note servers that have answered another request."""
        self._responders.update(filter(None, names))

    def is_alone(self) -> bool:
        """Return whether the roll call works, but only the server of the connection answers it."""
        return self._call_roll(lambda: len(self.answered) > 1) and len(self.answered) == 1

    def call_known_servers(self) -> bool:
        """Judge the known servers by the roll call alone, and return whether one is silent."""
        if self._call_roll(lambda: self._known <= self.answered):
            self.silent |= {name: 0 for name in self._known - self.answered if name not in self.silent}
        return bool(self.silent)

    def _call_roll(self, is_done: Callable[[], bool]) -> bool:
        """Wait for the responses until ``is_done`` or until silence counts. Return whether the roll call works."""
        if (call := self._call) is None:
            return False
        end = call.sent_at + _SILENCE
        self._reader.receive_until(end - self._reader.link.now(), lambda: call.is_denied or is_done())
        # A wait that the time limit has cut short proves nothing.
        return any(call.responses) and (is_done() or self._reader.link.now() >= end)

    def judge(self, infos: dict[str, Fields], read_again: Callable[[Collection[str]], dict[str, Fields]]) -> None:
        """Judge the servers that the infos of Raft groups name. ``read_again`` returns newer infos for some keys."""
        began, first = self._reader.link.now(), dict(infos)
        absent = self._register_members(first)
        is_called = self._is_own_cluster(first) and self._call_roll(lambda: absent - self.offline <= self.answered)
        silences = _measure_silences(first)
        doubtful = {
            name: key for name, (silence, key) in silences.items() if _is_doubtful(silence, is_called=is_called)
        }
        doubtful = {name: key for name, key in doubtful.items() if name in absent - self.answered - self.offline}
        gone = self.silent.keys() | (absent - self.answered if is_called else set())
        behind = [key for key, info in first.items() if _read_lags(info).keys() - gone][:_LAGGING_MAX]
        later: dict[str, Fields] = {}
        if doubtful or behind:
            pause = max(_SILENCE if doubtful and not is_called else 0, _LAG_INTERVAL if behind else 0)
            self._reader.receive_until(began + pause - self._reader.link.now())
            later = read_again({*doubtful.values(), *behind})
            silences |= _measure_silences(later)
            doubtful = {} if self._reader.is_out_of_time else doubtful
        for name in absent - self.answered:
            silence = silences.get(name, (None, ""))[0]
            is_unheard = silence is None and (is_called or name in doubtful)
            if name in self.offline or is_unheard or (silence or 0) >= _SILENCE:
                self.silent[name] = silence or 0
        self._lags |= {key: _find_lasting_lags(first[key], info) for key, info in later.items()}

    def _is_own_cluster(self, infos: dict[str, Fields]) -> bool:
        """Return whether all groups are in the cluster of the connection, which is all that the roll call covers."""
        own = self._reader.info.get_string("cluster")
        return all(info["cluster"].get_string("name") in ("", own) for info in infos.values())

    def _register_members(self, infos: dict[str, Fields]) -> set[str]:
        """Note the members of the groups. Return those that have not answered as a leader, and are not yet judged."""
        followers = [each for info in infos.values() for each in info["cluster"].get_object_array("replicas")]
        leaders = {info["cluster"].get_string("leader") for info in infos.values()} - {""}
        named = {each.get_string("name") for each in followers} - {""}
        self.members |= named | leaders
        self._leaders |= leaders
        self.offline |= {each.get_string("name") for each in followers if each.get_integer("offline")} - {""}
        return named - leaders - self.silent.keys()

    def describe_replicas(self, stream: str, cluster: Fields) -> Replicas:
        """Return the servers of a stream. Those that are silent count as offline."""
        if not cluster.get_string("name"):
            return Replicas()
        followers, leader = cluster.get_object_array("replicas"), cluster.get_string("leader")
        peers = sorted({leader, *(each.get_string("name") for each in followers)} - {""})
        marked = {each.get_string("name") for each in followers if each.get_integer("offline")}
        offline = tuple(name for name in peers if name in marked or name in self.silent)
        lagging = tuple(each for each in self._lags.get(stream, ()) if each[0] not in offline)
        return Replicas(tuple(peers), offline, leader, lagging)

    def explain(self, *, is_something_missing: bool) -> Decision | None:
        """Return the finding that servers do not answer. Something that is missing shows that even without a name."""
        if not self.has_missing_server and not (is_something_missing and self._call_roll(lambda: False)):
            return None
        if is_something_missing:
            self.call_known_servers()
        names = tuple(sorted(self.silent))
        listed = join_first_few(map(backtick, names))
        if len(names) != 1 and self.is_alone():
            said = (
                f"Server {backtick(self._own)} hears no other server of its cluster{f' ({listed})' if names else ''}."
            )
            change = "Either it is cut off, or the others are down. Ask another server, and check the routes."
            return Decision("server_isolated", said, "CLU-RD-002", change, servers=names)
        seen = f"Only {join_first_few(map(backtick, sorted(self.answered)))} answered."
        if not names:
            change = "Restore the server that is missing from that list. --system or --monitor shows its name."
            return Decision("server_down", "A server does not answer.", "CLU-INF-001", change).mark_as_inferred(seen)
        said = f"Servers {listed} do not answer." if names[1:] else f"Server {listed} does not answer."
        heard = [f"{backtick(name)} for {describe_duration(self.silent[name])}" for name in names if self.silent[name]]
        seen = f"No leader has heard from {join_first_few(heard)}." if heard else seen
        change = "Start or resume the server, or repair its routes. Do not restart another server until it is back."
        return Decision("server_down", said, "CLU-INF-001", change, evidence=seen, servers=names)


def _measure_silences(infos: dict[str, Fields]) -> dict[str, tuple[Nanos | None, str]]:
    """Return the shortest time since a leader heard each follower, or None if none ever did, with that group's key."""
    found: dict[str, tuple[Nanos | None, str]] = {}
    for key, info in infos.items():
        # Followers do not hear each other, so the times in a group without a leader mean nothing.
        for each in info["cluster"].get_object_array("replicas") if info["cluster"].get_string("leader") else ():
            name, active = each.get_string("name"), each.get_integer("active")
            silence = active if active > 0 or each.get_integer("current") else None
            shortest = found.get(name, (None, ""))[0]
            if shortest is None or (silence is not None and silence < shortest):
                found[name] = silence, key
    return found


def _is_doubtful(silence: Nanos | None, *, is_called: bool) -> bool:
    """Return whether only a second sample can tell if a server is silent."""
    if is_called:
        return silence is not None and silence < _SILENCE
    return silence is None or _SILENCE // 2 < silence < _SILENCE


def _read_lags(info: Fields) -> dict[str, int]:
    followers = (
        info["cluster"].get_object_array("replicas") if info["config"] and info["cluster"].get_string("leader") else []
    )
    return {each.get_string("name"): each.get_integer("lag") for each in followers if each.get_integer("lag") > 0}


def _find_lasting_lags(first: Fields, later: Fields) -> tuple[tuple[str, int], ...]:
    """Return the followers that, at the later sample, still lack entries that the leader had at the first."""
    added = later["state"].get_integer("last_seq") - first["state"].get_integer("last_seq")
    before = _read_lags(first)
    return tuple((name, lag) for name, lag in _read_lags(later).items() if name in before and lag > added)
