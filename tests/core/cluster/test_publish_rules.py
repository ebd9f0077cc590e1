"""A replicated stream answers a publish as a stream on a standalone server does (docs/lists/differences.md)."""

import json

import pytest

from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.support.cluster_net import Client, ClusterNet, cluster


class Publisher:
    """A client of a cluster with the replicated stream S."""

    def __init__(self) -> None:
        self.net: ClusterNet = cluster()
        self.client: Client = self.net.connect("n1")
        answer = self.client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "num_replicas": 3})
        assert "error" not in answer

    def ask(self, subject: str, **named: str) -> bytes:
        """Publish with headers, and return the reply inbox."""
        pairs = [(name.replace("_", "-").encode(), value.encode()) for name, value in named.items()]
        return self.client.ask(subject, b"x", headers.build(b"", pairs) if pairs else b"")

    def answers(self, *inboxes: bytes) -> list[int | str]:
        """Wait a second, and return the sequence of each publish or the code and text of its error."""
        self.net.run(SECOND)
        found: list[int | str] = []
        for inbox in inboxes:
            message = self.client.answer(inbox)
            assert message is not None
            answer = json.loads(message.payload)
            error = answer.get("error")
            found.append(answer["seq"] if error is None else f"{error['err_code']} {error['description']}")
        return found

    def store(self, subject: str, **named: str) -> int | str:
        """Publish, and return the sequence or the error."""
        return self.answers(self.ask(subject, **named))[0]


@pytest.mark.req("STR-EXP-007", "STR-EXP-006")
def test_wrong_last_msg_id_is_rejected_and_the_next_publish_succeeds() -> None:
    """The error is the same as on a standalone server, and the next publish is stored."""
    publisher = Publisher()
    assert publisher.store("s.a", Nats_Msg_Id="one") == 1
    assert publisher.store("s.a", Nats_Expected_Last_Msg_Id="two") == "10070 wrong last msg ID: one"
    assert publisher.store("s.a", Nats_Expected_Last_Msg_Id="one") == 2
    assert len(set(publisher.net.digests("S"))) == 1


@pytest.mark.req("STR-EXP-008")
def test_second_concurrent_conditional_publish_gets_wrong_last_sequence() -> None:
    """A condition is checked against the state in which the publish is applied, not against what is in flight."""
    publisher = Publisher()
    header = "Nats_Expected_Last_Subject_Sequence"
    both = [publisher.ask("s.a", **{header: "0"}), publisher.ask("s.a", **{header: "0"})]
    assert publisher.answers(*both) == [1, "10071 wrong last sequence: 1"]


@pytest.mark.req("CLU-PUB-007", "STR-PUB-008", "STR-PUB-007")
def test_publish_checks_run_in_the_standalone_order() -> None:
    """A replicated stream makes the same checks as a standalone stream, in the same order."""
    publisher = Publisher()
    assert publisher.store("s.a", Nats_Msg_Id="one") == 1
    broken = {"Nats_Msg_Id": "one", "Nats_Expected_Last_Sequence": "7", "Nats_TTL": "5", "Nats_Expected_Stream": "T"}
    found = []
    for name in ("Nats_Expected_Stream", "Nats_TTL", "Nats_Expected_Last_Sequence", ""):
        found.append(str(publisher.store("s.a", **broken)).partition(" ")[0])
        broken.pop(name, None)
    assert found == ["10060", "10166", "10071", "1"]


@pytest.mark.req("CLU-PUB-008")
def test_rejected_publish_takes_a_log_entry_but_no_sequence() -> None:
    """A rejected publish is committed like any other, and the next message gets the next sequence."""
    publisher = Publisher()
    assert publisher.store("s.a") == 1
    groups = publisher.net.find_raft_groups("/S-").values()
    agreed = [group.raft.commit for group in groups]
    for _ in range(3):
        assert publisher.store("s.a", Nats_Expected_Last_Sequence="7") == "10071 wrong last sequence: 1"
    assert [group.raft.commit for group in groups] == [commit + 3 for commit in agreed]
    assert publisher.store("s.a") == 2
    assert len(set(publisher.net.digests("S"))) == 1
