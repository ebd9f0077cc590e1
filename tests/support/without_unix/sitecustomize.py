"""Makes a Python process on Linux lack what Python lacks on Windows.

Put this directory on ``PYTHONPATH``; child processes then inherit the restrictions.  Besides hiding modules and
functions, it enforces Windows' rules for files on calls that refjs makes.  It is no substitute for a run on Windows.
"""

# ruff: noqa: INP001 - a directory for PYTHONPATH, not a package

import asyncio
import ctypes
import errno
import fcntl
import multiprocessing
import os
import shutil
import signal
import socket
import subprocess
import sys
import warnings
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

MODULES = ("fcntl", "grp", "pty", "pwd", "readline", "resource", "syslog", "termios", "tty", "uvloop")
NAMES = {
    signal: "ITIMER_PROF SIGALRM SIGCHLD SIGCONT SIGHUP SIGKILL SIGPIPE SIGPROF SIGQUIT SIGSTOP SIGUSR1 SIGUSR2 "
    "SIGWINCH alarm pause pthread_kill pthread_sigmask setitimer",
    os: "O_CLOEXEC O_DIRECTORY O_NONBLOCK chown fchmod fdatasync fork getegid geteuid getgid getloadavg getpgid getuid "
    "killpg mkfifo posix_fadvise pread pwrite register_at_fork sched_getaffinity setsid statvfs sysconf writev",
    socket: "SO_REUSEPORT",
}
BINARY = 1 << 30
"""Stands in for ``os.O_BINARY``."""

real_open, real_fsync = os.open, os.fsync


def from_store() -> bool:
    """Return whether the store of refjs made the call, directly or through pathlib."""
    callers = (sys._getframe(depth).f_globals.get("__name__", "") for depth in (2, 3))
    with suppress(ValueError):
        return any(name.startswith("refjs.server.machine") for name in callers)
    return False


def open_file(path: Any, flags: int, *args: Any, **kwargs: Any) -> int:  # noqa: ANN401
    if from_store():
        assert flags & BINARY, f"{path} is opened in text mode, which translates line ends"
        if Path(path).is_dir():
            raise PermissionError(errno.EACCES, "a directory cannot be opened", path)
    return real_open(path, flags & ~BINARY, *args, **kwargs)


def fsync(descriptor: int) -> None:
    if fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
        raise OSError(errno.EBADF, "a read-only descriptor cannot be synced")
    real_fsync(descriptor)


def unless_open(function: Callable[..., None], *, replaces: bool = True) -> Callable[..., None]:
    """Return ``function``, which now refuses open files and, unless it ``replaces``, an existing target."""

    def checked(*paths: Any, **kwargs: Any) -> None:  # noqa: ANN401
        if from_store():
            opened = set()
            for link in Path("/proc/self/fd").glob("*"):
                with suppress(OSError):
                    opened.add(link.readlink())
            if opened & {Path(path).resolve() for path in paths}:
                raise PermissionError(errno.EACCES, "the file is open", paths[0])
            if not replaces and Path(paths[1]).exists():
                raise FileExistsError(errno.EEXIST, "the file exists", paths[1])
        function(*paths, **kwargs)

    return checked


class Library(ctypes.CDLL):
    def __init__(self, name: str | None, *args: Any, **kwargs: Any) -> None:  # noqa: ANN401
        if name is None:
            raise TypeError("the process itself cannot be loaded as a library")
        super().__init__(name, *args, **kwargs)


def not_implemented(*_: object) -> None:
    raise NotImplementedError


def keep_standard_library_working() -> None:
    """Give modules that take another path on Windows their own copy of what is about to be hidden."""

    for module, used in ((shutil, os), (subprocess, signal)):
        copy = type(sys)(used.__name__)
        vars(copy).update(vars(used))
        setattr(module, used.__name__, copy)


multiprocessing.set_start_method("spawn")
keep_standard_library_working()
for hidden_from, names in NAMES.items():
    for hidden in names.split():
        vars(hidden_from).pop(hidden, None)
sys.modules.update(dict.fromkeys(MODULES))  # type: ignore[arg-type] # None makes an import fail
vars(os).update(
    O_BINARY=BINARY,
    open=open_file,
    fsync=fsync,
    unlink=unless_open(os.unlink),
    replace=unless_open(os.replace),
    rename=unless_open(os.rename, replaces=False),
)
vars(ctypes)["CDLL"] = Library
setattr(asyncio.SelectorEventLoop, "add_signal_handler", not_implemented)  # noqa: B010 - mypy refuses the assignment
# Windows' default encoding is not UTF-8.  This takes effect with PYTHONWARNDEFAULTENCODING=1.
warnings.filterwarnings("error", category=EncodingWarning, module=r"(refjs|sim)\.")
