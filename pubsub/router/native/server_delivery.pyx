# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Deliveries from and to other servers.

A server gets each message once, however many of its subscriptions match: servers are collected
during the delivery to local subscribers, with the queue groups chosen for them, and get the message
at the end (nats-server: ``processMsgResults``, ``addSubToRouteTargets``).

This is one file because choosing the servers and writing their frames share the list of targets.
"""

from cpython.ref cimport PyObject
from libc.stdint cimport uint64_t
from libc.stdlib cimport free, realloc
from libc.string cimport memchr, memcmp, memcpy

from pubsub.router.native.backpressure cimport has_reports, relief, report_server
from pubsub.router.native.deferred_free cimport assign_object
from pubsub.router.native.delivery cimport deliver_to_one
from pubsub.router.native.faults cimport report_slow_consumer
from pubsub.router.native.forwarding cimport (
    accepts_plain, is_echo, is_equal, is_for_gateways, is_from_cluster, is_server,
)
from pubsub.router.native.gateway_matching cimport (
    MOST_DISTANT_GROUPS, gateway_matches_of, new_set_of_groups, report_long_line,
)
from pubsub.router.native.group_names cimport add_group, free_set, has_group
from pubsub.router.native.imports cimport AccountMapping
from pubsub.router.native.index cimport account_of, is_remote, members, origin_of, queue_of, sid_of
from pubsub.router.native.matching cimport state_of
from pubsub.router.native.on_behalf cimport add_mark, drops_renamed, needs_mark
from pubsub.router.native.output cimport finish_frame, release_block, reserve_frame
from pubsub.router.native.permissions cimport expect_answer, may_receive
from pubsub.router.native.prefixes cimport import_reply, prefix_length
from pubsub.router.native.random_choice cimport random32
from pubsub.router.native.text cimport write_field, write_number
from pubsub.router.native.trace_hops cimport begin_hop, end_hop
from pubsub.router.native.turns cimport slice_over, spend
from pubsub.router.native.types cimport (
    INTERNAL_KIND, LEAF_KIND, ORDINARY, ROUTE_KIND, SERVER, SHADOW, Account, Block, Conn, Core,
    Message, Result, Sub, Traffic,
)


cdef int grow_targets(Targets* targets) except -1:
    cdef size_t room = targets.room * 2 + 8
    cdef Target* old = NULL if targets.items == targets.first else targets.items
    cdef Target* grown = <Target*>realloc(old, room * sizeof(Target))
    if grown == NULL:
        raise MemoryError("no memory for routing")
    if old == NULL:
        memcpy(grown, targets.first, sizeof(targets.first))
    targets.items = grown
    targets.room = room
    return 0


cdef bint is_renamed_in_vain(Target* target, Message* m) except -1:
    """Whether an import gives the message a subject that its server may not receive. Another
    import may give it one that it may."""
    return target.sub.conn != NULL and target.sub.role == SHADOW and is_denied(target.sub, m)


cdef int add_target(Targets* targets, Sub* sub, Message* m) except -1:
    cdef Conn* conn = sub.conn
    cdef Pick* more
    cdef size_t i
    cdef Account* account = account_of(sub)
    cdef AccountMapping mapping
    cdef bytes subject = None
    cdef bint is_first = True
    for i in range(targets.count):
        if targets.items[i].conn == conn:
            is_first = is_renamed_in_vain(&targets.items[i], m)
            break
    else:
        i = targets.count
        if i == targets.room:
            grow_targets(targets)
        targets.items[i].conn = conn
        targets.items[i].sub = sub
        targets.items[i].account = account
        targets.items[i].subject = NULL
        targets.items[i].room = room_in_line(account.core, m.slen, m.rlen)
        targets.count += 1
    if is_first and sub.conn != NULL:
        if sub.role == SHADOW:
            # The mapper may remove the subscription, which send_to_server checks.
            mapping = <AccountMapping>sub.extra
            subject = mapping.map(m.subject, m.slen)
        targets.items[i].sub = sub
        targets.items[i].account = account
        assign_object(&targets.items[i].subject, subject)
    if sub.queue_len == 0 or targets.items[i].room < 0:
        return 0
    targets.items[i].room -= <int64_t>sub.queue_len + 1
    if targets.items[i].room < 0:
        return report_long_line(account, m.subject, m.slen)
    if targets.picked == targets.picks_room:
        more = <Pick*>realloc(targets.picks, (targets.picked * 2 + 8) * sizeof(Pick))
        if more == NULL:
            raise MemoryError("no memory for routing")
        targets.picks = more
        targets.picks_room = targets.picked * 2 + 8
    targets.picks[targets.picked].target = i
    targets.picks[targets.picked].sub = sub
    targets.picked += 1
    return 0


# --- queue groups -----------------------------------------------------------------------

cdef bint is_listed_group(Message* m, Sub* sub) noexcept:
    """Whether the list of queue groups that came with a message has that of ``sub``."""
    cdef const char* at = m.queues
    cdef const char* end = m.queues + m.qlen
    cdef const char* stop
    while at < end:
        stop = <const char*>memchr(at, c' ', end - at)
        if stop == NULL:
            stop = end
        if is_equal(at, <int>(stop - at), queue_of(sub), <int>sub.queue_len):
            return True
        at = stop + 1
    return False


cdef bytes leaf_cluster_of(Sub* sub):
    """The cluster of the leaf node that a subscription of a route is for."""
    return origin_of(sub) if is_remote(sub) else b""


cdef bint is_denied(Sub* sub, Message* m) except -1:
    """Whether a member behind a leaf node may not get the message, or has ended meanwhile."""
    cdef AccountMapping mapping
    cdef bytes mapped = None
    cdef const char* subject = m.subject
    cdef int slen = m.slen
    if sub.conn.kind != LEAF_KIND or sub.conn.deliver_check == NULL:
        return False
    if sub.role == SHADOW:
        mapping = <AccountMapping>sub.extra
        mapped = mapping.map(subject, slen)
        if sub.conn == NULL or sub.conn.deliver_check == NULL:
            return sub.conn == NULL
        if mapped is not None:
            subject = mapped
            slen = <int>len(mapped)
    cdef int start = prefix_length(subject, slen)
    return not may_receive(
        sub.conn, subject + start, slen - start, queue_of(sub), sub.queue_len
    ) or sub.conn == NULL


cdef bint is_fallback(Conn* origin, Sub* sub, Message* m):
    """Whether a routed message may be forwarded there, if no local member accepts it."""
    # It may return to its sender, which knows by then that there is no member here.
    if sub.conn.no_deliveries:
        return False
    if sub.conn.kind == LEAF_KIND:
        return not is_echo(origin, m, sub)
    return sub.conn.kind == ROUTE_KIND


cdef int deliver_to_group_for_route(
    Core* core, Conn* origin, Sub** subs, size_t count, Message* m, Targets* targets
) except -1:
    """Serve a queue group for a route: local members first, then those of leaf nodes."""
    cdef Sub* fallback = NULL
    cdef Sub* sub
    cdef Sub* other
    cdef size_t locals = 0
    cdef size_t start
    cdef size_t i
    cdef size_t seen = 0
    cdef size_t at_workers = 0
    cdef size_t at_leafs = 0
    cdef bint denied = False
    for i in range(count):
        sub = subs[i]
        if sub.conn == NULL:
            continue
        if not is_server(sub):
            locals += 1
        elif not is_fallback(origin, sub, m):
            continue
        elif is_denied(sub, m):
            denied = True
        elif sub.conn.worker and not origin.worker:
            # The sender has chosen this server, so its workers come before other servers.
            at_workers += 1
            if random32(core) % at_workers == 0:
                fallback = sub
        elif at_workers:
            continue
        elif sub.conn.kind == LEAF_KIND:
            # Leaf nodes come before routes, and each of their members has the same chance.
            at_leafs += 1
            if at_leafs == 1 or random32(core) % at_leafs == 0:
                fallback = sub
        elif fallback == NULL or fallback.conn == NULL:
            fallback = sub
    if locals:
        start = random32(core) % locals
        # from the start-th local member round to the one before it
        for i in range(2 * count):
            sub = subs[i % count]
            if sub.conn == NULL or is_server(sub):
                continue
            if seen >= start + locals:
                break
            seen += 1
            if seen == start + 1 and m.rlen:
                other = subs[relief(subs, count, i % count, m, True)]
                if other != sub and deliver_to_one(core, origin, other, m):
                    return 1
            if seen > start and deliver_to_one(core, origin, sub, m):
                return 1
    if fallback == NULL or fallback.conn == NULL:
        return 0
    # The sender still sees a member here, so the message would go back and forth.
    if at_workers or not (denied and fallback.conn.kind == ROUTE_KIND):
        add_target(targets, fallback, m)
    return 0


cdef inline bint is_near(Sub* sub) noexcept:
    """Whether a member was subscribed by ``InternalClient.subscribe_near``."""
    return sub.conn != NULL and sub.conn.kind == INTERNAL_KIND and sid_of(sub)[0] == c'n'


cdef enum:
    FIRST, BEHIND_LEAF, EXCLUDED


cdef inline int rank_of(Conn* origin, Sub* sub, Message* m) except -1:
    """Local members and those of the cluster come first."""
    cdef bytes behind
    if sub.conn == NULL:
        return EXCLUDED
    if not is_server(sub):
        return FIRST
    if sub.conn.no_deliveries:
        return EXCLUDED
    if sub.conn.kind == LEAF_KIND:
        return EXCLUDED if sub.conn == origin or is_echo(origin, m, sub) else BEHIND_LEAF
    if sub.conn.kind != ROUTE_KIND:
        return EXCLUDED
    if origin != NULL and origin.kind == LEAF_KIND and origin.spoke and not sub.conn.worker:
        return EXCLUDED
    behind = leaf_cluster_of(sub)
    if not behind:
        return FIRST
    return EXCLUDED if is_from_cluster(origin, m, <char*>behind, <int>len(behind)) else BEHIND_LEAF


cdef Py_ssize_t draw_member(
    Core* core, Conn* origin, Sub** subs, size_t count, Message* m
) except -1:
    """The index of a random member of the best rank."""
    cdef size_t start = random32(core) % count
    cdef int drawn = rank_of(origin, subs[start], m)
    cdef int best = drawn
    cdef int rank = EXCLUDED
    cdef size_t equals = 0
    cdef size_t i
    if drawn == FIRST:
        return start
    # A server is repeated for each of its members.
    for i in range(count):
        if i == 0 or subs[i] != subs[i - 1]:
            rank = drawn if subs[i] == subs[start] else rank_of(origin, subs[i], m)
        if rank < best:
            best, equals = rank, 0
        equals += rank == best
    if best == drawn:
        return start
    equals = random32(core) % equals
    for i in range(count):
        if i == 0 or subs[i] != subs[i - 1]:
            rank = rank_of(origin, subs[i], m)
        if rank == best:
            if equals == 0:
                return i
            equals -= 1
    return start


cdef int deliver_to_group(
    Core* core, Conn* origin, Sub** subs, size_t count, Message* m, Targets* targets
) except -1:
    """A group a message of a client, of this server or of a leaf is for."""
    cdef Sub* fallback = NULL
    cdef Sub* sub
    cdef size_t start = draw_member(core, origin, subs, count, m)
    cdef size_t i
    cdef bytes behind
    if m.rlen:
        start = relief(subs, count, start, m, False)
    if subs[0].queue_len >= 5 and memcmp(queue_of(subs[0]), b"_sys_", 5) == 0:
        for i in range(count):
            if is_near(subs[i]):
                start = i
                break
    sub = NULL
    for i in range(start, start + count):
        if i >= count:
            i -= count
        # A server is repeated for each of its members.
        if subs[i] == sub:
            continue
        sub = subs[i]
        if sub.conn == NULL:
            continue
        if not is_server(sub):
            if deliver_to_one(core, origin, sub, m):
                return 1
            continue
        if sub.conn.no_deliveries:
            continue
        if sub.conn.kind == ROUTE_KIND:
            if origin != NULL and origin.kind == LEAF_KIND and origin.spoke and not sub.conn.worker:
                continue
            behind = leaf_cluster_of(sub)
            if not behind:
                fallback = sub
                break
            if fallback == NULL and not is_from_cluster(
                origin, m, <char*>behind, <int>len(behind)
            ):
                fallback = sub
        elif sub.conn.kind == LEAF_KIND:
            if sub.conn != origin and fallback == NULL and not is_echo(origin, m, sub):
                if not is_denied(sub, m):
                    fallback = sub
    if fallback != NULL and fallback.conn != NULL:
        add_target(targets, fallback, m)
    return 0


# --- all subscriptions ------------------------------------------------------------------

cdef inline bint is_between_hub_and_worker(Conn* origin, Sub* sub, Message* m) noexcept:
    """The exception to ``accepts_plain``: the workers of a server share its links to hubs."""
    if origin == NULL:
        return False
    if sub.conn.kind == ROUTE_KIND:
        return sub.conn.worker and origin.kind == LEAF_KIND
    # A worker's message counts as one of this process.
    return origin.kind == ROUTE_KIND and origin.worker and accepts_plain(NULL, sub, m)


cdef int deliver_with_servers(Core* core, Conn* origin, Result* result, Message* m) except -1:
    """Deliver to all subscriptions of a result; the number of deliveries."""
    cdef Targets targets
    start_targets(&targets, origin, result, m)
    try:
        collect_targets(core, origin, result, m, &targets)
        send_to_targets(core, origin, result, m, &targets)
    finally:
        free_targets(&targets)
    return targets.delivered


cdef void start_targets(Targets* targets, Conn* origin, Result* result, Message* m) noexcept:
    targets.items = targets.first
    targets.room = FEW_TARGETS
    targets.picks = NULL
    targets.count = targets.picked = targets.picks_room = 0
    targets.served.items = NULL
    targets.distant = NULL
    targets.served.count = targets.served.room = 0
    targets.plain = targets.group = 0
    targets.at = result.plain
    targets.delivered = 0
    targets.units = 0
    targets.note_groups = result.gateway_matches and is_for_gateways(origin, m)
    if targets.note_groups:
        targets.state = state_of(gateway_matches_of(result).account)


cdef void free_targets(Targets* targets) noexcept:
    cdef size_t i
    for i in range(targets.count):
        assign_object(&targets.items[i].subject, None)
    if targets.items != targets.first:
        free(targets.items)
    free(targets.picks)
    free(targets.served.items)
    if targets.distant != NULL:
        free_set(targets.distant)
        free(targets.distant)


cdef void replace_ended(Result* result, Targets* targets, size_t number) noexcept:
    """The first subscription of a server has ended during the delivery: it may have others.

    The link of the server may have been freed. Its address is compared, but not used.
    """
    cdef Target* target = &targets.items[number]
    cdef Sub** subs = members(result)
    cdef size_t i
    for i in range(result.plain):
        if subs[i].conn == target.conn and account_of(subs[i]) == target.account:
            target.sub = subs[i]
            return
    for i in range(targets.picked):
        if targets.picks[i].target == number and targets.picks[i].sub.conn != NULL:
            target.sub = targets.picks[i].sub
            return


cdef int send_to_targets(
    Core* core, Conn* origin, Result* result, Message* m, Targets* targets
) except -1:
    """All subscriptions were processed: send the message to the collected servers."""
    cdef size_t i
    for i in range(targets.count):
        if targets.units and targets.items[i].sub.conn == NULL:
            replace_ended(result, targets, i)
        if send_to_server(core, origin, targets, i, m):
            targets.delivered += 1
            if targets.note_groups:
                note_served_groups(result, targets, i)
    if targets.note_groups:
        targets.delivered += core.send_to_gateways(
            core, origin, result, targets.state, m, &targets.served
        )
    return 0


cdef int note_served_group(Result* result, Targets* targets, Sub* sub) except -1:
    """A queue group has the message, so it needs none in another cluster."""
    if targets.served.count >= MOST_DISTANT_GROUPS:
        # The list is read at once, so from here on it gets only the groups that matter.
        if targets.distant == NULL:
            targets.distant = new_set_of_groups(gateway_matches_of(result))
        if not has_group(targets.distant, sub):
            return 0
    return add_group(&targets.served, sub)


cdef int note_served_groups(Result* result, Targets* targets, size_t number) except -1:
    """The message was sent to a server: its groups there have it."""
    cdef size_t i
    for i in range(targets.picked):
        if targets.picks[i].target == number:
            note_served_group(result, targets, targets.picks[i].sub)
    return 0


cdef int send_to_one_server(
    Core* core, Conn* origin, Conn* dest, Account* account, Message* m
) except -1:
    """Send to a server that has no subscription for the message: 1 sent, 0 not."""
    cdef Targets targets
    cdef Target target
    cdef Sub target_sub
    target_sub.conn = dest
    target_sub.owner = NULL
    target_sub.role = ORDINARY
    target_sub.delivered = 0
    target.conn = dest
    target.sub = &target_sub
    target.account = account
    target.subject = NULL
    targets.items = &target
    targets.picked = 0
    return send_to_server(core, origin, &targets, 0, m)


cdef inline bint is_interrupted(Core* core, Targets* targets) noexcept:
    """Whether the other deliveries have to wait for a later turn; else count the next one."""
    if targets.units == 0:
        return False
    if slice_over(core):
        return True
    spend(core, targets.units)
    return False


cdef bint collect_targets(
    Core* core, Conn* origin, Result* result, Message* m, Targets* targets
) except -1:
    """Deliver to local subscribers, and collect the servers; False if it was interrupted."""
    cdef Sub** subs = members(result)
    cdef Sub* sub
    cdef size_t at
    cdef size_t count
    cdef int here
    cdef bint served = origin == NULL or not origin.capabilities & SERVER
    while targets.plain < result.plain:
        if is_interrupted(core, targets):
            return False
        sub = subs[targets.plain]
        targets.plain += 1
        if sub.conn == NULL:
            continue
        if not is_server(sub):
            targets.delivered += deliver_to_one(core, origin, sub, m)
        elif accepts_plain(origin, sub, m) or is_between_hub_and_worker(origin, sub, m):
            add_target(targets, sub, m)
    # Without a list of groups a message from a server is for none; one that came through the
    # import of a service is on its own.
    if not served and m.qlen == 0 and not m.any_queue:
        return True
    while targets.group < result.groups:
        if is_interrupted(core, targets):
            return False
        at = targets.at + 1
        count = (<size_t*>subs)[targets.at]
        targets.group += 1
        targets.at += 1 + count
        # the search in the list
        spend(core, m.qlen >> 4)
        if m.qlen == 0 or is_listed_group(m, subs[at]):
            if origin != NULL and origin.kind == ROUTE_KIND:
                here = deliver_to_group_for_route(core, origin, subs + at, count, m, targets)
            else:
                here = deliver_to_group(core, origin, subs + at, count, m, targets)
            if here and targets.note_groups:
                note_served_group(result, targets, subs[at])
            targets.delivered += here
    return True


# --- frames -----------------------------------------------------------------------------

cdef bint server_may_receive(Conn* dest, const char* subject, int slen) except -1:
    """Whether a server may be sent that; the way in front of a reply does not matter."""
    cdef int start = prefix_length(subject, slen)
    return may_receive(dest, subject + start, slen - start, b"", 0)


cdef int send_traced(
    Core* core, Conn* origin, Targets* targets, size_t number, Message* m
) except -1:
    """As :c:func:`send_to_server`, with the number of the hop."""
    cdef Target* target = &targets.items[number]
    cdef PyObject* trace = core.trace
    cdef Message changed = m[0]
    cdef char digits[48]
    cdef Block* block
    cdef int sent
    if target.sub.conn == NULL or (
        target.conn.kind == LEAF_KIND and is_echo(origin, m, target.sub)
    ):
        return 0
    block = begin_hop(trace, target.conn, &changed, digits)
    if block == NULL:
        return 0
    core.trace = NULL
    try:
        sent = send_to_server(core, origin, targets, number, &changed)
    finally:
        core.trace = trace
        release_block(block)
    end_hop(trace, target.conn, sent)
    return sent


cdef int send_marked(
    Core* core, Conn* origin, Targets* targets, size_t number, Message* m
) except -1:
    """As :c:func:`send_to_server`, with the mark of a message on a user's behalf."""
    cdef Message changed = m[0]
    cdef char digits[48]
    cdef Block* block = add_mark(&changed, digits)
    try:
        return send_to_server(core, origin, targets, number, &changed)
    finally:
        release_block(block)


cdef int send_to_server(
    Core* core, Conn* origin, Targets* targets, size_t number, Message* m
) except -1:
    """One frame for a server: 1 sent, 0 not."""
    cdef Target* target = &targets.items[number]
    cdef Conn* dest = target.conn
    cdef bytes mapped
    cdef Message imported
    cdef const char* subject = m.subject
    cdef int slen = m.slen
    if core.trace != NULL:
        return send_traced(core, origin, targets, number, m)
    if needs_mark(m):
        return send_marked(core, origin, targets, number, m)
    if target.sub.conn == NULL:
        # The link may have been freed since an earlier turn.
        return 0
    if target.subject != NULL:
        mapped = <bytes>target.subject
        subject = mapped
        slen = <int>len(mapped)
    # Permissions apply to the subject that crosses the link, which the other end checks, too.
    if dest.deliver_check != NULL and not server_may_receive(dest, subject, slen):
        return 0
    if target.sub.conn == NULL or dest.no_deliveries:
        return 0
    if dest.kind == LEAF_KIND and is_echo(origin, m, target.sub):
        return 0
    if target.subject != NULL and drops_renamed(target.account, origin, m, mapped):
        return 0
    if target.sub.role == SHADOW:
        imported = m[0]
        m = &imported
        import_reply(m)
    if room_in_line(core, slen, m.rlen) < 0:
        return report_long_line(target.account, m.subject, m.slen)
    if dest.kind == LEAF_KIND and 0 <= dest.max_payload < m.size:
        if drop_oversized(dest, m, subject, slen):
            # as if a later server had dropped it: a consumer must not take its reader for gone
            return 1
    if dest.reports_senders:
        report_sender(dest, origin)
    flush_if_full(core, dest)
    target.sub.delivered += 1
    if dest.allowed_replies != NULL and m.rlen:
        expect_answer(dest, m.reply, m.rlen)
    cdef size_t before = dest.pending
    append_server_frame(origin, targets, number, m, subject, slen)
    if dest.pending > (core.max_pending if dest.kind == LEAF_KIND else core.max_pending_server):
        report_slow_consumer(dest)
    elif has_reports(dest, m):
        # the subscription of ``send_to_one_server`` has no subject
        report_server(
            origin, dest, target.account, target.sub if target.sub.owner != NULL else NULL, m,
            subject, slen, before,
        )
    return 1


cdef int report_sender(Conn* dest, Conn* origin) except -1:
    """Tell the handler if the next frame has another sender. It only writes, so no link ends."""
    cdef bint is_relayed = origin != NULL and origin.capabilities & SERVER
    cdef uint64_t sender = origin.cid if is_relayed else 0
    if not dest.has_sender or dest.sender != sender:
        dest.sender, dest.has_sender = sender, True
        (<object>dest.handler).sender_changed(<object>origin.handler if is_relayed else None)
    return 0


cdef bint drop_oversized(Conn* dest, Message* m, const char* subject, int slen) except -1:
    """Report a message that the other end would refuse; return whether it is one."""
    peer = (<object>dest.link).peer
    cdef int headers = max(m.hdr, 0)
    cdef int size = m.size if dest.headers else m.size - headers
    room = min(headers, peer.header_room) if dest.headers else 0
    if peer.max_payload == -1 or size <= peer.max_payload + room:
        return False
    (<object>dest.handler).message_too_large(<bytes>subject[:slen], size)
    return True


cdef bytes leaf_origin(Conn* origin, Message* m, Conn* dest):
    """The cluster a leaf's message is marked with on a route; None if it is not."""
    if dest.kind != ROUTE_KIND or not dest.leaf_origins or origin == NULL or m.via != NULL:
        return None
    if origin.kind != LEAF_KIND or origin.peer_origin == NULL:
        return None
    return <bytes>origin.peer_origin or None


cdef int append_server_frame(
    Conn* origin, Targets* targets, size_t number, Message* m, const char* subject, int slen
) except -1:
    cdef Target* target = &targets.items[number]
    cdef Conn* dest = target.conn
    cdef bytes marked = leaf_origin(origin, m, dest)
    cdef bytes account = None
    cdef bint with_headers = m.hdr > 0 and dest.headers
    cdef bint strip = m.hdr > 0 and not dest.headers
    cdef const char* payload = m.payload
    cdef size_t body = <size_t>m.size + 2
    cdef size_t head = 96 + slen + m.rlen
    cdef bint queues = False
    cdef size_t i
    cdef char* start
    cdef char* at
    if strip:
        payload += m.hdr
        body -= m.hdr
    if dest.kind != LEAF_KIND and dest.peer_account == NULL:
        account = <bytes>target.account.encoded
        head += len(account)
    if marked is not None:
        head += len(marked)
    for i in range(targets.picked):
        if targets.picks[i].target == number:
            queues = True
            head += targets.picks[i].sub.queue_len + 1
    start = reserve_frame(dest, m, head, body)
    at = start
    if marked is not None:
        at = write_field(write_field(at, b"LMSG", 4), <char*>marked, len(marked))
    elif with_headers:
        at = write_field(at, b"HMSG", 4)
    else:
        at = write_field(at, b"LMSG" if dest.kind == LEAF_KIND else b"RMSG", 4)
    if account is not None:
        at = write_field(at, <char*>account, len(account))
    at = write_field(at, subject, slen)
    if queues:
        at = write_field(at, b"+" if m.rlen else b"|", 1)
    if m.rlen:
        at = write_field(at, m.reply, m.rlen)
    for i in range(targets.picked):
        if targets.picks[i].target == number:
            at = write_field(at, queue_of(targets.picks[i].sub), targets.picks[i].sub.queue_len)
    if with_headers:
        at = write_field(at, m.hdb, m.hdb_len)
    elif marked is not None:
        at = write_field(at, b"0", 1)
    if strip:
        at += write_number(at, body - 2)
    else:
        memcpy(at, m.szb, m.szb_len)
        at += m.szb_len
    count_frame(dest, target.account, body - 2)
    return finish_frame(dest, m, start, at, payload, body)


cdef void count_frame(Conn* dest, Account* account, size_t size) noexcept:
    """Count a message that is sent to another server."""
    cdef Traffic* traffic = &account.server_traffic[dest.kind - ROUTE_KIND]
    dest.out_msgs += 1
    dest.out_bytes += size
    traffic.out_msgs += 1
    traffic.out_bytes += size
