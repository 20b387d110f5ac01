# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Syncs files in a thread that never runs Python code.

A Python thread has to wait for the interpreter lock to report its result, which takes milliseconds
while the reactor is busy. This thread writes a byte to a pipe that the reactor reads.
"""

import os

from libc.errno cimport EINTR, errno
from libc.stdlib cimport free, realloc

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
    """
    int sync_data(int) nogil

cdef extern from "unistd.h" nogil:
    ssize_t read(int, void*, size_t)
    ssize_t write(int, const void*, size_t)

_log = Logger()

# A file to sync, and the result: 0 or an errno.
cdef struct File:
    int descriptor
    int error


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

    def __init__(self, reactor):
        self.reactor = reactor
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
                for i in range(self.count):
                    self.files[i].error = sync_file(self.files[i].descriptor)
                write(self.end, b"x", 1)
        os.close(self.woken)
        os.close(self.end)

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
