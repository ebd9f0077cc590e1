"""Which servers bootstrap a cluster, and which servers are incompatible."""

from dataclasses import replace

import pytest

from refjs.core.cluster.routes.bootstrap import Bootstrap
from refjs.core.cluster.routes.hello import NOT_REFJS_TEXT, Hello, incompatibility_reason


class Talk:
    """Servers that connect one after another, each with its configured routes."""

    def __init__(self, **routes: str) -> None:
        self.routes = {name: words.split() for name, words in routes.items()}
        self.minds = {name: Bootstrap(name) for name in routes}
        self.said = {name: Hello(name, name, jetstream=True, initial_members=(name,)) for name in routes}
        self.founded: dict[str, tuple[str, ...]] = {}

    def meet(self, *there: str) -> dict[str, tuple[str, ...]]:
        """Exchange handshakes among the servers ``there`` until they converge. Return each one's initial members."""
        before: list[Hello] = []
        while before != list(self.said.values()):
            before = list(self.said.values())
            for name in there:
                self._consider(name, there)
        return self.founded

    def _consider(self, name: str, there: tuple[str, ...]) -> None:
        if name in self.founded:
            return
        mind = self.minds[name]
        reached = [self.said[other] for other in there if other != name]
        positions = [self.said[other] if other in there else None for other in self.routes[name]]
        members = mind.choose_initial_members(reached, positions)
        if members:
            self.founded[name] = members
        self.said[name] = replace(self.said[name], initial_members=mind.initial_members)


@pytest.mark.req("CLU-MET-003")
@pytest.mark.parametrize(
    "routes",
    [
        {"a": "a b c", "b": "a b c", "c": "a b c"},
        {"a": "b c", "b": "a c", "c": "a b"},
        {"a": "b", "b": "c", "c": "a"},
        {"a": "a", "b": "a", "c": "b"},
    ],
    ids=["all", "others", "ring", "chain"],
)
def test_servers_agree_on_initial_members_for_any_route_topology(routes: dict[str, str]) -> None:
    """Whatever routes are configured, all servers choose the same members once all of them are running."""
    assert Talk(**routes).meet("a", "b", "c") == dict.fromkeys("abc", ("a", "b", "c"))


@pytest.mark.req("CLU-MET-003")
def test_cluster_is_not_bootstrapped_while_a_server_is_missing() -> None:
    """Two servers of three wait for the third, because it might know of an existing cluster."""
    talk = Talk(a="a b c", b="a b c", c="a b c")
    assert talk.meet("a", "b") == {}
    assert talk.meet("a", "b", "c") == dict.fromkeys("abc", ("a", "b", "c"))


@pytest.mark.req("CLU-MET-003")
def test_a_seed_waits_for_another_server() -> None:
    """A server whose routes lead only to itself, or to no running server, does not form a cluster of one."""
    talk = Talk(seed="seed", b="seed", c="b")
    assert talk.meet("seed") == {}
    assert talk.meet("b") == {}
    assert talk.meet("seed", "b") == dict.fromkeys(("seed", "b"), ("b", "seed"))


def test_server_that_meets_an_existing_member_does_not_bootstrap() -> None:
    """A new or wiped server waits until the existing cluster admits it."""
    mind = Bootstrap("c")
    member = Hello("a", "a", jetstream=True, bootstrapped=True, initial_members=("a", "b", "c"))
    fresh = Hello("b", "b", jetstream=True, initial_members=("a", "b", "c"))
    assert mind.choose_initial_members([member, fresh], [member, fresh]) == ()


def test_servers_without_jetstream_are_not_initial_members() -> None:
    """A route to a server without JetStream does not count for the bootstrap."""
    other = Hello("b", "b")
    assert Bootstrap("a").choose_initial_members([other], [other]) == ("a",)


OURS = Hello("IDA", "a", "C", route="h:8")
ALIKE = 'Remote server has a duplicate name: "a" is at h:7 and at h:8; give one of them another server_name'


@pytest.mark.parametrize(
    ("theirs", "reason"),
    [
        (Hello("IDB", "b", "C"), ""),
        (Hello("IDB", "b", "D", dynamic=True), ""),
        (Hello("IDB", "b", "C", protocol=0), NOT_REFJS_TEXT),
        (Hello("IDB", "b", "C", protocol=7), "version 7 of refjs's route protocol is incompatible with version 2"),
        (Hello("IDB", "b", "D"), 'Rejecting connection, cluster name "D" does not match "C"'),
        (Hello("IDB", "a", "C", route="h:7"), ALIKE),
        (Hello("", "b", "C"), "a server must have an ID and a name without spaces"),
    ],
)
def test_incompatible_route_is_rejected_with_a_reason(theirs: Hello, reason: str) -> None:
    """A route is accepted if the server name, protocol and cluster name are compatible, or else gets a reason."""
    assert incompatibility_reason(OURS, theirs) == reason
