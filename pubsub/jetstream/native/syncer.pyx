# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Writes and syncs files in threads that run no Python code: the twin of ``perform`` in
``store/files/io.py``.

A Python thread has to wait for the interpreter lock to report its result, which takes milliseconds
while the reactor is busy. These threads get their jobs through one pipe, and return them through
another that the reactor reads.
"""

import os
from collections import deque

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.ref cimport PyObject
from libc.errno cimport EEXIST, EINTR, EIO, EMFILE, ENFILE, ENOENT, errno
from libc.stdlib cimport calloc, free
from libc.string cimport strcmp
from posix.fcntl cimport O_CLOEXEC, O_CREAT, O_EXCL, O_RDONLY, O_RDWR
from posix.fcntl cimport open as open_path
from posix.stat cimport mkdir
from posix.time cimport CLOCK_MONOTONIC, clock_gettime, timespec
from posix.types cimport off_t
from posix.unistd cimport close, ftruncate, pwrite, read, unlink, usleep, write

from twisted.logger import Logger

from pubsub.runtime.threads import OwnedThread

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
    #define sync_names sync_data
    #elif defined(__linux__)
    #define sync_data fdatasync
    #define sync_names fsync
    #else
    #define sync_names fsync
    #define sync_data fsync
    #endif
    """
    int sync_data(int) nogil
    int sync_names(int) nogil

cdef extern from "Python.h":
    bytes PyUnicode_EncodeFSDefault(object)

_log = Logger()

cdef enum:
    WRITE, ZEROS, SYNC, TRUNCATE, OPEN, CREATE, SYNC_DIRECTORY, MAKE_DIRECTORY, REMOVE

cdef enum:
    # see ``open_patiently``
    ATTEMPTS = 5000
    # the number of ended jobs that one read of the pipe takes
    AT_ONCE = 64

cdef struct Step:
    int kind
    # The file is named by its path unless that is NULL. Then the descriptor is a result, if wanted.
    const char* path
    int descriptor
    bint is_wanted
    off_t offset
    Py_buffer data

cdef struct Work:
    PyObject* job
    Step* steps
    Py_ssize_t count
    Py_ssize_t done
    int error
    bint sync_failed
    double ended_at


cdef double monotonic() noexcept nogil:
    cdef timespec now
    clock_gettime(CLOCK_MONOTONIC, &now)
    return now.tv_sec + now.tv_nsec * 1e-9


cdef int open_file(Step* step) noexcept nogil:
    """Return a descriptor, or -1."""
    cdef int flags = O_RDONLY if step.kind == SYNC_DIRECTORY else O_RDWR
    cdef int descriptor, attempts = ATTEMPTS
    if step.kind == CREATE:
        flags |= O_CREAT | O_EXCL
    while True:
        descriptor = open_path(step.path, flags | O_CLOEXEC, 0o600)
        if descriptor >= 0 or errno not in (EINTR, EMFILE, ENFILE) or not attempts:
            return descriptor
        attempts -= 1
        usleep(100)


cdef int write_all(int descriptor, Step* step) noexcept nogil:
    """Return 0 or an errno."""
    cdef ssize_t at = 0, wrote
    while at < step.data.len:
        wrote = pwrite(descriptor, <char*>step.data.buf + at, step.data.len - at, step.offset + at)
        if wrote <= 0:
            return errno if wrote else EIO
        at += wrote
    return 0


cdef int do_step(int descriptor, Step* step) noexcept nogil:
    """Return 0 or an errno."""
    if step.kind == WRITE:
        return write_all(descriptor, step)
    if step.kind == SYNC:
        return errno if sync_data(descriptor) else 0
    if step.kind == SYNC_DIRECTORY:
        return errno if sync_names(descriptor) else 0
    if step.kind == TRUNCATE:
        return errno if ftruncate(descriptor, step.offset) else 0
    if step.kind == MAKE_DIRECTORY:
        return errno if mkdir(step.path, 0o700) and errno != EEXIST else 0
    if step.kind == REMOVE:
        return errno if unlink(step.path) and errno != ENOENT else 0
    if step.kind == ZEROS:
        write_all(descriptor, step)
    return 0


cdef void perform(Work* work) noexcept nogil:
    cdef int descriptor = -1, own = -1
    cdef const char* current = NULL
    cdef Step* step
    while work.done < work.count:
        step = &work.steps[work.done]
        if step.path == NULL or current == NULL or strcmp(step.path, current):
            if own >= 0:
                close(own)
            descriptor, own = step.descriptor, -1
            if step.path != NULL and step.kind <= SYNC_DIRECTORY:
                descriptor = own = open_file(step)
                if own < 0:
                    work.error = errno
                    return
        current = step.path if step.kind < SYNC_DIRECTORY else NULL
        if step.is_wanted:
            step.descriptor, own = own, -1
        work.error = do_step(descriptor, step)
        # a signal can interrupt any call on some network file systems
        while work.error == EINTR:
            work.error = do_step(descriptor, step)
        if work.error:
            work.sync_failed = step.kind == SYNC
            break
        work.done += 1
    if own >= 0:
        close(own)


cdef class DiskJob:
    """Owns all that a thread reads. A bytearray cannot be resized meanwhile."""

    cdef Work work
    cdef tuple steps
    cdef list paths
    cdef object ended

    cdef int load(self, tuple steps) except -1:
        cdef Step* step
        cdef bytes path
        self.steps, self.paths = steps, []
        self.work.job = <PyObject*>self
        self.work.steps = <Step*>calloc(len(steps) + 1, sizeof(Step))
        if self.work.steps == NULL:
            raise MemoryError("no memory to write files")
        for kind, target, offset, data in steps:
            step = &self.work.steps[self.work.count]
            step.kind, step.offset, step.descriptor = kind, offset, -1
            if isinstance(target, str) or step.kind >= OPEN:
                path = PyUnicode_EncodeFSDefault(<str?>target)
                self.paths.append(path)
                step.path = path
            else:
                step.descriptor = target
            step.is_wanted = step.kind in (OPEN, CREATE) and data is not None
            if step.kind in (WRITE, ZEROS):
                PyObject_GetBuffer(data, &step.data, PyBUF_SIMPLE)
            self.work.count += 1
        return 0

    cdef void release(self) noexcept:
        cdef Py_ssize_t i
        for i in range(self.work.count):
            PyBuffer_Release(&self.work.steps[i].data)

    def __dealloc__(self):
        self.release()
        free(self.work.steps)

    cdef int end(self, object sync_failed) except -1:
        cdef Py_ssize_t i
        self.release()
        for i in range(self.work.done):
            if self.work.steps[i].is_wanted and self.work.steps[i].descriptor >= 0:
                self.steps[i][3].append(self.work.steps[i].descriptor)
        error = None
        if self.work.error:
            kind = sync_failed if self.work.sync_failed else OSError
            target = str(self.steps[self.work.done][1])
            error = kind(self.work.error, os.strerror(self.work.error), target)
        self.ended(self.work.done, error)
        return 0


cdef class JobThreads:
    """Up to ``most`` threads, which start when they are needed.

    :param reactor: a reactor that provides IReactorFDSet.
    :param sync_failed: the class for the error of a sync.
    """

    # The reactor sets no prefix for log messages: that would take as long as the rest of ``doRead``.
    has_log_prefix = False
    # ``doRead`` neither raises nor returns an error, so the compiled reactor calls it directly.
    never_fails = True

    cdef object reactor, sync_failed, queued
    # The jobs that the threads have: at most one for each, so that no pipe is ever full.
    cdef set running
    cdef int threads, most
    cdef bint is_stopping
    # see ``DiskThreads.lateness``
    cdef readonly double lateness
    # pipes to the threads and back
    cdef int wake, woken, end, ended

    def __init__(self, reactor, int most, sync_failed):
        self.reactor, self.most, self.sync_failed = reactor, most, sync_failed
        self.running, self.queued = set(), deque()
        self.woken, self.wake = os.pipe()
        self.ended, self.end = os.pipe()
        self.add_thread()
        reactor.addReader(self)

    cdef int add_thread(self) except -1:
        OwnedThread(target=self.serve, name="sync").start()
        self.threads += 1
        return 0

    def serve(self):
        """The main function of a thread."""
        cdef Work* work
        cdef ssize_t got
        with nogil:
            while True:
                got = read(self.woken, &work, sizeof(work))
                if got > 0 and work != NULL:
                    perform(work)
                    work.ended_at = monotonic()
                    write(self.end, &work, sizeof(work))
                elif got >= 0 or errno != EINTR:
                    break
        self.threads -= 1
        if not self.threads:
            close(self.woken)
            close(self.end)

    def run(self, list steps not None, ended not None):
        """Begin a job."""
        cdef DiskJob job = DiskJob.__new__(DiskJob)
        if self.is_stopping:
            raise RuntimeError("the threads have stopped")
        job.load(tuple(steps))
        job.ended = ended
        if len(self.running) == self.threads < self.most:
            try:
                self.add_thread()
            except RuntimeError as error:
                _log.warn("Cannot start another thread for the disk: {error}", error=error)
                self.most = self.threads
        self.queued.append(job)
        self.hand_out()

    cdef int hand_out(self) except -1:
        cdef DiskJob job
        cdef Work* work
        while self.queued and len(self.running) < self.threads:
            job = self.queued.popleft()
            self.running.add(job)
            work = &job.work
            write(self.wake, &work, sizeof(work))
        return 0

    def stop(self):
        """End the threads after the jobs in flight."""
        cdef Work* no_work = NULL
        self.is_stopping = True
        if not self.running and self.wake >= 0:
            self.reactor.removeReader(self)
            # Closing the pipe does not wake the threads while a forked process has it, too.
            for _ in range(self.threads):
                write(self.wake, &no_work, sizeof(no_work))
            close(self.wake)
            close(self.ended)
            self.wake = -1

    # IReadDescriptor

    def fileno(self):
        return self.ended

    def doRead(self):
        cdef Work* works[AT_ONCE]
        cdef DiskJob job
        cdef ssize_t i, got = read(self.ended, works, sizeof(works))
        for i in range(got // <ssize_t>sizeof(Work*)):
            job = <DiskJob>works[i].job
            self.running.remove(job)
            self.hand_out()
            self.lateness = monotonic() - job.work.ended_at
            try:
                job.end(self.sync_failed)
            except Exception:
                # the reactor would stop reading the pipe, and no later job would end
                _log.failure("The end of a write failed")
        if self.is_stopping:
            self.stop()

    def logPrefix(self):
        return "sync"

    def connectionLost(self, reason):
        """Do nothing, as the reactor has stopped."""
