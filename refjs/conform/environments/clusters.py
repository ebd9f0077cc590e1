"""Adds the steps that operate a cluster to a draft, and removes from a trace what a cluster cannot repeat.

Replication must not change any reply, so the rehearsal stays on a standalone server. The replicas compare the state
that their monitoring shows. The rest of a replica's state shows only while it leads, so each change of servers is
followed by a change of leaders.
"""

from typing import Final, final

from msgspec import convert
from msgspec.structs import replace

from refjs.conform.environments import ending
from refjs.conform.environments.settings import map_consumer_config, omit_fields
from refjs.conform.generator import consumers, values
from refjs.conform.generator.draft import Draft
from refjs.conform.language.endpoint import api_endpoint_of_subject
from refjs.conform.traces.builder import Object
from refjs.conform.traces.differences import UNSETTLED
from refjs.conform.traces.replication import BRINGS_BACK, TAKES_DOWN, map_stream_config
from refjs.conform.traces.trace import REST, SERVERS, Connect, Disconnect, Disrupt, Operate, Request, Send, Step, Upload
from refjs.core.api_json.stream_config_request import STREAM_CONFIG

_OF_PLACEMENT: Final = ("num_replicas", "placement", "persist_mode")
_OF_OPERATORS: Final = (".LEADER.", ".PEER.", ".CANCEL_MOVE", ".SERVER.", ".ACCOUNT.")
_PLACING: Final = ("STREAM.CREATE", "STREAM.RESTORE", "STREAM.DELETE")
"""These requests lead to a new stream, for whose replicas every server must be running."""
_INFOS: Final = ("STREAM.INFO", "CONSUMER.INFO")
"""A play on a cluster repeats a stale reply to these requests, if their lanes begin with ``info``."""
_EXPECTED_ID: Final = "Nats-Expected-Last-Msg-Id"
"""A wrong value stalls a replicated stream of nats-server, so that the rest of the trace would test nothing."""
_NOT_UPDATED: Final = ("name", "subjects", "mirror", "sources", "storage", "sealed", *_OF_PLACEMENT)


@final
class ClusterOperator:
    """Operates the cluster of ``draft``."""

    def __init__(self, draft: Draft) -> None:
        self._draft = draft
        self._down = ""
        self._small = ""
        """The stream that has been scaled down."""

    def adapt_step(self, step: Step) -> list[Step]:
        """Return the steps that replace a step of a standalone trace."""
        if isinstance(step, Connect | Disconnect | Send) or (self._down and isinstance(step, Upload)):
            return []
        step = replace(step, client="")
        if not isinstance(step, Request):
            return [step]
        endpoint = api_endpoint_of_subject(step.subject)
        if any(each in f".{endpoint}." for each in _OF_OPERATORS) or (self._down and endpoint in _PLACING):
            return []
        if endpoint in _INFOS and step.lane and not step.lane.startswith((REST, "info")):
            step = replace(step, lane=f"info_{step.lane}")
        last_ids = [
            host.replica.stream.last_msg_id.decode(errors="replace") for host in self._draft.existing_streams().values()
        ]
        if step.headers.get(_EXPECTED_ID) and {step.headers[_EXPECTED_ID]} != set(last_ids):
            step = replace(step, headers={key: step.headers[key] for key in step.headers if key != _EXPECTED_ID})
        step = map_stream_config(step, lambda config: omit_fields(config, *_OF_PLACEMENT))
        return [map_consumer_config(step, _make_consumer_outlast_elections)]

    def _operate(self, action: str, stream: str, **fields: object) -> None:
        step = {"at": self._draft.now, "lane": self._draft.lane("operate"), "action": action, "stream": stream}
        self._draft.add(convert(step | fields, Operate))

    def compare_replicas(self) -> None:
        """Require that the replicas of each stream and its consumers have the same state."""
        for name in ending.visit_streams(self._draft):
            self._operate("compare", name)

    def hand_over(self, server: str = "") -> None:
        """Make ``server``, or any running server, the leader of each stream and consumer."""
        draft = self._draft
        server = server or draft.pick(*(each for each in SERVERS if each != self._down))
        ending.cancel_waiting_pulls(draft)  # A correct cluster may lose them with their leader.
        for name in ending.visit_streams(draft):
            for consumer in ("", *consumers.find_existing_consumers(draft)):
                self._operate("lead", name, consumer=consumer, server=server)

    def change_leaders(self) -> None:
        """Change all leaders, and read what the new ones have."""
        self.compare_replicas()
        self.hand_over()
        ending.read_everything(self._draft)

    def scale_down(self) -> None:
        """Take replicas from a stream, and sometimes move the others."""
        draft = self._draft
        streams = draft.existing_streams().items()
        if unsealed := [name for name, host in streams if not host.replica.stream.config.sealed]:
            self._small, replicas = draft.pick(unsealed[0], *unsealed), draft.pick(1, 1, 2)
            self._scale(self._small, replicas)
            # nats-server replaces the only peer of a stream with an empty one.
            if action := draft.pick("", "move", *(["remove peer"] * 2 if replicas > 1 else ["", ""])):
                server = draft.pick("leader", "follower") if replicas > 1 else "leader"
                self._operate(action, self._small, server=server)
            ending.read_state(draft)

    def scale_up(self) -> None:
        """Give the stream its replicas back. The new ones catch up by snapshot, and then one of them leads."""
        if self._small:
            self._scale(self._small, len(SERVERS))
            self._small = ""
            self.change_leaders()

    def _scale(self, name: str, replicas: int) -> None:
        """Scale a stream, often in an update that also adds a subject or changes another setting."""
        draft = self._draft
        ending.cancel_waiting_pulls(draft)
        draft.stream_name, subject = name, f"u%.{len(draft.steps)}"
        config, subjects = draft.config, draft.config.get("subjects")
        if not config or draft.stream is None or draft.happens(0.3):
            self._operate("scale", name, replicas=replicas)
            return
        if isinstance(subjects, list) and draft.happens(0.6):
            config = config | {"subjects": [*subjects, subject]}
        else:
            config = values.change_fields(draft, STREAM_CONFIG, config, 0.3, _NOT_UPDATED)
        if draft.retry_until_accepted(lambda: draft.ask(f"STREAM.UPDATE.{name}", config, UNSETTLED)):
            draft.configs["", name] = config
            self._operate("scale", name, replicas=replicas, is_combined=True)
            if subject in str(config):
                draft.publish(subject, "x")
        else:
            self._operate("scale", name, replicas=replicas)
        ending.wait_for_copies(draft)

    def disrupt(self, fault: str, server: str) -> None:
        """Disrupt a server that leads or that follows. A server that has come back takes the lead."""
        draft = self._draft
        if fault in (*TAKES_DOWN, "pause"):
            self.hand_over(draft.pick(server, SERVERS[0], SERVERS[0]))
        ending.cancel_waiting_pulls(draft)
        draft.add(convert({"at": draft.now, "lane": draft.lane("disrupt"), "fault": fault, "server": server}, Disrupt))
        self._down = server if fault in TAKES_DOWN else ""
        if fault in BRINGS_BACK:
            self.compare_replicas()
            self.hand_over(server)
        ending.read_everything(draft)


def _make_consumer_outlast_elections(config: Object) -> Object:
    """Make a consumer durable, so that it has replicas, and give it a timer that outlasts the elections."""
    config = omit_fields(config, "num_replicas")
    if config.get("name") and not config.get("durable_name"):
        config["durable_name"] = config["name"]
    if not config.get("ack_wait") and config.get("ack_policy", "none") != "none":
        config["ack_wait"] = values.HOUR
    return config
