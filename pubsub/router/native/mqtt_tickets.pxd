# cython: language_level=3
from libc.stdint cimport int64_t

from pubsub.router.native.mqtt_codec cimport Span
from pubsub.router.native.mqtt_delivery cimport MqttOutput
from pubsub.router.native.permissions cimport Decisions
from pubsub.router.native.types cimport Account

# A valid PUBLISH. The payload follows the headers, and CRLF the payload.
cdef struct Incoming:
    Span subject
    Span reply
    Span headers
    Span payload
    int flags
    int packet_id


cdef class NativeTickets:
    cdef public bytes sessions
    cdef public bytes retained
    cdef public bytes domain
    cdef Decisions streams
    # part of ``router``
    cdef Account* account
    # see Account.token
    cdef object account_token
    cdef object router
    cdef object link
    cdef bytes prefix
    # answers that wait for keepers, by number
    cdef dict open
    # the last number, now and at the previous call of ``expire``
    cdef int64_t last
    cdef int64_t old
    cdef public bint is_patient
    # subject, headers and payload by the number of the ticket; and the bytes left for more
    cdef dict kept
    cdef int64_t room_for_copies
    # by suspended keeper, the answers whose copies it gets next
    cdef dict waiting


cdef class MqttPublisher(MqttOutput):
    cdef NativeTickets tickets
    cdef bytes session
    cdef int receive_maximum
    # None while it is empty
    cdef object ring
    cdef bint is_congested
    # after a fault that closes the connection
    cdef bint has_failed
    # the ids of messages with QoS 2 until their PUBCOMP, with whether PUBREL has arrived; and
    # how many an earlier connection left
    cdef dict received
    cdef int restored
    # whether an unknown PUBREL repeats one whose PUBCOMP was lost with an earlier connection
    cdef bint is_resumed
    cdef int64_t number
    cdef list released
    cdef readonly dict reservations
    # the first answer of the ring, if it waits for the end of its reservation
    cdef object refused
    # the copy that the session store gets last: the answer, the subject, headers and payload
    cdef tuple last_copy
    # the number of the last answer whose message is retained, and of that which sessions have
    cdef int64_t stored[2]


cdef bint needs_reservation(MqttPublisher client, Incoming* message) except -1
cdef int publish_received(MqttPublisher client, Incoming* message) except -1
cdef int release_received(MqttPublisher client, int packet_id) except -1
cdef int report(MqttPublisher client) except -1
cdef int fail_client(MqttPublisher client, object fault) except -1
