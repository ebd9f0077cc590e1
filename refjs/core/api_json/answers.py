"""JetStream API responses, encoded with the same JSON fields and field order as nats-server (STR-API-023).

Every response starts with its ``type`` field. The specification of each response determines whether an unset field is
omitted or written as zero. The JSON field order does not depend on the attribute order of the Python classes.
"""

from base64 import b64encode
from typing import Final, NamedTuple

from refjs.core.api_json.cluster_json import cluster_info_json
from refjs.core.api_json.config_json import consumer_config_json, source_info_json, stream_config_json
from refjs.core.errors.table import ApiError
from refjs.core.types.config import StreamConfig
from refjs.core.types.json_text import encode_string_array, encode_string_map, quote
from refjs.core.types.message import StoredMessage
from refjs.core.types.records import (
    NEVER,
    AccountInfo,
    AccountLimitsInfo,
    ConsumerInfo,
    GroupInfo,
    PinnedClient,
    SequenceInfo,
    StreamInfo,
    StreamState,
)
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.time_text import format_time
from refjs.core.types.units import Nanos, Seq

_TYPE: Final = "io.nats.jetstream.api.v1."

_ZEROS: Final = {
    "stream_info_response": ',"total":0,"offset":0,"limit":0',
    "stream_names_response": ',"total":0,"offset":0,"limit":0,"streams":null',
    "stream_list_response": ',"total":0,"offset":0,"limit":0,"streams":[]',
    "stream_purge_response": ',"purged":0',
    "consumer_names_response": ',"total":0,"offset":0,"limit":0,"consumers":[]',
    "consumer_list_response": ',"total":0,"offset":0,"limit":0,"consumers":[]',
    "stream_restore_response": ',"deliver_subject":""',
    "consumer_reset_response": ',"reset_seq":0',
    "consumer_pause_response": ',"paused":false,"pause_until":"0001-01-01T00:00:00Z"',
}
"""The zero-valued fields that an error response includes in addition to the error, by response type (STR-API-030)."""

_LONGEST: Final[Nanos] = (1 << 63) - 1
"""The longest duration that a response can report, because clients parse durations as signed 64-bit integers."""


class Page(NamedTuple):
    """The paging fields of a list response: the total count, the offset and the page size limit (STR-API-014)."""

    total: int
    offset: int
    limit: int


NO_PAGE: Final = Page(0, 0, 0)
"""The paging fields of a response that contains no list."""


def encode_error_response(kind: str, error: ApiError) -> bytes:
    """Encode an error response of type ``kind`` (ERR-GEN-001)."""
    return _encode_typed_response(kind, f',"error":{error.to_json()}{_ZEROS.get(kind, "")}')


def encode_meta_rescue_error(error: ApiError, server: str, server_id: str) -> bytes:
    """Encode the error response to a request to lower the quorum size of the meta group (CLU-MET-010)."""
    named = f',"server":{quote(server)},"server_id":{quote(server_id)}'
    return _encode_typed_response("meta_rescue_response", f',"error":{error.to_json()}{named}')


def meta_rescue(server: str, server_id: str, before: int, quorum: int) -> bytes:
    """Encode the response which confirms that the meta group's quorum size was lowered (CLU-MET-010)."""
    members = f',"server":{quote(server)},"server_id":{quote(server_id)},"prev_quorum":{before},"new_quorum":{quorum}'
    return _encode_typed_response("meta_rescue_response", members)


def success(kind: str) -> bytes:
    """Encode a response that contains only its type and ``"success":true``."""
    return _encode_typed_response(kind, ',"success":true')


# -- publishing ------------------------------------------------------------------------------------------------------


def pub_ack_prefix(stream: str, domain: str) -> bytes:
    """Return the constant prefix of a stream's publish acks, which ends before the sequence number (STR-PUB-002)."""
    where = f'"domain":{quote(domain)},' if domain else ""
    return f'{{"stream":{quote(stream)},{where}"seq":'.encode()


def encode_pub_ack_error(stream: str, error: ApiError) -> bytes:
    """Encode the error response for a rejected publish to ``stream`` (ERR-GEN-002)."""
    return f'{{"error":{error.to_json()},"stream":{quote(stream)},"seq":0}}'.encode()


# -- streams ---------------------------------------------------------------------------------------------------------


def encode_stream_create_response(info: StreamInfo, profile: ReleaseBehaviour, *, did_create: bool = True) -> bytes:
    """Encode the response to a STREAM.CREATE request (STR-CRT-002)."""
    return _encode_typed_response(
        "stream_create_response", f",{_stream_info_json(info, profile)}" + (',"did_create":true' if did_create else "")
    )


def encode_restore_complete_response(info: StreamInfo, profile: ReleaseBehaviour) -> bytes:
    """Encode the final response of a successful stream restore (STR-RST-002)."""
    if info.cluster is None:  # A standalone nats-server leaves out the status of a mirror and of sources.
        info = StreamInfo(info.config, info.created, info.state, info.ts)
    return _encode_typed_response("stream_create_response", "," + _stream_info_json(info, profile))


def encode_stream_snapshot_response(config: StreamConfig, state: StreamState) -> bytes:
    """Encode the response to a STREAM.SNAPSHOT request (STR-SNAP-001)."""
    return _encode_typed_response(
        "stream_snapshot_response", f',"config":{stream_config_json(config, None)},"state":{stream_state_json(state)}'
    )


def encode_stream_restore_response(deliver_subject: str) -> bytes:
    """Encode the STREAM.RESTORE response, which names the subject for uploading the backup (STR-RST-001)."""
    return _encode_typed_response("stream_restore_response", f',"deliver_subject":{quote(deliver_subject)}')


def encode_stream_update_response(
    info: StreamInfo, profile: ReleaseBehaviour, *, domain: str = "", kind: str = "stream_update_response"
) -> bytes:
    """Encode the STREAM.UPDATE response, or another response type with the same fields (STR-UPD-010)."""
    return _encode_typed_response(kind, "," + _stream_info_json(info, profile, _domain_json(domain)))


def stream_info(info: StreamInfo, page: Page, profile: ReleaseBehaviour, *, leader: str, domain: str = "") -> bytes:
    """Encode the response to a STREAM.INFO request (STR-INF-001).

    ``page`` holds the paging fields for the list of subjects.
    """
    placed = _domain_json(domain) + (f',"cluster":{{"leader":{quote(leader)}}}' if info.cluster is None else "")
    alternates = _alternates_json(info, domain)
    return _encode_typed_response(
        "stream_info_response", f"{_paging_json(page)},{_stream_info_json(info, profile, placed, alternates)}"
    )


def stream_names(page: Page, names: list[str], *, clustered: bool = False) -> bytes:
    """Encode one page of stream names, with an empty page written as ``null`` (STR-INF-010).

    A cluster writes ``[]`` instead if the page is empty only because of its offset.
    """
    shown = encode_string_array(names) if names or (clustered and page.total) else "null"
    return _encode_typed_response("stream_names_response", f'{_paging_json(page)},"streams":{shown}')


def stream_list_item_json(info: StreamInfo, profile: ReleaseBehaviour) -> bytes:
    """Encode one stream for a STREAM.LIST response, without the server version in its metadata (STR-CFG-037)."""
    return f"{{{_stream_info_json(info, None if profile.versioned_assets else profile)}}}".encode()


def encode_stream_list_response(items: list[bytes], page: Page, missing: list[str], offline: dict[str, str]) -> bytes:
    """Encode one page of a STREAM.LIST response (STR-INF-011).

    Each element of ``items`` was encoded by ``stream_list_item_json``, possibly on another server. ``missing`` lists
    the streams on the page for which no server replied in time. ``offline`` maps each offline stream to the reason why
    it is offline (STR-INF-013).
    """
    shown = b",".join(items).decode()
    absent = f',"missing":[{",".join([quote(name) for name in missing])}]' if missing else ""
    absent += f',"offline":{encode_string_map(offline)}' if offline else ""
    return _encode_typed_response("stream_list_response", f'{_paging_json(page)},"streams":[{shown}]{absent}')


def encode_stream_purge_response(count: int) -> bytes:
    """Encode the response to a STREAM.PURGE request (STR-PRG-002)."""
    return _encode_typed_response("stream_purge_response", f',"success":true,"purged":{count}')


def encode_stream_msg_get_response(message: StoredMessage, *, no_headers: bool = False) -> bytes:
    """Encode the STREAM.MSG.GET response, omitting empty headers and an empty payload (STR-MGET-001)."""
    subject = quote(message.subject.decode(errors="replace"))
    block, payload = message.headers(), message.payload()
    headers = f',"hdrs":"{b64encode(block).decode()}"' if block and not no_headers else ""
    data = f',"data":"{b64encode(payload).decode()}"' if payload else ""
    time = format_time(message.ts)
    shown = f'{{"subject":{subject},"seq":{message.seq}{headers}{data},"time":"{time}"}}'
    return _encode_typed_response("stream_msg_get_response", f',"message":{shown}')


# -- consumers -------------------------------------------------------------------------------------------------------


def consumer(kind: str, info: ConsumerInfo, profile: ReleaseBehaviour) -> bytes:
    """Encode the response to a CONSUMER.CREATE or CONSUMER.INFO request (CON-API-011)."""
    return _encode_typed_response(kind, "," + consumer_info_fields(info, profile))


def encode_consumer_reset_response(info: ConsumerInfo, seq: Seq, profile: ReleaseBehaviour) -> bytes:
    """Encode the CONSUMER.RESET response, which includes the sequence at which delivery resumes (CON-RST-001)."""
    return _encode_typed_response(
        "consumer_reset_response", f',{consumer_info_fields(info, profile)},"reset_seq":{seq}'
    )


def encode_consumer_unpin_response() -> bytes:
    """Encode the response to a CONSUMER.UNPIN request (CON-PRI-004)."""
    return _encode_typed_response("consumer_unpin_response", "")


def encode_consumer_names_response(page: Page, names: list[str]) -> bytes:
    """Encode one page of consumer names (CON-API-014)."""
    return _encode_typed_response(
        "consumer_names_response", f'{_paging_json(page)},"consumers":{encode_string_array(names)}'
    )


def encode_consumer_list_response(page: Page, infos: list[ConsumerInfo], missing: list[str] | None = None) -> bytes:
    """Encode one page of a CONSUMER.LIST response, without the server version in the metadata (CON-API-015)."""
    shown = ",".join([f"{{{consumer_info_fields(info)}}}" for info in infos])
    absent = f',"missing":{encode_string_array(missing)}' if missing else ""
    return _encode_typed_response("consumer_list_response", f'{_paging_json(page)},"consumers":[{shown}]{absent}')


def consumer_pause(until: Nanos | None, now: Nanos) -> bytes:
    """Encode the response to a CONSUMER.PAUSE request (CON-PAU-001)."""
    shown = format_time(NEVER if until is None else until)
    if until is None or until <= now:
        return _encode_typed_response("consumer_pause_response", f',"paused":false,"pause_until":"{shown}"')
    members = f',"paused":true,"pause_until":"{shown}","pause_remaining":{min(until - now, _LONGEST)}'
    return _encode_typed_response("consumer_pause_response", members)


# -- the account -----------------------------------------------------------------------------------------------------


def encode_account_info(info: AccountInfo, profile: ReleaseBehaviour) -> bytes:
    """Encode the response to an account info request (STR-API-020)."""
    level = f'"level":{profile.api_level},' if profile.api_level else ""
    tiers = ",".join([f"{quote(name)}:{{{_account_usage_json(tier)}}}" for name, tier in info.tiers.items()])
    return _encode_typed_response(
        "account_info_response",
        f",{_account_usage_json(info)}{_domain_json(info.domain)}"
        f',"api":{{{level}"total":{info.api_total},"errors":{info.api_errors}}}'
        + (f',"tiers":{{{tiers}}}' if tiers else ""),
    )


def _account_usage_json(info: AccountInfo) -> str:
    return (
        f'"memory":{info.memory},"storage":{info.storage}'
        f',"reserved_memory":{info.reserved_memory},"reserved_storage":{info.reserved_storage}'
        f',"streams":{info.streams},"consumers":{info.consumers},"limits":{_account_limits_json(info.limits)}'
    )


# -- shared fields ---------------------------------------------------------------------------------------------------


def _encode_typed_response(kind: str, members: str) -> bytes:
    """Encode a response of type ``kind`` from JSON fields that each start with a comma."""
    return f'{{"type":"{_TYPE}{kind}"{members}}}'.encode()


def _paging_json(page: Page) -> str:
    return f',"total":{page.total},"offset":{page.offset},"limit":{page.limit}'


def _domain_json(domain: str) -> str:
    return f',"domain":{quote(domain)}' if domain else ""


def _alternates_json(info: StreamInfo, domain: str) -> str:
    """Encode the ``alternates`` field, which lists a stream and its mirrors (STR-INF-014)."""
    if info.cluster is None or not info.alternates:
        return ""
    where = f'{_domain_json(domain)},"cluster":{quote(info.cluster.cluster)}'
    return ',"alternates":[' + ",".join([f'{{"name":{quote(name)}{where}}}' for name in info.alternates]) + "]"


def _stream_info_json(
    info: StreamInfo, profile: ReleaseBehaviour | None, placed: str = "", alternates: str = ""
) -> str:
    """Encode the JSON fields of a stream info.

    ``placed`` holds the already encoded fields that describe the stream's location. If ``profile`` is None, the server
    version is not added to the stream's metadata.
    """
    config = stream_config_json(info.config, profile)
    placed += _cluster_field_json(info.cluster, profile)
    return (
        f'"config":{config},"created":"{format_time(info.created)}","state":{stream_state_json(info.state)}{placed}'
        f'{_mirror_and_sources_json(info)}{alternates},"ts":"{format_time(info.ts)}"'
    )


def _mirror_and_sources_json(info: StreamInfo) -> str:
    mirror = "" if info.mirror is None else f',"mirror":{source_info_json(info.mirror)}'
    shown = ",".join([source_info_json(source) for source in info.sources])
    return mirror + (f',"sources":[{shown}]' if shown else "")


def _cluster_field_json(group: GroupInfo | None, profile: ReleaseBehaviour | None) -> str:
    """Encode the ``cluster`` field, or return an empty string on a standalone server."""
    shows_accounts = profile is None or profile.shows_leader_since
    return "" if group is None else f',"cluster":{cluster_info_json(group, shows_accounts=shows_accounts)}'


def stream_state_json(state: StreamState) -> str:
    """Encode a stream's state as JSON, omitting ``num_subjects`` and ``num_deleted`` if they are zero (STR-INF-002)."""
    subjects = f',"subjects":{{{state.subjects}}}' if state.subjects else ""
    deleted = f',"deleted":[{state.deleted}]' if state.deleted else ""
    lost = f',"lost":{{{state.lost}}}' if state.lost else ""
    return (
        f'{{"messages":{state.messages},"bytes":{state.bytes}'
        f',"first_seq":{state.first_seq},"first_ts":"{format_time(state.first_ts)}"'
        f',"last_seq":{state.last_seq},"last_ts":"{format_time(state.last_ts)}"'
        f"{_optional_count_json('num_subjects', state.num_subjects)}{subjects}"
        f"{_optional_count_json('num_deleted', state.num_deleted)}{deleted}"
        f'{lost},"consumer_count":{state.consumer_count}}}'
    )


def consumer_info_fields(info: ConsumerInfo, profile: ReleaseBehaviour | None = None, *, config: bool = True) -> str:
    """Encode the JSON fields of a consumer info.

    The consumer's configuration is included if ``config`` is true. If ``profile`` is None, the server version is not
    added to the consumer's metadata.
    """
    placed = _cluster_field_json(info.cluster, profile)
    bound = ',"push_bound":true' if info.push_bound else ""
    paused = f',"paused":true,"pause_remaining":{min(info.pause_remaining, _LONGEST)}' if info.pause_remaining else ""
    shown = f',"config":{consumer_config_json(info.config, profile)}' if config else ""
    return (
        f'"stream_name":{quote(info.stream_name)},"name":{quote(info.name)},"created":"{format_time(info.created)}"'
        f'{shown},"delivered":{_sequence_info_json(info.delivered)},"ack_floor":{_sequence_info_json(info.ack_floor)}'
        f',"num_ack_pending":{info.num_ack_pending},"num_redelivered":{info.num_redelivered}'
        f',"num_waiting":{info.num_waiting},"num_pending":{info.num_pending}{placed}{bound}{paused}'
        f',"ts":"{format_time(info.ts)}"'
        f"{_priority_groups_json(info.pinned)}"
    )


def _priority_groups_json(pinned: PinnedClient | None) -> str:
    if pinned is None:
        return ""
    client = f',"pinned_client_id":{quote(pinned.pin)}' if pinned.pin else ""
    since = format_time(NEVER if pinned.since is None else pinned.since)
    return f',"priority_groups":[{{"group":{quote(pinned.group)}{client},"pinned_ts":"{since}"}}]'


def _sequence_info_json(pair: SequenceInfo) -> str:
    active = f',"last_active":"{format_time(pair.last_active)}"' if pair.last_active else ""
    return f'{{"consumer_seq":{pair.consumer_seq},"stream_seq":{pair.stream_seq}{active}}}'


def _account_limits_json(limits: AccountLimitsInfo) -> str:
    required = "true" if limits.max_bytes_required else "false"
    return (
        f'{{"max_memory":{limits.max_memory},"max_storage":{limits.max_storage}'
        f',"max_streams":{limits.max_streams},"max_consumers":{limits.max_consumers}'
        f',"max_ack_pending":{limits.max_ack_pending}'
        f',"memory_max_stream_bytes":{limits.memory_max_stream_bytes}'
        f',"storage_max_stream_bytes":{limits.storage_max_stream_bytes},"max_bytes_required":{required}}}'
    )


def _optional_count_json(name: str, value: int) -> str:
    return f',"{name}":{value}' if value else ""
