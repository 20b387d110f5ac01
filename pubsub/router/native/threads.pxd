# cython: language_level=3
"""Threads that execute no Python code."""

cdef extern from "signal.h" nogil:
    ctypedef struct sigset_t:
        pass
    int sigfillset(sigset_t*)
    int SIG_SETMASK

cdef extern from "pthread.h" nogil:
    ctypedef struct pthread_t:
        pass
    ctypedef struct pthread_attr_t:
        pass
    ctypedef struct pthread_mutex_t:
        pass
    ctypedef struct pthread_cond_t:
        pass
    int pthread_create(pthread_t*, const pthread_attr_t*, void* (*)(void*) noexcept nogil, void*)
    int pthread_detach(pthread_t)
    int pthread_mutex_init(pthread_mutex_t*, void*)
    int pthread_mutex_lock(pthread_mutex_t*)
    int pthread_mutex_unlock(pthread_mutex_t*)
    int pthread_cond_init(pthread_cond_t*, void*)
    int pthread_cond_signal(pthread_cond_t*)
    int pthread_cond_wait(pthread_cond_t*, pthread_mutex_t*)
    int pthread_sigmask(int, const sigset_t*, sigset_t*)


cdef inline bint has_several_processors() except -1:
    """With only one, a thread would save nothing."""
    import os

    return (
        len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    ) > 1


cdef inline bint start_detached(void* (*run)(void*) noexcept nogil) noexcept nogil:
    """Start a thread; return whether that was possible."""
    cdef pthread_t thread
    cdef sigset_t every
    cdef sigset_t before
    # Signals have to interrupt the thread of the reactor.
    sigfillset(&every)
    pthread_sigmask(SIG_SETMASK, &every, &before)
    cdef bint failed = pthread_create(&thread, NULL, run, NULL) != 0
    pthread_sigmask(SIG_SETMASK, &before, NULL)
    if not failed:
        pthread_detach(thread)
    return not failed
