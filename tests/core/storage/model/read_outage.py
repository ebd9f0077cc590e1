"""An outage in which disks fail every read. No byte changes, so no message may be lost."""

import json
from contextlib import suppress

from refjs.core.storage.disk import Unreadable
from refjs.core.types.units import SECOND
from tests.core.storage.model import judge
from tests.core.storage.model.contents import Contents, Message
from tests.core.storage.model.schedule import Draws
from tests.core.storage.model.session import Session
from tests.support.cluster_net import Client


def play_read_outage(run: Session, names: list[str], draws: Draws) -> None:
    """Let the reads of the servers ``names`` fail for a while, from some point of a restart or of a request."""
    servers, lines_before = run.servers, len(run.servers.lines)
    phase, reads = draws.choice(["running", "restarted", "starting"]), draws.choice([0, 0, 3, 20, 100])
    run.note(phase)
    if phase != "running":  # A running server has the newest messages and index pages in memory.
        for name in names:
            servers.kill(name)
    if phase == "restarted":
        run.start_all()
    for name in names:
        servers.drives[name].reads_left = draws.below(reads + 1)
        if name not in servers.nodes:
            with suppress(Unreadable):  # A real server tries again until it can read its metadata.
                servers.start(name)
    servers.run(SECOND)
    outcomes = _send_requests(run, servers.connect(servers.serving()), draws) if servers.serving() else [run.model]
    servers.run(draws.choice([2, 5, 25]) * SECOND)
    for drive in servers.drives.values():
        drive.reads_left = -1
    run.start_all()
    servers.run(3 * SECOND)
    servers.settle()
    leader = servers.hosts()[run.client.server]
    run.model = next((each for each in outcomes if judge.matches(leader, each)), outcomes[0])
    run.stored |= run.model.messages
    assert not [line.text for _, line in servers.lines[lines_before:] if " lost" in line.text], "a loss is logged"
    if "outage" in leader.replica.consumers:
        assert run.client.api("CONSUMER.DELETE.S.outage")["success"]
    run.check_all()
    assert all(servers.run_until(lambda name=name: servers.health(name)[0] == 200) for name in names)  # type: ignore[misc]


def _send_requests(run: Session, client: Client, draws: Draws) -> list[Contents]:
    """Read messages and make one change. Return the contents that the stream may have afterwards."""
    model = run.model
    seq = draws.choice(sorted(model.messages)) if model.messages else 0
    client.sub("outage")
    config = {"name": "outage", "ack_policy": "none", "deliver_subject": "outage", "inactive_threshold": 10**15}
    client.ask("$JS.API.CONSUMER.CREATE.S.outage", json.dumps({"stream_name": "S", "config": config}).encode())
    client.ask("$JS.API.STREAM.MSG.GET.S", b'{"seq": %d}' % seq)
    client.ask("$JS.API.STREAM.INFO.S", b'{"deleted_details": true, "subjects_filter": ">"}')
    changed = model.copy()
    if not model.is_predictive or any(model.config.get(each) for each in ("sealed", "deny_delete")):
        return [model]
    if seq and draws.happens(50):
        del changed.messages[seq]
        body = {"seq": seq, "no_erase": draws.happens(50)}
        answer = client.request("$JS.API.STREAM.MSG.DELETE.S", json.dumps(body).encode())
    else:
        message = Message(model.messages[seq].subject if seq else b"s.outage", b"", b"")
        changed.publish(message)
        answer = client.request(message.subject.decode(), message.payload)
    if answer is None or not answer.payload:
        return [model, changed]
    return [model] if "error" in json.loads(answer.payload) else [changed]
