"""Lists every field of a reply that a simulated client reads, with the properties that judge it or the reason for none.

A field that nothing judges can be wrong in any run. A test therefore fails if a client reads a field that is missing
here. The clients that play vectors and traces are not listed, because M5 compares each of their replies as a whole.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple


class Unjudged(NamedTuple):
    """The reason why no checker judges a field."""

    reason: str


_TEXT: Final = Unjudged(
    "It explains a failure, or tells which one it was. The conformance vectors check the texts of errors."
)
_TOKEN: Final = Unjudged("The client only sends it back. The conformance vectors check its effect.")
_NORMALISED: Final = Unjudged("Servers fill in or normalise this setting. The conformance vectors check the result.")
_ADVISORY: Final = Unjudged("Only its presence and type are checked. The conformance vectors check its value.")

JUDGES: Final[Mapping[str, Mapping[str, str | Unjudged]]] = {
    # The keys are a module and a decoded type. Each inner key lists fields, and each text lists properties.
    "response.Response": {"error": "P4 M8", "seq": "P1 P2 P3 P5", "duplicate": "P6"},
    "account_audit._Streams": {"streams": "M5"},
    "account_audit._Stream": {"config": "M5"},
    "account_audit._Config": {"name num_replicas storage max_bytes": "M5"},
    "response.ResponseError": {"code": "P4 M8", "err_code": "M5", "description": _TEXT},
    "records.StreamTerms": {
        "retention discard max_msgs max_bytes max_age max_msgs_per_subject num_replicas": "M4",
        "subjects tags duplicate_window": _NORMALISED,
    },
    "records.ConsumerTerms": {
        "ack_policy ack_wait backoff max_deliver max_ack_pending max_waiting deliver_policy": "M4",
        "opt_start_seq filter_subject priority_policy ordered": "M4",
    },
    "info_responses.Counters": {
        "messages": "P8 P14 M5",
        "first_seq last_seq num_deleted": "P14 M5",
        "bytes": "P8 M5",
        "consumer_count": "M5",
    },
    "info_responses.StreamState": {"first_ts last_ts": "P14", "num_subjects": "P8"},
    "info_responses.Sequences": {"consumer_seq": "C12", "stream_seq": "C3 C10 C12"},
    "info_responses.Placement": {
        "leader": Unjudged("It names the server that answered, and selects the victim of a fault."),
        "raft_group": Unjudged("It only names the group in the records of real servers."),
        "replicas": "M3",
    },
    "info_responses.Peer": {"name peer": "M3"},
    "inspector._Stream": {"config": "M4", "state": "P8 P14", "cluster": "P14"},
    "inspector._Consumer": {
        "config paused": "M4",
        "delivered ack_floor num_ack_pending num_redelivered cluster": "C12",
        "num_pending": "C10",
    },
    "administrator._ConsumerInfo": {"ack_floor cluster": "C3", "num_ack_pending num_waiting": "C5"},
    "key_reader.Got": {"message error": "P15"},
    "key_reader.Found": {"seq": "P7 P15", "data": "P15"},
    "recorder._Info": {"cluster": Unjudged("It only selects the server to kill.")},
    "recorder._Streams": {"streams error": Unjudged("They only decide whether the recording may begin.")},
    "sender._Response": {
        "seq": Unjudged("It only selects the message to erase. P16 fails if the erased text remains."),
        "success": "P16",
    },
    "backup_client._Response": {"state": "M5", "config deliver_subject": _TOKEN},
    "tenants._Confirmation": {"data server": "accounts"},
    "tenants._Server": {"name": "accounts"},
    "stream_probe._Stream": {"config state cluster": "M5"},
    "stream_probe._Config": {
        "storage num_replicas max_bytes subjects": "M5",
        "name placement": Unjudged("Conflicting requests chose it, so any of their values is right."),
    },
    "stream_probe._State": {"messages bytes last_seq consumer_count": "M5"},
    "stream_probe._Group": {"leader replicas": "M5"},
    "stream_probe._Member": {"name current": "M5"},
    "stream_probe._Names": {"streams consumers": "M5"},
    "stream_probe._Stored": {"stream": "M5"},
    "stream_probe._Account": {"memory storage reserved_memory reserved_storage streams consumers api": "M5"},
    "stream_probe._Asked": {"total errors": "M5"},
    "stream_probe._Advisory": {
        "stream consumer action leader": "M5",
        "type id timestamp consumer_seq stream_seq deliveries reason replicas paused pause_until": _ADVISORY,
        "server client subject request response": _ADVISORY,
    },
    "surveyor._Names": {"total streams": "M5"},
    "surveyor._List": {"total streams": "M5"},
    "surveyor._Stream": {"config state": "M5"},
    "surveyor._Config": {"name": "M5"},
    "surveyor._State": {"num_subjects consumer_count": "M5"},
    "surveyor._Total": {"val": "M5"},
    "applications.AckMetadata": {
        "delivery": "C2 C5",
        "seq": "C1 C4 C6",
        "consumer_seq": "C7 C12",
        "pending": "C10",
        "stored": "P13",
    },
    # The headers that each module reads.
    "replica_reader.headers": {
        "Nats-Subject Nats-Time-Stamp": "R11",
        "Nats-Stream": Unjudged("It only tells a mirror's answer from the stream's own."),
    },
    "puller.headers": {"Nats-Pin-Id": _TOKEN},
    "varied_stream.headers": {"Nats-Pin-Id Nats-Consumer-Stalled Nats-Last-Consumer Nats-Last-Stream": _TOKEN},
}
