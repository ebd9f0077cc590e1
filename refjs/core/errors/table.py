"""Every error that the JetStream API can return for a request or a publish.

The errors are sorted by error code and named after the corresponding NATS errors. Functions return API errors as
ordinary values and never raise them. An error description can contain placeholders in braces, which ``ApiError.filled``
replaces with values. A test checks that this error table matches the table in docs/spec/errors.md.
"""

from typing import Final, NamedTuple

from refjs.core.types.json_text import quote


class ApiError(NamedTuple):
    """An API error, with an HTTP-style status, an error code for clients, and a description (ERR-GEN-003)."""

    status: int
    code: int
    text: str

    def filled(self, *values: str | int) -> ApiError:
        """Return a copy of this error with its placeholders replaced by ``values``, from left to right."""
        first, *rest = self.text.split("{")
        assert len(rest) == len(values), f"{self.text!r} does not take {len(values)} values"
        text = first + "".join(f"{value}{part.partition('}')[2]}" for value, part in zip(values, rest, strict=True))
        return ApiError(self.status, self.code, text)

    def has_same_error_code(self, row: ApiError) -> bool:
        """Return whether this error has the same error code as ``row``, regardless of the description."""
        return self.code == row.code

    def to_json(self) -> str:
        """Encode this error as the ``error`` object of a response, omitting an empty description (ERR-GEN-001)."""
        description = f',"description":{quote(self.text)}' if self.text else ""
        return f'{{"code":{self.status},"err_code":{self.code}{description}}}'


ACCOUNT_RESOURCES_EXCEEDED: Final = ApiError(400, 10002, "resource limits exceeded for account")
BAD_REQUEST: Final = ApiError(400, 10003, "bad request")
CLUSTER_INCOMPLETE: Final = ApiError(503, 10004, "incomplete results")
CLUSTER_NO_PEERS: Final = ApiError(400, 10005, "{err}")
CLUSTER_NOT_ACTIVE: Final = ApiError(500, 10006, "JetStream not in clustered mode")
CLUSTER_NOT_ASSIGNED: Final = ApiError(500, 10007, "JetStream cluster not assigned to this server")
CLUSTER_NOT_AVAIL: Final = ApiError(503, 10008, "JetStream system temporarily unavailable")
CLUSTER_NOT_LEADER: Final = ApiError(500, 10009, "JetStream cluster can not handle request")
CLUSTER_REQUIRED: Final = ApiError(503, 10010, "JetStream clustering support required")
CLUSTER_TAGS: Final = ApiError(400, 10011, "tags placement not supported for operation")
CONSUMER_CREATE: Final = ApiError(500, 10012, "{err}")
CONSUMER_NAME_EXIST: Final = ApiError(400, 10013, "consumer name already in use")
CONSUMER_NOT_FOUND: Final = ApiError(404, 10014, "consumer not found")
SNAPSHOT_DELIVER_SUBJECT_INVALID: Final = ApiError(400, 10015, "deliver subject not valid")
CONSUMER_DURABLE_NAME_NOT_IN_SUBJECT: Final = ApiError(
    400, 10016, "consumer expected to be durable but no durable name set in subject"
)
CONSUMER_DURABLE_NAME_NOT_MATCH_SUBJECT: Final = ApiError(
    400, 10017, "consumer name in subject does not match durable name in request"
)
CONSUMER_DURABLE_NAME_NOT_SET: Final = ApiError(
    400, 10018, "consumer expected to be durable but a durable name was not set"
)
CONSUMER_EPHEMERAL_WITH_DURABLE_IN_SUBJECT: Final = ApiError(
    400, 10019, "consumer expected to be ephemeral but detected a durable name set in subject"
)
CONSUMER_EPHEMERAL_WITH_DURABLE_NAME: Final = ApiError(
    400, 10020, "consumer expected to be ephemeral but a durable name was set in request"
)
STREAM_EXTERNAL_API_OVERLAP: Final = ApiError(
    400, 10021, "stream external api prefix {prefix} must not overlap with {subject}"
)
STREAM_EXTERNAL_DEL_PREFIX_OVERLAPS: Final = ApiError(
    400, 10022, "stream external delivery prefix {prefix} overlaps with stream subject {subject}"
)
INSUFFICIENT_RESOURCES: Final = ApiError(503, 10023, "insufficient resources")
STREAM_INVALID_EXTERNAL_DELIVERY_SUBJ: Final = ApiError(
    400, 10024, "stream external delivery prefix {prefix} must not contain wildcards"
)
INVALID_JSON: Final = ApiError(400, 10025, "invalid JSON: {err}")
MAXIMUM_CONSUMERS_LIMIT: Final = ApiError(400, 10026, "maximum consumers limit reached")
MAXIMUM_STREAMS_LIMIT: Final = ApiError(400, 10027, "maximum number of streams reached")
MEMORY_RESOURCES_EXCEEDED: Final = ApiError(500, 10028, "insufficient memory resources available")
MIRROR_CONSUMER_SETUP_FAILED: Final = ApiError(500, 10029, "{err}")
MIRROR_MAX_MESSAGE_SIZE_TOO_BIG: Final = ApiError(400, 10030, "stream mirror must have max message size >= source")
MIRROR_WITH_SOURCES: Final = ApiError(400, 10031, "stream mirrors can not also contain other sources")
MIRROR_WITH_START_SEQ_AND_TIME: Final = ApiError(
    400, 10032, "stream mirrors can not have both start seq and start time configured"
)
MIRROR_WITH_SUBJECT_FILTERS: Final = ApiError(400, 10033, "stream mirrors can not contain filtered subjects")
MIRROR_WITH_SUBJECTS: Final = ApiError(400, 10034, "stream mirrors can not contain subjects")
NO_ACCOUNT: Final = ApiError(503, 10035, "account not found")
CLUSTER_UNSUPPORTED_FEATURE: Final = ApiError(503, 10036, "not currently supported in clustered mode")
NO_MESSAGE_FOUND: Final = ApiError(404, 10037, "no message found")
NOT_EMPTY_REQUEST: Final = ApiError(400, 10038, "expected an empty request payload")
NOT_ENABLED_FOR_ACCOUNT: Final = ApiError(503, 10039, "JetStream not enabled for account")
CLUSTER_PEER_NOT_MEMBER: Final = ApiError(400, 10040, "peer not a member")
RAFT_GENERAL: Final = ApiError(500, 10041, "{err}")
RESTORE_SUBSCRIBE_FAILED: Final = ApiError(
    500, 10042, "JetStream unable to subscribe to restore snapshot {subject}: {err}"
)
SEQUENCE_NOT_FOUND: Final = ApiError(400, 10043, "sequence {seq} not found")
CLUSTER_SERVER_NOT_MEMBER: Final = ApiError(400, 10044, "server is not a member of the cluster")
SOURCE_CONSUMER_SETUP_FAILED: Final = ApiError(500, 10045, "{err}")
SOURCE_MAX_MESSAGE_SIZE_TOO_BIG: Final = ApiError(400, 10046, "stream source must have max message size >= target")
STORAGE_RESOURCES_EXCEEDED: Final = ApiError(500, 10047, "insufficient storage resources available")
STREAM_ASSIGNMENT: Final = ApiError(500, 10048, "{err}")
STREAM_CREATE: Final = ApiError(500, 10049, "{err}")
STREAM_DELETE: Final = ApiError(500, 10050, "{err}")
STREAM_GENERAL: Final = ApiError(500, 10051, "{err}")
STREAM_INVALID_CONFIG: Final = ApiError(500, 10052, "{err}")
STREAM_LIMITS: Final = ApiError(500, 10053, "{err}")
STREAM_MESSAGE_EXCEEDS_MAXIMUM: Final = ApiError(400, 10054, "message size exceeds maximum allowed")
STREAM_MIRROR_NOT_UPDATABLE: Final = ApiError(400, 10055, "stream mirror configuration can not be updated")
STREAM_MISMATCH: Final = ApiError(400, 10056, "stream name in subject does not match request")
STREAM_MSG_DELETE_FAILED: Final = ApiError(500, 10057, "{err}")
STREAM_NAME_EXIST: Final = ApiError(400, 10058, "stream name already in use with a different configuration")
STREAM_NOT_FOUND: Final = ApiError(404, 10059, "stream not found")
STREAM_NOT_MATCH: Final = ApiError(400, 10060, "expected stream does not match")
STREAM_REPLICAS_NOT_UPDATABLE: Final = ApiError(400, 10061, "Replicas configuration can not be updated")
STREAM_RESTORE: Final = ApiError(500, 10062, "restore failed: {err}")
STREAM_SEQUENCE_NOT_MATCH: Final = ApiError(503, 10063, "expected stream sequence does not match")
STREAM_SNAPSHOT: Final = ApiError(500, 10064, "snapshot failed: {err}")
STREAM_SUBJECT_OVERLAP: Final = ApiError(400, 10065, "subjects overlap with an existing stream")
STREAM_TEMPLATE_CREATE: Final = ApiError(500, 10066, "{err}")
STREAM_TEMPLATE_DELETE: Final = ApiError(500, 10067, "{err}")
STREAM_TEMPLATE_NOT_FOUND: Final = ApiError(404, 10068, "template not found")
STREAM_UPDATE: Final = ApiError(500, 10069, "{err}")
STREAM_WRONG_LAST_MSG_ID: Final = ApiError(400, 10070, "wrong last msg ID: {id}")
STREAM_WRONG_LAST_SEQUENCE: Final = ApiError(400, 10071, "wrong last sequence: {seq}")
TEMP_STORAGE_FAILED: Final = ApiError(500, 10072, "JetStream unable to open temp storage for restore")
TEMPLATE_NAME_NOT_MATCH_SUBJECT: Final = ApiError(400, 10073, "template name in subject does not match request")
STREAM_REPLICAS_NOT_SUPPORTED: Final = ApiError(500, 10074, "replicas > 1 not supported in non-clustered mode")
PEER_REMAP: Final = ApiError(503, 10075, "peer remap failed")
NOT_ENABLED: Final = ApiError(503, 10076, "JetStream not enabled")
STREAM_STORE_FAILED: Final = ApiError(503, 10077, "{err}")
CONSUMER_CONFIG_REQUIRED: Final = ApiError(400, 10078, "consumer config required")
CONSUMER_DELIVER_TO_WILDCARDS: Final = ApiError(400, 10079, "consumer deliver subject has wildcards")
CONSUMER_PUSH_MAX_WAITING: Final = ApiError(400, 10080, "consumer in push mode can not set max waiting")
CONSUMER_DELIVER_CYCLE: Final = ApiError(400, 10081, "consumer deliver subject forms a cycle")
CONSUMER_MAX_PENDING_ACK_POLICY_REQUIRED: Final = ApiError(
    400, 10082, "consumer requires ack policy for max ack pending"
)
CONSUMER_SMALL_HEARTBEAT: Final = ApiError(400, 10083, "consumer idle heartbeat needs to be >= 100ms")
CONSUMER_PULL_REQUIRES_ACK: Final = ApiError(
    400, 10084, "consumer in pull mode requires explicit ack policy on workqueue stream"
)
CONSUMER_PULL_NOT_DURABLE: Final = ApiError(400, 10085, "consumer in pull mode requires a durable name")
CONSUMER_PULL_WITH_RATE_LIMIT: Final = ApiError(400, 10086, "consumer in pull mode can not have rate limit set")
CONSUMER_MAX_WAITING_NEGATIVE: Final = ApiError(400, 10087, "consumer max waiting needs to be positive")
CONSUMER_HB_REQUIRES_PUSH: Final = ApiError(400, 10088, "consumer idle heartbeat requires a push based consumer")
CONSUMER_FC_REQUIRES_PUSH: Final = ApiError(400, 10089, "consumer flow control requires a push based consumer")
CONSUMER_DIRECT_REQUIRES_PUSH: Final = ApiError(400, 10090, "consumer direct requires a push based consumer")
CONSUMER_DIRECT_REQUIRES_EPHEMERAL: Final = ApiError(400, 10091, "consumer direct requires an ephemeral consumer")
CONSUMER_ON_MAPPED: Final = ApiError(400, 10092, "consumer direct on a mapped consumer")
CONSUMER_FILTER_NOT_SUBSET: Final = ApiError(
    400, 10093, "consumer filter subject is not a valid subset of the interest subjects"
)
CONSUMER_INVALID_POLICY: Final = ApiError(400, 10094, "{err}")
CONSUMER_INVALID_SAMPLING: Final = ApiError(400, 10095, "failed to parse consumer sampling configuration: {err}")
STREAM_INVALID: Final = ApiError(500, 10096, "stream not valid")
STREAM_HEADER_EXCEEDS_MAXIMUM: Final = ApiError(400, 10097, "header size exceeds maximum allowed of 64k")
CONSUMER_WQ_REQUIRES_EXPLICIT_ACK: Final = ApiError(400, 10098, "workqueue stream requires explicit ack")
CONSUMER_WQ_MULTIPLE_UNFILTERED: Final = ApiError(
    400, 10099, "multiple non-filtered consumers not allowed on workqueue stream"
)
CONSUMER_WQ_CONSUMER_NOT_UNIQUE: Final = ApiError(400, 10100, "filtered consumer not unique on workqueue stream")
CONSUMER_WQ_CONSUMER_NOT_DELIVER_ALL: Final = ApiError(400, 10101, "consumer must be deliver all on workqueue stream")
CONSUMER_NAME_TOO_LONG: Final = ApiError(400, 10102, "consumer name is too long, maximum allowed is {max}")
CONSUMER_BAD_DURABLE_NAME: Final = ApiError(400, 10103, "durable name can not contain '.', '*', '>'")
CONSUMER_STORE_FAILED: Final = ApiError(500, 10104, "error creating store for consumer: {err}")
CONSUMER_EXISTING_ACTIVE: Final = ApiError(400, 10105, "consumer already exists and is still active")
CONSUMER_REPLACEMENT_WITH_DIFFERENT_NAME: Final = ApiError(
    400, 10106, "consumer replacement durable config not the same"
)
CONSUMER_DESCRIPTION_TOO_LONG: Final = ApiError(
    400, 10107, "consumer description is too long, maximum allowed is {max}"
)
CONSUMER_WITH_FLOW_CONTROL_NEEDS_HEARTBEATS: Final = ApiError(
    400, 10108, "consumer with flow control also needs heartbeats"
)
STREAM_SEALED: Final = ApiError(400, 10109, "invalid operation on sealed stream")
STREAM_PURGE_FAILED: Final = ApiError(500, 10110, "{err}")
STREAM_ROLLUP_FAILED: Final = ApiError(500, 10111, "{err}")
CONSUMER_INVALID_DELIVER_SUBJECT: Final = ApiError(400, 10112, "invalid push consumer deliver subject")
STREAM_MAX_BYTES_REQUIRED: Final = ApiError(400, 10113, "account requires a stream config to have max bytes set")
CONSUMER_MAX_REQUEST_BATCH_NEGATIVE: Final = ApiError(400, 10114, "consumer max request batch needs to be > 0")
CONSUMER_MAX_REQUEST_EXPIRES_TOO_SMALL: Final = ApiError(400, 10115, "consumer max request expires needs to be >= 1ms")
CONSUMER_MAX_DELIVER_BACKOFF: Final = ApiError(400, 10116, "max deliver is required to be > length of backoff values")
STREAM_INFO_MAX_SUBJECTS: Final = ApiError(500, 10117, "subject details would exceed maximum allowed")
STREAM_OFFLINE: Final = ApiError(500, 10118, "stream is offline")
CONSUMER_OFFLINE: Final = ApiError(500, 10119, "consumer is offline")
NO_LIMITS: Final = ApiError(400, 10120, "no JetStream default or applicable tiered limit present")
CONSUMER_MAX_PENDING_ACK_EXCESS: Final = ApiError(
    400, 10121, "consumer max ack pending exceeds system limit of {limit}"
)
STREAM_MAX_STREAM_BYTES_EXCEEDED: Final = ApiError(
    400, 10122, "stream max bytes exceeds account limit max stream bytes"
)
STREAM_MOVE_AND_SCALE: Final = ApiError(400, 10123, "can not move and scale a stream in a single update")
STREAM_MOVE_IN_PROGRESS: Final = ApiError(400, 10124, "stream move already in progress")
CONSUMER_MAX_REQUEST_BATCH_EXCEEDED: Final = ApiError(
    400, 10125, "consumer max request batch exceeds server limit of {limit}"
)
CONSUMER_REPLICAS_EXCEEDS_STREAM: Final = ApiError(400, 10126, "consumer config replica count exceeds parent stream")
CONSUMER_NAME_CONTAINS_PATH_SEPARATORS: Final = ApiError(400, 10127, "Consumer name can not contain path separators")
STREAM_NAME_CONTAINS_PATH_SEPARATORS: Final = ApiError(400, 10128, "Stream name can not contain path separators")
STREAM_RECONFIGURE_NOT_IN_PROGRESS: Final = ApiError(400, 10129, "stream reconfiguration not in progress")
STREAM_NAME_EXIST_RESTORE_FAILED: Final = ApiError(400, 10130, "stream name already in use, cannot restore")
CONSUMER_CREATE_FILTER_SUBJECT_MISMATCH: Final = ApiError(
    400, 10131, "Consumer create request did not match filtered subject from create subject"
)
CONSUMER_CREATE_DURABLE_AND_NAME_MISMATCH: Final = ApiError(
    400, 10132, "Consumer Durable and Name have to be equal if both are provided"
)
REPLICAS_COUNT_CANNOT_BE_NEGATIVE: Final = ApiError(400, 10133, "replicas count cannot be negative")
CONSUMER_REPLICAS_SHOULD_MATCH_STREAM: Final = ApiError(
    400, 10134, "consumer config replicas must match interest retention stream's replicas"
)
CONSUMER_METADATA_LENGTH: Final = ApiError(400, 10135, "consumer metadata exceeds maximum size of {limit}")
CONSUMER_DUPLICATE_FILTER_SUBJECTS: Final = ApiError(
    400, 10136, "consumer cannot have both FilterSubject and FilterSubjects specified"
)
CONSUMER_MULTIPLE_FILTERS_NOT_ALLOWED: Final = ApiError(
    400, 10137, "consumer with multiple subject filters cannot use subject based API"
)
CONSUMER_OVERLAPPING_SUBJECT_FILTERS: Final = ApiError(400, 10138, "consumer subject filters cannot overlap")
CONSUMER_EMPTY_FILTER: Final = ApiError(400, 10139, "consumer filter in FilterSubjects cannot be empty")
SOURCE_DUPLICATE_DETECTED: Final = ApiError(400, 10140, "duplicate source configuration detected")
SOURCE_INVALID_STREAM_NAME: Final = ApiError(400, 10141, "sourced stream name is invalid")
MIRROR_INVALID_STREAM_NAME: Final = ApiError(400, 10142, "mirrored stream name is invalid")
MIRROR_WITH_FIRST_SEQ: Final = ApiError(400, 10143, "stream mirrors can not have first sequence configured")
SOURCE_MULTIPLE_FILTERS_NOT_ALLOWED: Final = ApiError(
    400, 10144, "source with multiple subject transforms cannot also have a single subject filter"
)
SOURCE_INVALID_SUBJECT_FILTER: Final = ApiError(400, 10145, "source transform source: {err}")
SOURCE_INVALID_TRANSFORM_DESTINATION: Final = ApiError(400, 10146, "source transform: {err}")
SOURCE_OVERLAPPING_SUBJECT_FILTERS: Final = ApiError(400, 10147, "source filters can not overlap")
CONSUMER_ALREADY_EXISTS: Final = ApiError(400, 10148, "consumer already exists")
CONSUMER_DOES_NOT_EXIST: Final = ApiError(400, 10149, "consumer does not exist")
MIRROR_MULTIPLE_FILTERS_NOT_ALLOWED: Final = ApiError(
    400, 10150, "mirror with multiple subject transforms cannot also have a single subject filter"
)
MIRROR_INVALID_SUBJECT_FILTER: Final = ApiError(400, 10151, "mirror transform source: {err}")
MIRROR_OVERLAPPING_SUBJECT_FILTERS: Final = ApiError(400, 10152, "mirror subject filters can not overlap")
CONSUMER_INACTIVE_THRESHOLD_EXCESS: Final = ApiError(
    400, 10153, "consumer inactive threshold exceeds system limit of {limit}"
)
MIRROR_INVALID_TRANSFORM_DESTINATION: Final = ApiError(400, 10154, "mirror transform: {err}")
STREAM_TRANSFORM_INVALID_SOURCE: Final = ApiError(400, 10155, "stream transform source: {err}")
STREAM_TRANSFORM_INVALID_DESTINATION: Final = ApiError(400, 10156, "stream transform: {err}")
PEDANTIC: Final = ApiError(400, 10157, "pedantic mode: {err}")
STREAM_DUPLICATE_MESSAGE_CONFLICT: Final = ApiError(409, 10158, "duplicate message id is in process")
CONSUMER_PRIORITY_POLICY_WITHOUT_GROUP: Final = ApiError(
    400, 10159, "Setting PriorityPolicy requires at least one PriorityGroup to be set"
)
CONSUMER_INVALID_PRIORITY_GROUP: Final = ApiError(
    400, 10160, "Provided priority group does not exist for this consumer"
)
CONSUMER_EMPTY_GROUP_NAME: Final = ApiError(400, 10161, "Group name cannot be an empty string")
CONSUMER_INVALID_GROUP_NAME: Final = ApiError(
    400, 10162, "Valid priority group name must match A-Z, a-z, 0-9, -_/=)+ and may not exceed 16 characters"
)
STREAM_EXPECTED_LAST_SEQ_PER_SUBJECT_NOT_READY: Final = ApiError(
    503, 10163, "expected last sequence per subject temporarily unavailable"
)
STREAM_WRONG_LAST_SEQUENCE_CONSTANT: Final = ApiError(400, 10164, "wrong last sequence")
MESSAGE_TTL_INVALID: Final = ApiError(400, 10165, "invalid per-message TTL")
MESSAGE_TTL_DISABLED: Final = ApiError(400, 10166, "per-message TTL is disabled")
STREAM_TOO_MANY_REQUESTS: Final = ApiError(429, 10167, "too many requests")
MESSAGE_INCR_DISABLED: Final = ApiError(400, 10168, "message counters is disabled")
MESSAGE_INCR_MISSING: Final = ApiError(400, 10169, "message counter increment is missing")
MESSAGE_INCR_PAYLOAD: Final = ApiError(400, 10170, "message counter has payload")
MESSAGE_INCR_INVALID: Final = ApiError(400, 10171, "message counter increment is invalid")
MESSAGE_COUNTER_BROKEN: Final = ApiError(400, 10172, "message counter is broken")
MIRROR_WITH_COUNTERS: Final = ApiError(400, 10173, "stream mirrors can not also calculate counters")
ATOMIC_PUBLISH_DISABLED: Final = ApiError(400, 10174, "atomic publish is disabled")
ATOMIC_PUBLISH_MISSING_SEQ: Final = ApiError(400, 10175, "atomic publish sequence is missing")
ATOMIC_PUBLISH_INCOMPLETE_BATCH: Final = ApiError(400, 10176, "atomic publish batch is incomplete")
ATOMIC_PUBLISH_UNSUPPORTED_HEADER_BATCH: Final = ApiError(
    400, 10177, "atomic publish unsupported header used: {header}"
)
CONSUMER_PUSH_WITH_PRIORITY_GROUP: Final = ApiError(400, 10178, "priority groups can not be used with push consumers")
ATOMIC_PUBLISH_INVALID_BATCH_ID: Final = ApiError(400, 10179, "atomic publish batch ID is invalid")
STREAM_MIN_LAST_SEQ: Final = ApiError(412, 10180, "min last sequence")
CONSUMER_ACK_POLICY_INVALID: Final = ApiError(400, 10181, "consumer ack policy invalid")
CONSUMER_REPLAY_POLICY_INVALID: Final = ApiError(400, 10182, "consumer replay policy invalid")
CONSUMER_ACK_WAIT_NEGATIVE: Final = ApiError(400, 10183, "consumer ack wait needs to be positive")
CONSUMER_BACK_OFF_NEGATIVE: Final = ApiError(400, 10184, "consumer backoff needs to be positive")
REQUIRED_API_LEVEL: Final = ApiError(412, 10185, "JetStream minimum api level required")
MIRROR_WITH_MSG_SCHEDULES: Final = ApiError(400, 10186, "stream mirrors can not also schedule messages")
SOURCE_WITH_MSG_SCHEDULES: Final = ApiError(400, 10187, "stream source can not also schedule messages")
MESSAGE_SCHEDULES_DISABLED: Final = ApiError(400, 10188, "message schedules is disabled")
MESSAGE_SCHEDULES_PATTERN_INVALID: Final = ApiError(400, 10189, "message schedules pattern is invalid")
MESSAGE_SCHEDULES_TARGET_INVALID: Final = ApiError(400, 10190, "message schedules target is invalid")
MESSAGE_SCHEDULES_TTL_INVALID: Final = ApiError(400, 10191, "message schedules invalid per-message TTL")
MESSAGE_SCHEDULES_ROLLUP_INVALID: Final = ApiError(400, 10192, "message schedules invalid rollup")
STREAM_EXPECTED_LAST_SEQ_PER_SUBJECT_INVALID: Final = ApiError(
    400, 10193, "missing sequence for expected last sequence per subject"
)
STREAM_OFFLINE_REASON: Final = ApiError(500, 10194, "stream is offline: {err}")
CONSUMER_OFFLINE_REASON: Final = ApiError(500, 10195, "consumer is offline: {err}")
CONSUMER_PRIORITY_GROUP_WITH_POLICY_NONE: Final = ApiError(
    400, 10196, "consumer can not have priority groups when policy is none"
)
CONSUMER_PINNED_TTL_WITHOUT_PRIORITY_POLICY_NONE: Final = ApiError(
    400, 10197, "PinnedTTL cannot be set when PriorityPolicy is none"
)
MIRROR_WITH_ATOMIC_PUBLISH: Final = ApiError(400, 10198, "stream mirrors can not also use atomic publishing")
ATOMIC_PUBLISH_TOO_LARGE_BATCH: Final = ApiError(400, 10199, "atomic publish batch is too large: {size}")
ATOMIC_PUBLISH_INVALID_BATCH_COMMIT: Final = ApiError(400, 10200, "atomic publish batch commit is invalid")
ATOMIC_PUBLISH_CONTAINS_DUPLICATE_MESSAGE: Final = ApiError(
    400, 10201, "atomic publish batch contains duplicate message id"
)
CLUSTER_SERVER_MEMBER_CHANGE_INFLIGHT: Final = ApiError(400, 10202, "cluster member change is in progress")
MESSAGE_SCHEDULES_SOURCE_INVALID: Final = ApiError(400, 10203, "message schedules source is invalid")
CONSUMER_INVALID_RESET: Final = ApiError(400, 10204, "invalid reset: {err}")
BATCH_PUBLISH_DISABLED: Final = ApiError(400, 10205, "batch publish is disabled")
BATCH_PUBLISH_INVALID_PATTERN: Final = ApiError(400, 10206, "batch publish pattern is invalid")
BATCH_PUBLISH_INVALID_BATCH_ID: Final = ApiError(400, 10207, "batch publish ID is invalid")
BATCH_PUBLISH_UNKNOWN_BATCH_ID: Final = ApiError(400, 10208, "batch publish ID unknown")
MIRROR_WITH_BATCH_PUBLISH: Final = ApiError(400, 10209, "stream mirrors can not also use batch publishing")
ATOMIC_PUBLISH_TOO_MANY_INFLIGHT: Final = ApiError(429, 10210, "atomic publish too many inflight")
BATCH_PUBLISH_TOO_MANY_INFLIGHT: Final = ApiError(429, 10211, "batch publish too many inflight")
MESSAGE_SCHEDULES_SCHEDULER_INVALID: Final = ApiError(400, 10212, "message schedules invalid scheduler")
MIRROR_DURABLE_CONSUMER_CFG_INVALID: Final = ApiError(400, 10213, "stream mirror consumer config is invalid")
MIRROR_CONSUMER_REQUIRES_ACK_FC: Final = ApiError(400, 10214, "stream mirror consumer requires flow control ack policy")
SOURCE_DURABLE_CONSUMER_CFG_INVALID: Final = ApiError(400, 10215, "stream source consumer config is invalid")
SOURCE_DURABLE_CONSUMER_DUPLICATE_DETECTED: Final = ApiError(400, 10216, "duplicate stream source consumer detected")
SOURCE_CONSUMER_REQUIRES_ACK_FC: Final = ApiError(400, 10217, "stream source consumer requires flow control ack policy")
CONSUMER_ACK_FC_REQUIRES_PUSH: Final = ApiError(400, 10218, "flow control ack policy requires a push based consumer")
CONSUMER_ACK_FC_REQUIRES_FC: Final = ApiError(400, 10219, "flow control ack policy requires flow control")
CONSUMER_ACK_FC_REQUIRES_MAX_ACK_PENDING: Final = ApiError(
    400, 10220, "flow control ack policy requires max ack pending"
)
CONSUMER_ACK_FC_REQUIRES_NO_ACK_WAIT: Final = ApiError(400, 10221, "flow control ack policy requires unset ack wait")
CONSUMER_ACK_FC_REQUIRES_NO_MAX_DELIVER: Final = ApiError(
    400, 10222, "flow control ack policy requires unset max deliver"
)
MESSAGE_SCHEDULES_TIME_ZONE_INVALID: Final = ApiError(400, 10223, "message schedules time zone is invalid")
CLUSTER_RESCUE: Final = ApiError(400, 10224, "JetStream system rescue not applied: {err}")
CONSUMER_STREAM_IDENTITY_MISMATCH: Final = ApiError(400, 10225, "consumer's stream identity does not match: {msg}")
STREAM_RECONFIGURE_IN_PROGRESS: Final = ApiError(400, 10226, "stream reconfiguration already in progress")
MESSAGE_SOURCE_HDR_NOT_ALLOWED: Final = ApiError(400, 10227, "message stream source header is not allowed")
SOURCE_CONSUMER_FLOW_CONTROL_STALLED: Final = ApiError(500, 10228, "stream source consumer stalled on flow control")
