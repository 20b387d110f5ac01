# cython: language_level=3
from libc.stdint cimport int64_t

from pubsub.router.native.mqtt_codec cimport Span
from pubsub.router.native.types cimport Conn, Core, Message, Sub


cdef class MqttOutput:
    # part of ``link``
    cdef Conn* conn
    cdef object link
    cdef object handler
    cdef int version
    cdef int most_in_flight
    cdef int most_aliases_out
    cdef size_t max_packet_out
    cdef bint has_left_out
    cdef object filters
    cdef bint may_overlap
    # the last arguments and result of ``matching``
    cdef tuple matched
    # by packet id: the token times 8, plus the state
    cdef dict window
    cdef int last_id
    # These three are None until they are needed.
    cdef object held
    cdef dict aliases_out
    cdef list events
    cdef readonly size_t held_bytes
    cdef public bint wants_room
    cdef public dict copies


cdef int send_to_mqtt(Conn* origin, Conn* dest, Sub* sub, Message* m) except -1
cdef int acknowledge(MqttOutput client, int kind, int packet_id, int reason) except -1
cdef int acknowledged(MqttOutput client, int kind, int packet_id, bint refused) except -1
cdef int report_acknowledged(MqttOutput client) except -1
cdef int trace_publish(Conn* conn, str direction, Span subject, int flags, int packet_id) except -1
cdef int64_t seconds_of(Core* core) except? -1
