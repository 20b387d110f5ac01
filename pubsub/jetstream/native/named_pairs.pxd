# cython: language_level=3
"""Creates named tuples quickly."""

from cpython.ref cimport Py_INCREF
from cpython.tuple cimport PyTuple_SET_ITEM

cdef extern from *:
    """
    #define new_tuple(kind, size) ((PyTypeObject*)(kind))->tp_alloc((PyTypeObject*)(kind), size)
    """
    object new_tuple(object kind, Py_ssize_t size)

cdef extern from "Python.h":
    void PyObject_GC_UnTrack(void*)


cdef inline object named_pair(object kind, object one, object other):
    """``kind(one, other)``, where ``kind`` is a ``NamedTuple`` with two numbers.

    Numbers cannot be part of a cycle, so the garbage collector does not have to look at the tuple.
    """
    made = new_tuple(kind, 2)
    Py_INCREF(one)
    PyTuple_SET_ITEM(made, 0, one)
    Py_INCREF(other)
    PyTuple_SET_ITEM(made, 1, other)
    PyObject_GC_UnTrack(<void*>made)
    return made


cdef inline object named_four(object kind, object one, object two, object three, object four):
    """``kind(one, two, three, four)``, where ``kind`` is a ``NamedTuple`` with four fields."""
    made = new_tuple(kind, 4)
    Py_INCREF(one)
    PyTuple_SET_ITEM(made, 0, one)
    Py_INCREF(two)
    PyTuple_SET_ITEM(made, 1, two)
    Py_INCREF(three)
    PyTuple_SET_ITEM(made, 2, three)
    Py_INCREF(four)
    PyTuple_SET_ITEM(made, 3, four)
    return made
