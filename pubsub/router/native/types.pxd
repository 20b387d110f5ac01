# cython: language_level=3
"""The C structures of the data plane. This is one file because they refer to each other.

Ownership, in one paragraph: a ``Core`` belongs to a NativeRouter, a ``Conn`` to a
NativeLink (it is embedded in the Python object), an ``Account`` to its Core. A ``Sub``
belongs to its Conn and sits in three lists: the Conn's sid table, the list of its
subject (a ``Node`` for literal subjects, a ``TrieNode`` for wildcards), and, by pointer
only, in cached ``Result`` blocks. Memory that a delivery in progress may still refer to is
not freed at once but listed in the Core (``deferred``), and freed when no delivery is running
(``core.depth == 0``).
"""

from cpython.ref cimport PyObject
from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t, uint64_t

from pubsub.router.native.hashing cimport HashKey

# A chunk of queued output. Own bytes follow the structure, or ``block`` lends them.
cdef struct Chunk:
    Chunk* next
    char* data
    size_t start
    size_t end
    size_t cap
    Block* block

# Bytes shared by several output queues (a large payload), reference counted.
cdef struct Block:
    size_t refs
    size_t size

# A message with an incomplete payload: the parsed line, and the bytes that have arrived.
cdef struct Body:
    Block* block
    size_t filled
    size_t need
    int slen
    int rlen
    int hdr
    int size
    int hdb_len
    int szb_len
    int qlen
    int olen
    Account* account
    # subject, reply, hdb, szb, queues and origin follow the structure, in that order

# One import that a message passed through; on the stack of the function that forwarded it.
cdef struct Via:
    Via* up
    PyObject* export
    int hops
    # whether the first import has ``share``; if not, whether a later one needs the location of the
    # requester
    bint share
    bint located

# A message during its delivery; the pointers are borrowed.
cdef struct Message:
    const char* subject
    const char* reply
    const char* hdb
    const char* szb
    const char* payload
    Block* block
    # the imports that it has passed through
    Via* via
    # of messages from other servers: the account, the queue groups that this server serves
    # ("a b c"), and the cluster of the leaf node
    Account* account
    const char* queues
    const char* origin
    int qlen
    int olen
    # an answer that returns through the import of a service
    bint answer
    # without a list of queue groups: deliver to all of them
    bint any_queue
    # bits of GatewayFlag
    int gateway_flags
    int slen
    int rlen
    int hdb_len
    int szb_len
    int hdr
    int size

cdef enum GatewayFlag:
    # the reply subject has the prefix ``_GR_.…``: the requester is in another cluster
    PREFIXED_REPLY = 1
    # an answer that has returned to the cluster of the requester, without the prefix
    RETURNED = 2
    # the reply subject contains the subject on which subscribers here get the message
    ENCODED_ACK = 4
    # only ``allow_responses`` has permitted it, or an import has found it sent on a user's behalf
    ON_BEHALF = 8

cdef struct Sub:
    Conn* conn
    Sub* next
    Sub* prev
    Sub* sid_next
    void* owner
    uint64_t serial
    uint64_t delivered
    uint64_t max
    uint32_t sid_hash
    uint32_t sid_len
    uint32_t queue_len
    uint8_t where
    # It is being removed, and in no table by sid any more: then ``sid_next`` is an EndingSubs.
    uint8_t ending
    uint16_t role
    # ORDINARY: the first shadow (a Sub, the next one by sid_next); SHADOW, SERVICE and
    # REMOTE: the AccountMapping, owned
    void* extra
    # the time of subscribing, monotonic, if gateways are in use: see interest.is_local
    double since
    # sid, then queue follow the structure; behind those of a SHADOW: a pointer to its primary

# pubsub.interfaces.PeerKind
cdef enum Kind:
    CLIENT_KIND = 0
    ROUTE_KIND = 1
    GATEWAY_KIND = 2
    LEAF_KIND = 3
    INTERNAL_KIND = 4
    SINK_KIND = 5

# pubsub.values.links: the capabilities of a link, bits of Conn.capabilities
cdef enum Capability:
    PARSED = 1
    COUNTED = 2
    LIMITED = 4
    CALLED_BACK = 8
    BATCHED = 16
    SERVER = 32
    SUPERCLUSTER = 64
    MQTT = 128
    # only in this router: the link has a ``restriction``
    RESTRICTED = 256
    # likewise a ``guard``; 512 is backpressure.REPORTS_ALL
    GUARDED = 1024

cdef enum Where:
    IN_NODE = 0
    IN_TRIE = 1
    IN_TRIE_REST = 2

cdef enum Role:
    ORDINARY = 0
    # in another account, for a stream that the account of the link imports
    SHADOW = 1
    # the import of a service: forwards requests to the exporting account
    SERVICE = 2
    # forwards the answers to the importing account
    ANSWERS = 3
    # a subscription of another server; ``max`` is its weight, its sid "origin account subject
    # queue"
    REMOTE = 4
    # likewise, in the account of the link: then ``extra`` is the first shadow
    REMOTE_SAME_ACCOUNT = 5

cdef struct SubList:
    Sub* head
    Sub* tail
    uint32_t count
    # the number of local ones without a queue group; for queue groups see Account.members
    uint32_t plain

# The subscriptions for one subject: ``plain`` ones, then for each queue group a count and the
# members.
cdef struct Result:
    size_t plain
    size_t groups
    # some are subscriptions of other servers, or gateways match
    uint32_t remote
    # the place of the GatewayMatches, in words behind this structure and from 1; 0: there are none
    uint32_t gateway_matches
    # Decisions.number of the permissions that last allowed the subject; 0: of none. Only in cached
    # results.
    uint64_t permitted
    # Sub* array follows

# The gateways for a subject, at the end of its result.
cdef struct GatewayMatches:
    Account* account
    # Core.gateways_epoch at the time of matching: after a change, the links may be gone
    uint64_t epoch
    size_t count
    # so many times: a GatewayMatch, then the Sub* of its queue groups

# A gateway with subscriptions for a subject: whether some are without a queue group, and the number
# of queue groups.
cdef struct GatewayMatch:
    Conn* conn
    uint32_t plain
    uint32_t groups

# Queue groups that have a message: a member of each.
cdef struct GroupNames:
    Sub** items
    size_t count
    size_t room

# A literal subject with subscriptions, or with a cached result.
cdef struct Node:
    Node* next
    SubList subs
    Result* result
    uint64_t hash
    uint64_t stamp
    uint32_t length
    uint16_t bucket1
    uint16_t bucket2
    # the subject follows the structure

cdef struct TrieNode:
    TrieNode* parent
    TrieNode* next
    TrieNode** children
    TrieNode* star
    SubList subs
    SubList rest
    uint64_t hash
    uint32_t mask
    uint32_t size
    uint32_t count
    uint32_t length
    # the token follows the structure

cdef enum:
    GENERATIONS = 1024
    DOORKEEPER = 16384
    # Maximum number of cached results for subjects without a literal subscription; 150 B each.
    MAX_CACHED = 65536

    # Longest PUB line that is cached, CRLF included.
    LINE = 96

    # A frame up to this size is contiguous; the payload of a longer one may be split over chunks.
    WHOLE_FRAME = 8192

    # Payloads of this size are shared by the output of all subscribers, not copied.
    SHARED_PAYLOAD = 16384

    # One read takes at most this much. Measured from 64 KiB to 2 MiB: up to 1 MiB the kernel's
    # share of a message falls, since each wake-up of a subscriber brings it more.
    READ_SIZE = 1048576

# Messages and their bytes.
cdef struct Traffic:
    uint64_t in_msgs
    uint64_t in_bytes
    uint64_t out_msgs
    uint64_t out_bytes

cdef struct Account:
    Core* core
    # Changes whenever a cached result is dropped or outdated.
    uint64_t epoch
    PyObject* name
    # the same as bytes
    PyObject* encoded
    PyObject* mapper
    PyObject* mapped_subjects
    # IStreamImports
    PyObject* imports
    # a link of the router's own for its imports and answers
    PyObject* agent
    # requests to its services without an answer yet, by the reply subject that the service got
    PyObject* expected_answers
    PyObject* reply_prefix
    # its requests to imported services without an answer yet, by reply subject; of several, the
    # last
    PyObject* requests
    # MappedReplies of messages for code in this process
    PyObject* mapped_replies
    # the number of local members of a queue group on a subject: "subject queue" -> int, in parts
    PyObject* members
    # buckets of literal subjects: see hashing.bucket_of
    Node** nodes
    size_t mask
    size_t size
    size_t count
    size_t cached
    # nodes with a result
    size_t results
    size_t sweep
    TrieNode* root
    uint64_t generation
    uint64_t by_first[GENERATIONS]
    uint64_t by_second[GENERATIONS]
    uint32_t* seen
    uint64_t subscriptions
    uint64_t wildcards
    uint64_t inserts
    uint64_t removes
    uint64_t matches
    uint64_t hits
    uint64_t in_msgs
    uint64_t in_bytes
    uint64_t out_msgs
    uint64_t out_bytes
    # its traffic over ROUTE, GATEWAY and LEAF links
    Traffic server_traffic[3]
    bint is_system
    bint imports_services
    # see IRouter.use_traceparent
    bint traceparent
    # messages of this server wait in the backlog of its agent
    bint behind
    # time of the last subscription, monotonic
    double last_subscribed
    # An object without contents. Whatever points to the account between two turns has a reference
    # to it, so that ``remove_account`` does not free the account.
    PyObject* token

cdef enum Verb:
    NO_VERB = 0
    CONNECT = 1
    INFO = 2
    # messages: of clients, and of other servers
    PUB = 3
    HPUB = 4
    RMSG = 5
    HMSG = 6
    LMSG = 7
    SUB = 8
    UNSUB = 9
    # interest of other servers: RS+, RS-, LS+, LS-, A+, A-
    RS_ADD = 10
    RS_REMOVE = 11
    LS_ADD = 12
    LS_REMOVE = 13
    A_ADD = 14
    A_REMOVE = 15
    ERR = 16
    # The rest of the line does not matter for these.
    PING = 17
    PONG = 18
    OK = 19

# A subscription that is to end, and its age.
cdef struct Aged:
    uint64_t serial
    Sub* sub

# All subscriptions of a link, being removed: see unsubscribe_all.
cdef struct EndingSubs:
    # the account that they are in; the link may be in another one by now
    Account* account
    # the number of removals in progress: a listener can cause others
    int busy
    # the table by sid that they were in, and its first bucket that was not processed yet
    Sub** sids
    size_t size
    size_t bucket
    # with listeners: sorted runs by age; ``heads`` is a heap of their remaining parts
    Aged* aged
    size_t count
    size_t* heads
    size_t runs

# A delivery that continues in later turns. Memory that was deferred after its beginning is kept for
# it: see deferred_free.
cdef struct Unfinished:
    Unfinished* older
    Unfinished* newer
    # Core.deferred_total at its beginning
    uint64_t since

cdef enum:
    # Reasons for not parsing, bits of Conn.paused: the handler has paused the input, the
    # subscriptions of the link are being removed, or its last message is being delivered.
    PAUSED_BY_HANDLER = 1
    PAUSED_TO_UNSUBSCRIBE = 2
    PAUSED_TO_DELIVER = 4

cdef enum:
    PARTIAL = -1
    UNKNOWN = -2

cdef struct Conn:
    Core* core
    Account* account
    PyObject* handler
    PyObject* link
    PyObject* transport
    PyObject* publish_check
    PyObject* subscribe_check
    PyObject* deliver_check
    PyObject* allowed_replies
    # results of ILinkHandler.request_info: without and with details
    PyObject* request_info
    PyObject* detailed_request_info
    # the same for services behind other services, and for those of the system account: by the
    # amount of detail and the account that forwards the request
    PyObject* forwarded_request_info
    PyObject* batch
    PyObject* fed_while_parsing
    # MappedReplies of messages for this client
    PyObject* mapped_replies
    # of another server: ServerPeer
    Account* peer_account
    PyObject* peer_origin
    Conn* dirty_next
    uint64_t cid
    int fd
    int kind
    # bits of Capability
    int capabilities
    int max_payload
    int max_subscriptions
    int verb
    bint verbose
    bint pedantic
    bint echo
    bint headers
    bint no_responders
    bint closed
    # nothing is delivered: the link is closed, or its subscriptions are being removed
    bint no_deliveries
    int paused
    bint awaiting_connect
    bint announce_ping
    bint trace
    bint dirty
    bint output_paused
    bint stalled
    bint active
    bint parsing
    bint writing
    bint spoke
    bint isolated
    # A route to another worker of this server, see ServerPeer.
    bint worker
    bint solicited
    bint leaf_origins
    bint optimistic
    bint old_replies
    # see ILink.report_senders
    bint reports_senders
    bint has_sender
    # input: ``tail`` is the beginning of a verb, or of the argument of ``verb``; or the input that
    # arrived while it was paused, or that a later turn parses. It begins at ``tail_at``.
    char* tail
    size_t tail_len
    size_t tail_cap
    Body* body
    # output
    Chunk* out_head
    Chunk* out_tail
    size_t pending
    # The last PUB line, if an equal one needs no parsing: see line_cache.
    char line[LINE]
    Result* line_result
    Account* line_account
    uint64_t line_epoch
    int line_len
    # The last PUB or HPUB line of a client, cached or not: the hash of its subject, the length of
    # its arguments, and whether both are equal to those of the line before.
    uint64_t line_hash
    int line_seen
    bint line_repeats
    int line_subject
    int line_reply
    int line_size
    int line_slen
    int line_rlen
    int line_szb
    int line_szb_len
    # subscriptions by sid; ``sid_size`` is below
    Sub** sids
    uint32_t sid_mask
    uint32_t sid_count
    uint64_t in_msgs
    uint64_t in_bytes
    uint64_t out_msgs
    uint64_t out_bytes
    uint64_t stalls
    double last_activity
    double last_input
    double blocked_since
    # For later turns, see turns. These fields come last, because those that each message needs
    # share cache lines.
    uint32_t sid_size
    Conn* dirty_prev
    Conn* waiting_next
    # its subscriptions that are being removed
    EndingSubs* ending
    # its messages that later turns deliver, a backlog.Backlog; whether some wait in it
    void* backlog
    bint behind
    # ``fd`` carries TLS, which ``transport`` decrypts and encrypts
    bint encrypted
    size_t tail_at
    # it is served in a later turn; nothing more is read from it until then
    bint waiting
    # its handler has been asked to stop reading (links without a descriptor)
    bint throttled
    # with the capability MQTT: a NativeMqttLink, which the link owns
    PyObject* mqtt
    # the copy of its output that the thread of ``sending`` has, or NULL
    void* copy
    # the cid of the server that was last reported as the sender, 0 for this one; if ``has_sender``
    uint64_t sender
    # with the capability RESTRICTED: a NativeRestriction
    PyObject* restriction
    # ``out_msgs`` at the last flush, which tells deliveries from other output such as a PING
    uint64_t flushed_msgs
    # with the capability GUARDED: a NativeGuard
    PyObject* guard
    # Account.token of the account that the last line of a server has named
    PyObject* line_token

cdef struct Core:
    # Steps of a delivery in the units above ``delivery``, which does not depend on them.
    int (*deliver_with_servers)(Core*, Conn*, Result*, Message*) except -1
    int (*forward_request)(Core*, Conn*, Sub*, Message*) except -1
    int (*forward_answer)(Core*, Conn*, Sub*, Message*) except -1
    int (*deliver_traced)(Core*, Conn*, Sub*, Message*) except -1
    int (*send_gateway_reply)(Core*, Conn*, Account*, Message*) except -1
    int (*send_to_gateways)(Core*, Conn*, Result*, uint64_t, Message*, GroupNames*) except -1
    # input from a descriptor; in use while ``reading``
    char* rbuf
    size_t rcap
    bint reading
    Conn* dirty_head
    Conn* dirty_tail
    Chunk* free_chunks
    size_t free_count
    int depth
    # units of work that are left until the router reads the clock: see turns
    int64_t units
    void** deferred
    size_t deferred_len
    size_t deferred_cap
    # links that were closed during a delivery, and other objects that the next flush releases: a
    # list
    PyObject* retired
    PyObject* hook
    # when the late hook begins to apply, monotonic; 0.0 if it does, or there is none
    double late_at
    # HeaderEditors, or NULL
    PyObject* editors
    # see headers.starts_of
    uint64_t edited_starts
    # IServiceTracker
    PyObject* tracker
    # IMessageTracer; and the IMessageTrace of the message that is being delivered, if any
    PyObject* tracer
    PyObject* trace
    PyObject* interest_listeners
    # ISubscriptionListener
    PyObject* subscription_listeners
    # stands for accounts without clients in messages of other servers
    Account* empty_account
    # calls NativeRouter.agent_for
    PyObject* router
    uint64_t serial
    uint64_t rng
    # the number of requests to imported services without an answer yet
    uint64_t pending_requests
    # of every table whose keys come from peers
    HashKey hash_key
    size_t max_pending
    size_t max_pending_server
    size_t stall_pending
    # Above so many pending bytes, output is written before the end of the turn.
    size_t early_flush
    int max_control_line
    int max_connect_line
    int max_sub_tokens
    bint no_stall
    bint cache
    # scratch for matching, grown as needed
    Sub** scratch
    size_t scratch_cap
    size_t scratch_len
    # Whether the last result of a lookup is cached.
    bint result_kept
    # Whether the last match called a function that makes assumptions about an old gateway.
    bint presumption_made
    # Gateways are in use, or have sent subscriptions: results have to separate these.
    bint gateways_used
    # a tuple of Gateway, the nearest first; NULL until gateways are in use
    PyObject* gateways
    # increases with each change of these
    uint64_t gateways_epoch
    # prefixes of reply subjects: _GR_.<cluster>.<server>., and $GR.<cluster>.
    PyObject* gateway_prefix
    PyObject* old_gateway_prefix
    # called for the time instead of the system; for tests
    PyObject* clock
    size_t dirty_count
    # The last link that had output when a flush stopped at its budget; NULL: all output was
    # flushed.
    Conn* unflushed
    # The budget of a turn: see turns. The router reads the clock after so many units of work, or
    # bytes of input.
    int64_t units_per_clock_read
    size_t bytes_per_clock_read
    # Matching and deliveries that need more are long: units of work, and subscriptions.
    int64_t short_matching
    size_t short_delivery
    # Matching stops below so many units: see matching.lookup_within.
    int64_t least_units
    # How many bytes of the subject followed the last token whose text the last match has compared.
    int after_compared
    # the length of a turn in seconds, and the end of the current slice; 0.0: not started
    double turn
    double slice_end
    # IReactorTime; NULL: no work is left for later turns
    PyObject* scheduler
    bint turn_planned
    # whether a link may have a ``copy``
    bint has_copies
    Conn* waiting_head
    Conn* waiting_tail
    size_t waiting_count
    # The turn is over: read little, so that the remaining links are still served.
    bint short_reads
    # small blocks that were freed since such blocks were last merged
    int freed
    # the unfinished deliveries
    Unfinished* oldest
    Unfinished* newest
    # the number of all long deliveries, also of those that have not begun
    size_t long_deliveries
    # the first block of ``deferred`` that was not freed yet, and the number of all ever listed there
    size_t deferred_at
    uint64_t deferred_total
    # units of work since the last flush that no slice limits: see delivery.match_and_deliver
    int64_t spent_at_once
    int (*deliver_long)(Conn*, Account*, Message*, uint64_t, Result*) except -1
    int (*postpone)(Account*, Conn*, Message*) except -1
    # the tuples ``subjects`` and ``markers`` of ``editors``, which owns them
    PyObject* edited_subjects
    PyObject* markers
    # set by the first MQTT link: no other server loads these units
    Py_ssize_t (*parse_mqtt)(Conn*, const char*, size_t) except -1
    int (*send_to_mqtt)(Conn*, Conn*, Sub*, Message*) except -1
