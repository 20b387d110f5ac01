"""The errors of JetStream's API.

Clients compare ``err_code``, and users read the description: both are those of nats-server 2.15.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from pubsub.store_interfaces import StoreFailed

__all__ = ["ApiError", "Problem"]


class Problem(NamedTuple):
    """The code and description of an error."""

    #: the code that clients compare
    number: int
    #: a status code as in HTTP
    code: int
    #: the text; each ``{}`` is replaced by a detail
    text: str


#: The maximum length of a description. It can contain a name from the request.
_LONGEST = 10_000


class ApiError(Exception):
    """An API request or a published message is refused.

    :param problem: the code and description.
    :param details: the values for the placeholders in the description, which is cut if it is long.
    """

    def __init__(self, problem: Problem, *details: object) -> None:
        self.problem = problem
        self.text = problem.text.format(*details)[:_LONGEST]
        super().__init__(self.text)

    def to_json(self) -> dict[str, Any]:
        """The field ``error`` of an answer."""
        return {
            "code": self.problem.code,
            "err_code": self.problem.number,
            "description": self.text,
        }


class OutcomeUnknown(ApiError):
    """This server has stopped leading a stream. The next leader may have the changes of a request,
    so the client gets no answer: an error would claim that they were not made."""

    def __init__(self) -> None:
        super().__init__(CLUSTER_NOT_LEADER)


class Misdirected(ApiError):
    """A request has had no effect here, and has to find its server again.

    :ivar server: the one that is chosen for a new stream; 0 to ask the catalog.
    """

    def __init__(self, server: int = 0) -> None:
        super().__init__(CLUSTER_NOT_AVAIL)
        self.server = server


class MayBeStale(Misdirected):
    """A creation has to be tried again on this server, when its catalog is up to date."""


ACCOUNT_RESOURCES_EXCEEDED = Problem(10002, 400, "resource limits exceeded for account")
BAD_REQUEST = Problem(10003, 400, "bad request")
CLUSTER_INCOMPLETE = Problem(10004, 503, "incomplete results")
CLUSTER_NO_PEERS = Problem(10005, 400, "{}")
CLUSTER_NOT_ACTIVE = Problem(10006, 500, "JetStream not in clustered mode")
CLUSTER_NOT_ASSIGNED = Problem(10007, 500, "JetStream cluster not assigned to this server")
CLUSTER_NOT_AVAIL = Problem(10008, 503, "JetStream system temporarily unavailable")
CLUSTER_NOT_LEADER = Problem(10009, 500, "JetStream cluster can not handle request")
CLUSTER_REQUIRED = Problem(10010, 503, "JetStream clustering support required")
CLUSTER_TAGS = Problem(10011, 400, "tags placement not supported for operation")
CONSUMER_CREATE = Problem(10012, 500, "{}")
CONSUMER_NAME_EXIST = Problem(10013, 400, "consumer name already in use")
CONSUMER_NOT_FOUND = Problem(10014, 404, "consumer not found")
SNAPSHOT_DELIVER_SUBJECT_INVALID = Problem(10015, 400, "deliver subject not valid")
CONSUMER_DURABLE_NAME_NOT_IN_SUBJECT = Problem(
    10016, 400, "consumer expected to be durable but no durable name set in subject"
)
CONSUMER_DURABLE_NAME_NOT_MATCH_SUBJECT = Problem(
    10017, 400, "consumer name in subject does not match durable name in request"
)
CONSUMER_DURABLE_NAME_NOT_SET = Problem(
    10018, 400, "consumer expected to be durable but a durable name was not set"
)
CONSUMER_EPHEMERAL_WITH_DURABLE_IN_SUBJECT = Problem(
    10019, 400, "consumer expected to be ephemeral but detected a durable name set in subject"
)
CONSUMER_EPHEMERAL_WITH_DURABLE_NAME = Problem(
    10020, 400, "consumer expected to be ephemeral but a durable name was set in request"
)
STREAM_EXTERNAL_API_OVERLAP = Problem(
    10021, 400, "stream external api prefix {} must not overlap with {}"
)
STREAM_EXTERNAL_DEL_PREFIX_OVERLAPS = Problem(
    10022, 400, "stream external delivery prefix {} overlaps with stream subject {}"
)
INSUFFICIENT_RESOURCES = Problem(10023, 503, "insufficient resources")
STREAM_INVALID_EXTERNAL_DELIVERY_SUBJ = Problem(
    10024, 400, "stream external delivery prefix {} must not contain wildcards"
)
INVALID_JSON = Problem(10025, 400, "invalid JSON: {}")
MAXIMUM_CONSUMERS_LIMIT = Problem(10026, 400, "maximum consumers limit reached")
MAXIMUM_STREAMS_LIMIT = Problem(10027, 400, "maximum number of streams reached")
MEMORY_RESOURCES_EXCEEDED = Problem(10028, 500, "insufficient memory resources available")
MIRROR_CONSUMER_SETUP_FAILED = Problem(10029, 500, "{}")
MIRROR_MAX_MESSAGE_SIZE_TOO_BIG = Problem(
    10030, 400, "stream mirror must have max message size >= source"
)
MIRROR_WITH_SOURCES = Problem(10031, 400, "stream mirrors can not also contain other sources")
MIRROR_WITH_START_SEQ_AND_TIME = Problem(
    10032, 400, "stream mirrors can not have both start seq and start time configured"
)
MIRROR_WITH_SUBJECT_FILTERS = Problem(
    10033, 400, "stream mirrors can not contain filtered subjects"
)
MIRROR_WITH_SUBJECTS = Problem(10034, 400, "stream mirrors can not contain subjects")
NO_ACCOUNT = Problem(10035, 503, "account not found")
CLUSTER_UN_SUPPORT_FEATURE = Problem(10036, 503, "not currently supported in clustered mode")
NO_MESSAGE_FOUND = Problem(10037, 404, "no message found")
NOT_EMPTY_REQUEST = Problem(10038, 400, "expected an empty request payload")
NOT_ENABLED_FOR_ACCOUNT = Problem(10039, 503, "JetStream not enabled for account")
CLUSTER_PEER_NOT_MEMBER = Problem(10040, 400, "peer not a member")
RAFT_GENERAL = Problem(10041, 500, "{}")
RESTORE_SUBSCRIBE_FAILED = Problem(
    10042, 500, "JetStream unable to subscribe to restore snapshot {}: {}"
)
SEQUENCE_NOT_FOUND = Problem(10043, 400, "sequence {} not found")
CLUSTER_SERVER_NOT_MEMBER = Problem(10044, 400, "server is not a member of the cluster")
SOURCE_CONSUMER_SETUP_FAILED = Problem(10045, 500, "{}")
SOURCE_MAX_MESSAGE_SIZE_TOO_BIG = Problem(
    10046, 400, "stream source must have max message size >= target"
)
STORAGE_RESOURCES_EXCEEDED = Problem(10047, 500, "insufficient storage resources available")
STREAM_ASSIGNMENT = Problem(10048, 500, "{}")
STREAM_CREATE = Problem(10049, 500, "{}")
STREAM_DELETE = Problem(10050, 500, "{}")
STREAM_GENERAL_ERROR = Problem(10051, 500, "{}")
STREAM_INVALID_CONFIG = Problem(10052, 500, "{}")
STREAM_LIMITS = Problem(10053, 500, "{}")
STREAM_MESSAGE_EXCEEDS_MAXIMUM = Problem(10054, 400, "message size exceeds maximum allowed")
STREAM_MIRROR_NOT_UPDATABLE = Problem(10055, 400, "stream mirror configuration can not be updated")
STREAM_MISMATCH = Problem(10056, 400, "stream name in subject does not match request")
STREAM_MSG_DELETE_FAILED = Problem(10057, 500, "{}")
STREAM_NAME_EXIST = Problem(10058, 400, "stream name already in use with a different configuration")
STREAM_NOT_FOUND = Problem(10059, 404, "stream not found")
STREAM_NOT_MATCH = Problem(10060, 400, "expected stream does not match")
STREAM_REPLICAS_NOT_UPDATABLE = Problem(10061, 400, "Replicas configuration can not be updated")
STREAM_RESTORE = Problem(10062, 500, "restore failed: {}")
STREAM_SEQUENCE_NOT_MATCH = Problem(10063, 503, "expected stream sequence does not match")
STREAM_SNAPSHOT = Problem(10064, 500, "snapshot failed: {}")
STREAM_SUBJECT_OVERLAP = Problem(10065, 400, "subjects overlap with an existing stream")
STREAM_TEMPLATE_CREATE = Problem(10066, 500, "{}")
STREAM_TEMPLATE_DELETE = Problem(10067, 500, "{}")
STREAM_TEMPLATE_NOT_FOUND = Problem(10068, 404, "template not found")
STREAM_UPDATE = Problem(10069, 500, "{}")
STREAM_WRONG_LAST_MSG_ID = Problem(10070, 400, "wrong last msg ID: {}")
STREAM_WRONG_LAST_SEQUENCE = Problem(10071, 400, "wrong last sequence: {}")
TEMP_STORAGE_FAILED = Problem(10072, 500, "JetStream unable to open temp storage for restore")
TEMPLATE_NAME_NOT_MATCH_SUBJECT = Problem(
    10073, 400, "template name in subject does not match request"
)
STREAM_REPLICAS_NOT_SUPPORTED = Problem(
    10074, 500, "replicas > 1 not supported in non-clustered mode"
)
PEER_REMAP = Problem(10075, 503, "peer remap failed")
NOT_ENABLED = Problem(10076, 503, "JetStream not enabled")
STREAM_STORE_FAILED = Problem(10077, 503, "{}")
CONSUMER_CONFIG_REQUIRED = Problem(10078, 400, "consumer config required")
CONSUMER_DELIVER_TO_WILDCARDS = Problem(10079, 400, "consumer deliver subject has wildcards")
CONSUMER_PUSH_MAX_WAITING = Problem(10080, 400, "consumer in push mode can not set max waiting")
CONSUMER_DELIVER_CYCLE = Problem(10081, 400, "consumer deliver subject forms a cycle")
CONSUMER_MAX_PENDING_ACK_POLICY_REQUIRED = Problem(
    10082, 400, "consumer requires ack policy for max ack pending"
)
CONSUMER_SMALL_HEARTBEAT = Problem(10083, 400, "consumer idle heartbeat needs to be >= 100ms")
CONSUMER_PULL_REQUIRES_ACK = Problem(
    10084, 400, "consumer in pull mode requires explicit ack policy on workqueue stream"
)
CONSUMER_PULL_NOT_DURABLE = Problem(10085, 400, "consumer in pull mode requires a durable name")
CONSUMER_PULL_WITH_RATE_LIMIT = Problem(
    10086, 400, "consumer in pull mode can not have rate limit set"
)
CONSUMER_MAX_WAITING_NEGATIVE = Problem(10087, 400, "consumer max waiting needs to be positive")
CONSUMER_HEARTBEAT_REQUIRES_PUSH = Problem(
    10088, 400, "consumer idle heartbeat requires a push based consumer"
)
CONSUMER_FLOW_CONTROL_REQUIRES_PUSH = Problem(
    10089, 400, "consumer flow control requires a push based consumer"
)
CONSUMER_DIRECT_REQUIRES_PUSH = Problem(
    10090, 400, "consumer direct requires a push based consumer"
)
CONSUMER_DIRECT_REQUIRES_EPHEMERAL = Problem(
    10091, 400, "consumer direct requires an ephemeral consumer"
)
CONSUMER_ON_MAPPED = Problem(10092, 400, "consumer direct on a mapped consumer")
CONSUMER_FILTER_NOT_SUBSET = Problem(
    10093, 400, "consumer filter subject is not a valid subset of the interest subjects"
)
CONSUMER_INVALID_POLICY = Problem(10094, 400, "{}")
CONSUMER_INVALID_SAMPLING = Problem(
    10095, 400, "failed to parse consumer sampling configuration: {}"
)
STREAM_INVALID = Problem(10096, 500, "stream not valid")
STREAM_HEADER_EXCEEDS_MAXIMUM = Problem(10097, 400, "header size exceeds maximum allowed of 64k")
CONSUMER_WORK_QUEUE_REQUIRES_EXPLICIT_ACK = Problem(
    10098, 400, "workqueue stream requires explicit ack"
)
CONSUMER_WORK_QUEUE_MULTIPLE_UNFILTERED = Problem(
    10099, 400, "multiple non-filtered consumers not allowed on workqueue stream"
)
CONSUMER_WORK_QUEUE_CONSUMER_NOT_UNIQUE = Problem(
    10100, 400, "filtered consumer not unique on workqueue stream"
)
CONSUMER_WORK_QUEUE_CONSUMER_NOT_DELIVER_ALL = Problem(
    10101, 400, "consumer must be deliver all on workqueue stream"
)
CONSUMER_NAME_TOO_LONG = Problem(10102, 400, "consumer name is too long, maximum allowed is {}")
CONSUMER_BAD_DURABLE_NAME = Problem(10103, 400, "durable name can not contain '.', '*', '>'")
CONSUMER_STORE_FAILED = Problem(10104, 500, "error creating store for consumer: {}")
CONSUMER_EXISTING_ACTIVE = Problem(10105, 400, "consumer already exists and is still active")
CONSUMER_REPLACEMENT_WITH_DIFFERENT_NAME = Problem(
    10106, 400, "consumer replacement durable config not the same"
)
CONSUMER_DESCRIPTION_TOO_LONG = Problem(
    10107, 400, "consumer description is too long, maximum allowed is {}"
)
CONSUMER_WITH_FLOW_CONTROL_NEEDS_HEARTBEATS = Problem(
    10108, 400, "consumer with flow control also needs heartbeats"
)
STREAM_SEALED = Problem(10109, 400, "invalid operation on sealed stream")
STREAM_PURGE_FAILED = Problem(10110, 500, "{}")
STREAM_ROLLUP_FAILED = Problem(10111, 500, "{}")
CONSUMER_INVALID_DELIVER_SUBJECT = Problem(10112, 400, "invalid push consumer deliver subject")
STREAM_MAX_BYTES_REQUIRED = Problem(
    10113, 400, "account requires a stream config to have max bytes set"
)
CONSUMER_MAX_REQUEST_BATCH_NEGATIVE = Problem(
    10114, 400, "consumer max request batch needs to be > 0"
)
CONSUMER_MAX_REQUEST_EXPIRES_TOO_SMALL = Problem(
    10115, 400, "consumer max request expires needs to be >= 1ms"
)
CONSUMER_MAX_DELIVER_BACKOFF = Problem(
    10116, 400, "max deliver is required to be > length of backoff values"
)
STREAM_INFO_MAX_SUBJECTS = Problem(10117, 500, "subject details would exceed maximum allowed")
STREAM_OFFLINE = Problem(10118, 500, "stream is offline")
CONSUMER_OFFLINE = Problem(10119, 500, "consumer is offline")
NO_LIMITS = Problem(10120, 400, "no JetStream default or applicable tiered limit present")
CONSUMER_MAX_PENDING_ACK_EXCESS = Problem(
    10121, 400, "consumer max ack pending exceeds system limit of {}"
)
STREAM_MAX_STREAM_BYTES_EXCEEDED = Problem(
    10122, 400, "stream max bytes exceeds account limit max stream bytes"
)
STREAM_MOVE_AND_SCALE = Problem(10123, 400, "can not move and scale a stream in a single update")
STREAM_MOVE_IN_PROGRESS = Problem(10124, 400, "stream move already in progress")
CONSUMER_MAX_REQUEST_BATCH_EXCEEDED = Problem(
    10125, 400, "consumer max request batch exceeds server limit of {}"
)
CONSUMER_REPLICAS_EXCEEDS_STREAM = Problem(
    10126, 400, "consumer config replica count exceeds parent stream"
)
CONSUMER_NAME_CONTAINS_PATH_SEPARATORS = Problem(
    10127, 400, "Consumer name can not contain path separators"
)
STREAM_NAME_CONTAINS_PATH_SEPARATORS = Problem(
    10128, 400, "Stream name can not contain path separators"
)
STREAM_RECONFIGURE_NOT_IN_PROGRESS = Problem(10129, 400, "stream reconfiguration not in progress")
STREAM_NAME_EXIST_RESTORE_FAILED = Problem(10130, 400, "stream name already in use, cannot restore")
CONSUMER_CREATE_FILTER_SUBJECT_MISMATCH = Problem(
    10131, 400, "Consumer create request did not match filtered subject from create subject"
)
CONSUMER_CREATE_DURABLE_AND_NAME_MISMATCH = Problem(
    10132, 400, "Consumer Durable and Name have to be equal if both are provided"
)
REPLICAS_COUNT_CANNOT_BE_NEGATIVE = Problem(10133, 400, "replicas count cannot be negative")
CONSUMER_REPLICAS_SHOULD_MATCH_STREAM = Problem(
    10134, 400, "consumer config replicas must match interest retention stream's replicas"
)
CONSUMER_METADATA_LENGTH = Problem(10135, 400, "consumer metadata exceeds maximum size of {}")
CONSUMER_DUPLICATE_FILTER_SUBJECTS = Problem(
    10136, 400, "consumer cannot have both FilterSubject and FilterSubjects specified"
)
CONSUMER_MULTIPLE_FILTERS_NOT_ALLOWED = Problem(
    10137, 400, "consumer with multiple subject filters cannot use subject based API"
)
CONSUMER_OVERLAPPING_SUBJECT_FILTERS = Problem(
    10138, 400, "consumer subject filters cannot overlap"
)
CONSUMER_EMPTY_FILTER = Problem(10139, 400, "consumer filter in FilterSubjects cannot be empty")
SOURCE_DUPLICATE_DETECTED = Problem(10140, 400, "duplicate source configuration detected")
SOURCE_INVALID_STREAM_NAME = Problem(10141, 400, "sourced stream name is invalid")
MIRROR_INVALID_STREAM_NAME = Problem(10142, 400, "mirrored stream name is invalid")
MIRROR_WITH_FIRST_SEQ = Problem(10143, 400, "stream mirrors can not have first sequence configured")
SOURCE_MULTIPLE_FILTERS_NOT_ALLOWED = Problem(
    10144, 400, "source with multiple subject transforms cannot also have a single subject filter"
)
SOURCE_INVALID_SUBJECT_FILTER = Problem(10145, 400, "source transform source: {}")
SOURCE_INVALID_TRANSFORM_DESTINATION = Problem(10146, 400, "source transform: {}")
SOURCE_OVERLAPPING_SUBJECT_FILTERS = Problem(10147, 400, "source filters can not overlap")
CONSUMER_ALREADY_EXISTS = Problem(10148, 400, "consumer already exists")
CONSUMER_DOES_NOT_EXIST = Problem(10149, 400, "consumer does not exist")
MIRROR_MULTIPLE_FILTERS_NOT_ALLOWED = Problem(
    10150, 400, "mirror with multiple subject transforms cannot also have a single subject filter"
)
MIRROR_INVALID_SUBJECT_FILTER = Problem(10151, 400, "mirror transform source: {}")
MIRROR_OVERLAPPING_SUBJECT_FILTERS = Problem(10152, 400, "mirror subject filters can not overlap")
CONSUMER_INACTIVE_THRESHOLD_EXCESS = Problem(
    10153, 400, "consumer inactive threshold exceeds system limit of {}"
)
MIRROR_INVALID_TRANSFORM_DESTINATION = Problem(10154, 400, "mirror transform: {}")
STREAM_TRANSFORM_INVALID_SOURCE = Problem(10155, 400, "stream transform source: {}")
STREAM_TRANSFORM_INVALID_DESTINATION = Problem(10156, 400, "stream transform: {}")
PEDANTIC = Problem(10157, 400, "pedantic mode: {}")
STREAM_DUPLICATE_MESSAGE_CONFLICT = Problem(10158, 409, "duplicate message id is in process")
CONSUMER_PRIORITY_POLICY_WITHOUT_GROUP = Problem(
    10159, 400, "Setting PriorityPolicy requires at least one PriorityGroup to be set"
)
CONSUMER_INVALID_PRIORITY_GROUP = Problem(
    10160, 400, "Provided priority group does not exist for this consumer"
)
CONSUMER_EMPTY_GROUP_NAME = Problem(10161, 400, "Group name cannot be an empty string")
CONSUMER_INVALID_GROUP_NAME = Problem(
    10162,
    400,
    "Valid priority group name must match A-Z, a-z, 0-9, -_/=)+ and may not exceed 16 characters",
)
STREAM_EXPECTED_LAST_SEQ_PER_SUBJECT_NOT_READY = Problem(
    10163, 503, "expected last sequence per subject temporarily unavailable"
)
STREAM_WRONG_LAST_SEQUENCE_CONSTANT = Problem(10164, 400, "wrong last sequence")
MESSAGE_TTL_INVALID = Problem(10165, 400, "invalid per-message TTL")
MESSAGE_TTL_DISABLED = Problem(10166, 400, "per-message TTL is disabled")
STREAM_TOO_MANY_REQUESTS = Problem(10167, 429, "too many requests")
MESSAGE_INCR_DISABLED = Problem(10168, 400, "message counters is disabled")
MESSAGE_INCR_MISSING = Problem(10169, 400, "message counter increment is missing")
MESSAGE_INCR_PAYLOAD = Problem(10170, 400, "message counter has payload")
MESSAGE_INCR_INVALID = Problem(10171, 400, "message counter increment is invalid")
MESSAGE_COUNTER_BROKEN = Problem(10172, 400, "message counter is broken")
MIRROR_WITH_COUNTERS = Problem(10173, 400, "stream mirrors can not also calculate counters")
ATOMIC_PUBLISH_DISABLED = Problem(10174, 400, "atomic publish is disabled")
ATOMIC_PUBLISH_MISSING_SEQ = Problem(10175, 400, "atomic publish sequence is missing")
ATOMIC_PUBLISH_INCOMPLETE_BATCH = Problem(10176, 400, "atomic publish batch is incomplete")
ATOMIC_PUBLISH_UNSUPPORTED_HEADER_BATCH = Problem(
    10177, 400, "atomic publish unsupported header used: {}"
)
CONSUMER_PUSH_WITH_PRIORITY_GROUP = Problem(
    10178, 400, "priority groups can not be used with push consumers"
)
ATOMIC_PUBLISH_INVALID_BATCH_ID = Problem(10179, 400, "atomic publish batch ID is invalid")
STREAM_MIN_LAST_SEQ = Problem(10180, 412, "min last sequence")
CONSUMER_ACK_POLICY_INVALID = Problem(10181, 400, "consumer ack policy invalid")
CONSUMER_REPLAY_POLICY_INVALID = Problem(10182, 400, "consumer replay policy invalid")
CONSUMER_ACK_WAIT_NEGATIVE = Problem(10183, 400, "consumer ack wait needs to be positive")
CONSUMER_BACK_OFF_NEGATIVE = Problem(10184, 400, "consumer backoff needs to be positive")
REQUIRED_API_LEVEL = Problem(10185, 412, "JetStream minimum api level required")
MIRROR_WITH_MSG_SCHEDULES = Problem(10186, 400, "stream mirrors can not also schedule messages")
SOURCE_WITH_MSG_SCHEDULES = Problem(10187, 400, "stream source can not also schedule messages")
MESSAGE_SCHEDULES_DISABLED = Problem(10188, 400, "message schedules is disabled")
MESSAGE_SCHEDULES_PATTERN_INVALID = Problem(10189, 400, "message schedules pattern is invalid")
MESSAGE_SCHEDULES_TARGET_INVALID = Problem(10190, 400, "message schedules target is invalid")
MESSAGE_SCHEDULES_TTL_INVALID = Problem(10191, 400, "message schedules invalid per-message TTL")
MESSAGE_SCHEDULES_ROLLUP_INVALID = Problem(10192, 400, "message schedules invalid rollup")
STREAM_EXPECTED_LAST_SEQ_PER_SUBJECT_INVALID = Problem(
    10193, 400, "missing sequence for expected last sequence per subject"
)
STREAM_OFFLINE_REASON = Problem(10194, 500, "stream is offline: {}")
CONSUMER_OFFLINE_REASON = Problem(10195, 500, "consumer is offline: {}")
CONSUMER_PRIORITY_GROUP_WITH_POLICY_NONE = Problem(
    10196, 400, "consumer can not have priority groups when policy is none"
)
CONSUMER_PINNED_TTL_WITHOUT_PRIORITY_POLICY_NONE = Problem(
    10197, 400, "PinnedTTL cannot be set when PriorityPolicy is none"
)
MIRROR_WITH_ATOMIC_PUBLISH = Problem(
    10198, 400, "stream mirrors can not also use atomic publishing"
)
ATOMIC_PUBLISH_TOO_LARGE_BATCH = Problem(10199, 400, "atomic publish batch is too large: {}")
ATOMIC_PUBLISH_INVALID_BATCH_COMMIT = Problem(10200, 400, "atomic publish batch commit is invalid")
ATOMIC_PUBLISH_CONTAINS_DUPLICATE_MESSAGE = Problem(
    10201, 400, "atomic publish batch contains duplicate message id"
)
CLUSTER_SERVER_MEMBER_CHANGE_INFLIGHT = Problem(10202, 400, "cluster member change is in progress")
MESSAGE_SCHEDULES_SOURCE_INVALID = Problem(10203, 400, "message schedules source is invalid")
CONSUMER_INVALID_RESET = Problem(10204, 400, "invalid reset: {}")
BATCH_PUBLISH_DISABLED = Problem(10205, 400, "batch publish is disabled")
BATCH_PUBLISH_INVALID_PATTERN = Problem(10206, 400, "batch publish pattern is invalid")
BATCH_PUBLISH_INVALID_BATCH_ID = Problem(10207, 400, "batch publish ID is invalid")
BATCH_PUBLISH_UNKNOWN_BATCH_ID = Problem(10208, 400, "batch publish ID unknown")
MIRROR_WITH_BATCH_PUBLISH = Problem(10209, 400, "stream mirrors can not also use batch publishing")
ATOMIC_PUBLISH_TOO_MANY_INFLIGHT = Problem(10210, 429, "atomic publish too many inflight")
BATCH_PUBLISH_TOO_MANY_INFLIGHT = Problem(10211, 429, "batch publish too many inflight")
MESSAGE_SCHEDULES_SCHEDULER_INVALID = Problem(10212, 400, "message schedules invalid scheduler")
MIRROR_DURABLE_CONSUMER_CFG_INVALID = Problem(
    10213, 400, "stream mirror consumer config is invalid"
)
MIRROR_CONSUMER_REQUIRES_ACK_FLOW_CONTROL = Problem(
    10214, 400, "stream mirror consumer requires flow control ack policy"
)
SOURCE_DURABLE_CONSUMER_CFG_INVALID = Problem(
    10215, 400, "stream source consumer config is invalid"
)
SOURCE_DURABLE_CONSUMER_DUPLICATE_DETECTED = Problem(
    10216, 400, "duplicate stream source consumer detected"
)
SOURCE_CONSUMER_REQUIRES_ACK_FLOW_CONTROL = Problem(
    10217, 400, "stream source consumer requires flow control ack policy"
)
CONSUMER_ACK_FLOW_CONTROL_REQUIRES_PUSH = Problem(
    10218, 400, "flow control ack policy requires a push based consumer"
)
CONSUMER_ACK_FLOW_CONTROL_REQUIRES_FLOW_CONTROL = Problem(
    10219, 400, "flow control ack policy requires flow control"
)
CONSUMER_ACK_FLOW_CONTROL_REQUIRES_MAX_ACK_PENDING = Problem(
    10220, 400, "flow control ack policy requires max ack pending"
)
CONSUMER_ACK_FLOW_CONTROL_REQUIRES_NO_ACK_WAIT = Problem(
    10221, 400, "flow control ack policy requires unset ack wait"
)
CONSUMER_ACK_FLOW_CONTROL_REQUIRES_NO_MAX_DELIVER = Problem(
    10222, 400, "flow control ack policy requires unset max deliver"
)
MESSAGE_SCHEDULES_TIME_ZONE_INVALID = Problem(10223, 400, "message schedules time zone is invalid")
CLUSTER_RESCUE = Problem(10224, 400, "JetStream system rescue not applied: {}")
CONSUMER_STREAM_IDENTITY_MISMATCH = Problem(
    10225, 400, "consumer's stream identity does not match: {}"
)
STREAM_RECONFIGURE_IN_PROGRESS = Problem(10226, 400, "stream reconfiguration already in progress")
MESSAGE_SOURCE_HDR_NOT_ALLOWED = Problem(10227, 400, "message stream source header is not allowed")
SOURCE_CONSUMER_FLOW_CONTROL_STALLED = Problem(
    10228, 500, "stream source consumer stalled on flow control"
)


def not_stored(failure: StoreFailed) -> ApiError:
    """The error for a request or message whose changes the store has lost."""
    if failure.full:
        return ApiError(INSUFFICIENT_RESOURCES)
    return ApiError(STREAM_STORE_FAILED, failure)
