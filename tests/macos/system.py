"""Gives Python on Linux the name, the clock, the files and the sockets that it has on macOS.

Compiled code and other programs still see Linux.
"""

from __future__ import annotations

import builtins
import errno
import io
import os
import socket
import sys
import time
from functools import partial, update_wrapper
from importlib import import_module
from types import ModuleType

#: The seconds that the machine has slept, which C's monotonic clock counts and Python's does not.
SLEPT = 10
#: The size of ``sun_path``, with its final zero.
SOCKET_PATH = 104

_LINUX_ONLY = {
    os: (
        *("O_NOATIME", "RWF_NOWAIT", "eventfd", "fdatasync", "memfd_create", "pidfd_open"),
        *("pipe2", "posix_fadvise", "posix_fallocate", "sched_getaffinity", "sched_setaffinity"),
    ),
    socket: ("SO_PEERCRED", "TCP_CORK", "TCP_INFO", "TCP_QUICKACK", "TCP_USER_TIMEOUT"),
}


def install() -> None:
    _rename_platform()
    for module, names in _LINUX_ONLY.items():
        for name in names:
            vars(module).pop(name, None)
    os.process_cpu_count = os.cpu_count
    socket.TCP_KEEPALIVE = vars(socket).pop("TCP_KEEPIDLE")
    sys.meta_path.insert(0, _UnbuiltModules)
    # Like the original, this is no Python call, which some tests count, and no method in a class.
    readings = map(float(-SLEPT).__add__, iter(time.monotonic, None))
    time.monotonic = update_wrapper(partial(next, readings), time.monotonic)
    _hide_kernel_files()
    _restrict_sockets()


class _UnbuiltModules:
    """Hides the compiled modules that are built only on Linux."""

    @staticmethod
    def find_spec(name, path=None, target=None) -> None:
        if name in ("pubsub.router.native.accepting", "pubsub.router.native.poller"):
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)


def _rename_platform() -> None:
    # These would look for files that only a Python built for macOS has.
    import_module("sysconfig").get_config_vars()
    import_module("ctypes.util")
    # On macOS, it has other sources than /proc.
    import_module("psutil._common").open = io.open
    proxies = sys.modules["_scproxy"] = ModuleType("_scproxy")
    proxies._get_proxies = dict
    proxies._get_proxy_settings = partial(dict, exclude_simple=False)
    sys.platform = "darwin"
    if runtime := sys.modules.get("twisted.python.runtime"):
        runtime.Platform._platform = sys.platform


def _error(number: int, *path: object) -> OSError:
    return OSError(number, os.strerror(number), *path)


class _WithoutKernelFiles:
    """Wraps a function whose first argument is a path."""

    def __init__(self, function) -> None:
        update_wrapper(self, function)

    def __call__(self, *arguments, **keywords):
        if arguments and isinstance(arguments[0], str | bytes | os.PathLike):
            path = os.fsdecode(arguments[0])
            if f"{path}/".startswith(("/proc/", "/sys/")):
                raise _error(errno.ENOENT, path)
        return self.__wrapped__(*arguments, **keywords)


def _hide_kernel_files() -> None:
    builtins.open = io.open = _WithoutKernelFiles(io.open)
    for name in "listdir", "lstat", "open", "readlink", "scandir", "stat":
        wrapper = _WithoutKernelFiles(getattr(os, name))
        setattr(os, name, wrapper)
        for able in os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks:
            if wrapper.__wrapped__ in able:
                able.add(wrapper)


def _restrict_sockets() -> None:
    real, real_pair = socket.SocketType, socket.socketpair

    def bind(self, address) -> None:
        if self.family == socket.AF_UNIX:
            if len(os.fsencode(address)) >= SOCKET_PATH:
                raise OSError("AF_UNIX path too long")
            if os.fsencode(address).startswith(b"\0"):
                raise _error(errno.ENOENT)
        elif str(address[0]).startswith("127.") and address[0] != "127.0.0.1":
            raise _error(errno.EADDRNOTAVAIL)
        real.bind(self, address)

    def getsockopt(self, *option):
        if option[:2] == (socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            raise _error(errno.ENOPROTOOPT)
        return real.getsockopt(self, *option)

    def socketpair(family=None, type=socket.SOCK_STREAM, proto=0):  # noqa: A002  its keyword
        if type == socket.SOCK_SEQPACKET:
            raise _error(errno.EPROTONOSUPPORT)
        return real_pair(family, type, proto)

    socket.socket.bind, socket.socket.getsockopt, socket.socketpair = bind, getsockopt, socketpair
