# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Syncs files in a thread that never runs Python code.

A Python thread has to wait for the interpreter lock to report its result, which takes milliseconds
while the reactor is busy. This thread writes a byte to a pipe that the reactor reads.
"""

import os

from libc.errno cimport EINTR, errno
from libc.stdlib cimport free, realloc
from posix.time cimport CLOCK_MONOTONIC, clock_gettime, timespec

from twisted.logger import Logger

from pubsub.threads import OwnedThread

cdef extern from *:
    """
    #include <errno.h>
    #include <fcntl.h>
    #include <unistd.h>
    #if defined(F_FULLFSYNC)
    /* On macOS, fsync leaves the data in the cache of the drive. Some file systems have nothing
       better. */
    static int sync_data(int descriptor) {
        if (fcntl(descriptor, F_FULLFSYNC) == 0) return 0;
        return errno == ENOTSUP || errno == EINVAL || errno == ENOTTY ? fsync(descriptor) : -1;
    }
    #elif defined(__linux__)
    #define sync_data fdatasync
    #else
    #define sync_data fsync
    #endif
    #if defined(SYNC_FILE_RANGE_WRITE)
    /* Without the flags to wait, this leaves all errors of the device to the next sync. */
    #define start_writeback(descriptor) sync_file_range(descriptor, 0, 0, SYNC_FILE_RANGE_WRITE)
    #else
    #define start_writeback(descriptor) (-1)
    #endif
    """
    int sync_data(int) nogil
    int start_writeback(int) nogil

cdef extern from "unistd.h" nogil:
    ssize_t read(int, void*, size_t)
    ssize_t write(int, const void*, size_t)

_log = Logger()

# A disk that has taken less than these seconds for a sync has room in its queue.
cdef double QUICK = 0.001
# For so many seconds after that, the queue is assumed to have room still.
cdef double LATELY = 0.002
# A disk that has taken these seconds for a sync may stall again.
cdef double STALLED = 0.02
# After that, or if the reactor has had to wait, it does not try for so many times as long.
cdef double RESTRAINT = 100

# A file to sync, and the result: 0 or an errno.
cdef struct File:
    int descriptor
    int error


cdef double seconds() noexcept nogil:
    cdef timespec now
    clock_gettime(CLOCK_MONOTONIC, &now)
    return now.tv_sec + now.tv_nsec / 1e9


cdef int next_byte(int pipe) noexcept nogil:
    """Wait for a byte from a pipe; 0 if the pipe was closed."""
    cdef char byte
    cdef ssize_t got = read(pipe, &byte, 1)
    while got < 0 and errno == EINTR:
        got = read(pipe, &byte, 1)
    return got == 1


cdef int sync_file(int descriptor) noexcept nogil:
    """Return 0 or an errno. A signal can interrupt the sync on some network file systems."""
    while sync_data(descriptor):
        if errno != EINTR:
            return errno
    return 0


cdef class DiskPace:
    """Decides when the reactor may pass a write to the disk. All times are in seconds."""

    cdef double free_from
    cdef double free_until

    cpdef void synced(self, double began, double ended) noexcept:
        """Record a sync of the thread."""
        self.free_until = ended + LATELY if ended - began < QUICK else 0
        if ended - began >= STALLED:
            self.passed(began, ended)

    cpdef void passed(self, double began, double ended) noexcept:
        """Record that the reactor has passed a write."""
        if ended - began >= QUICK:
            self.free_from = max(self.free_from, began + RESTRAINT * (ended - began))

    cpdef bint is_free(self, double now) noexcept:
        """Whether the disk is expected to take a write at once."""
        return self.free_from <= now < self.free_until


cdef class Syncer:
    """Syncs several files at a time.

    :param reactor: a reactor that provides IReactorFDSet.
    """

    # The reactor sets no prefix for log messages: that would take as long as the rest of ``doRead``.
    has_log_prefix = False
    # ``doRead`` neither raises nor returns an error, so the compiled reactor calls it directly.
    never_fails = True

    cdef object reactor
    cdef object waiting
    cdef File* files
    cdef int count
    cdef int room
    # pipes to the thread and back
    cdef int wake
    cdef int woken
    cdef int end
    cdef int ended
    # the times of the last sync
    cdef double sync_began
    cdef double sync_ended
    cdef readonly DiskPace pace

    def __init__(self, reactor):
        self.reactor = reactor
        self.pace = DiskPace()
        self.woken, self.wake = os.pipe()
        self.ended, self.end = os.pipe()
        OwnedThread(target=self.run, name="sync").start()
        reactor.addReader(self)

    def __dealloc__(self):
        free(self.files)

    def run(self):
        """The main function of the thread."""
        cdef int i
        with nogil:
            while next_byte(self.woken):
                self.sync_began = seconds()
                for i in range(self.count):
                    self.files[i].error = sync_file(self.files[i].descriptor)
                self.sync_ended = seconds()
                write(self.end, b"x", 1)
        os.close(self.woken)
        os.close(self.end)

    def start_writing(self, int descriptor):
        """Pass the changes of a file to the disk without waiting for them, so that it works while
        the thread wakes up for the :meth:`sync` that follows. Return whether that was done.

        The system would wait for room in the queue of a busy disk, so this needs a quick sync just
        before. It could also wait to allocate space: the changes must be a few overwritten bytes.
        """
        cdef double began = seconds()
        if self.waiting is not None or not self.pace.is_free(began):
            return False
        cdef bint is_done = start_writeback(descriptor) == 0
        self.pace.passed(began, seconds())
        return is_done

    def sync(self, list descriptors not None, ended not None):
        """Sync these files, then call ``ended`` with a list of an errno for each, or 0.

        The previous sync must have ended.
        """
        cdef int count = <int>len(descriptors)
        cdef int i
        cdef File* grown
        if self.waiting is not None:
            raise RuntimeError("a sync is under way")
        if count > self.room:
            grown = <File*>realloc(self.files, count * sizeof(File))
            if grown == NULL:
                raise MemoryError("no memory to sync files")
            self.files = grown
            self.room = count
        for i in range(count):
            self.files[i].descriptor = descriptors[i]
        self.count = count
        self.waiting = ended
        write(self.wake, b"x", 1)

    def stop(self):
        """Stop the thread; no sync may be running."""
        self.reactor.removeReader(self)
        os.close(self.wake)
        os.close(self.ended)

    # IReadDescriptor

    def fileno(self):
        return self.ended

    def doRead(self):
        cdef int i
        next_byte(self.ended)
        self.pace.synced(self.sync_began, self.sync_ended)
        waiting = self.waiting
        self.waiting = None
        try:
            waiting([self.files[i].error for i in range(self.count)])
        except Exception:
            # the reactor would stop reading the pipe, and no later sync would end
            _log.failure("The end of a sync failed")

    def logPrefix(self):
        return "sync"

    def connectionLost(self, reason):
        """Do nothing, as the reactor has stopped."""
