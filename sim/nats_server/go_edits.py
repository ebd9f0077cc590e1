"""The changes to Go's standard library that make a program deterministic. They apply only to one build."""

from pathlib import Path
from typing import Final, NamedTuple

_OWN_FILES: Final = {"runtime/time_fake.go": "runtime.go", "os/simulated.go": "os.go", "net/simulated.go": "net.go"}
SOURCES: Final = Path(__file__).with_name("go")
_CORES: Final = 4
"""The number of cores that the server sees, and therefore the number of its API workers."""


class Edit(NamedTuple):
    """Replaces ``old``, which must occur exactly once in ``file``."""

    file: str
    old: str
    new: str


def _rename(file: str, receiver: str, *names: str) -> list[Edit]:
    """Make room for our own versions of some functions. The original of ``write`` becomes ``realWrite``."""
    start = f"\nfunc {receiver and f'({receiver}) '}"
    return [Edit(file, f"{start}{name}(", f"{start}real{name[0].upper()}{name[1:]}(") for name in names]


def _prepend(file: str, head: str, code: str) -> Edit:
    """Insert ``code`` after the line that ends with ``head``."""
    return Edit(file, f"{head}\n", f"{head}\n{code}\n")


_SYSCALLS: Final = "syscall/zsyscall_linux_{arch}.go"
EDITS: Final = (
    # One thread: nothing acts in real time, and the main goroutine needs no thread of its own.
    Edit("runtime/proc.go", 'const haveSysmon = GOARCH != "wasm"', "const haveSysmon = false"),
    Edit("runtime/proc.go", "\n\tlockOSThread()\n\n\tif mp != &m0", "\n\treadSeed()\n\n\tif mp != &m0"),
    Edit("runtime/proc.go", "needUnlock = false\n\tunlockOSThread()", "needUnlock = false"),
    *_rename("runtime/lock_futex.go", "", "beforeIdle"),
    _prepend("runtime/time.go", "(rnow, pollUntil int64, ran bool) {", "now = stepStart"),
    # All randomness follows the seed, including the addresses in the heap and the order of goroutines.
    Edit("runtime/rand.go", "globalRand.state.Init(*seed)", "globalRand.state.Init([32]byte{})"),
    _prepend(
        "runtime/vgetrandom_linux.go",
        "(ret int, supported bool) {",
        "for i := range p { p[i] = byte(rand()) }; return len(p), true",
    ),
    _prepend("runtime/proc.go", "\t\tif t == h {\n\t\t\treturn nil, false\n\t\t}", "drawNext(pp, h, t)"),
    Edit("sync/pool.go", "\nfunc poolCleanup(", "\nfunc maybeYield() { runtime.MaybeYield() }\n\nfunc poolCleanup("),
    _prepend("sync/mutex.go", "func (m *Mutex) Lock() {", "maybeYield()"),
    _prepend("sync/rwmutex.go", "func (rw *RWMutex) RLock() {", "maybeYield()"),
    # Every machine looks the same. The server finds no process 0 in /proc, so it reports no use of CPU and memory.
    _prepend("runtime/debug.go", "func NumCPU() int {", f"return {_CORES}"),
    _prepend("runtime/debug.go", "func GOMAXPROCS(n int) int {", f"return {_CORES}"),
    _prepend(_SYSCALLS, "func Getpid() (pid int) {", "return 0"),
    _prepend(_SYSCALLS, "(info *Sysinfo_t) (err error) {", "info.Totalram, info.Unit = 64<<30, 1; return"),
    _prepend(_SYSCALLS, "(path string, buf *Statfs_t) (err error) {", "buf.Bavail, buf.Bsize = 1<<28, 4096; return"),
    _prepend("net/interface_linux.go", "(ifindex int) ([]Interface, error) {", "return nil, nil"),
    _prepend("net/interface_linux.go", "func interfaceAddrTable(ifi *Interface) ([]Addr, error) {", "return nil, nil"),
    # Files
    _prepend("os/file_unix.go", "type file struct {", "syncsWrites bool"),
    _prepend("os/proc.go", "func Exit(code int) {", "runtime.Flush()"),
    Edit("os/file_unix.go", "newFile(r, name, kindOpenFile,", "newFile(r, name, kindNoPoll,"),
    Edit("os/dir_unix.go", "f.pfd.ReadDirent(*d.buf)", "f.readSortedEntries(d.buf)"),
    *_rename("os/file.go", "", "OpenFile", "Rename"),
    *_rename("os/file_unix.go", "", "Truncate", "Remove"),
    *_rename("os/file_posix.go", "f *File", "write", "pwrite", "Truncate", "Sync"),
    # Sockets
    _prepend("net/fd_posix.go", "type netFD struct {", "*simSocket"),
    *_rename("net/fd_posix.go", "fd *netFD", "Read", "Write", "Close"),
    *_rename("net/fd_posix.go", "fd *netFD", "SetDeadline", "SetReadDeadline", "SetWriteDeadline"),
    *_rename("net/writev_unix.go", "fd *netFD", "writeBuffers"),
    *_rename("net/dial.go", "d *Dialer", "DialContext"),
    *_rename("net/dial.go", "lc *ListenConfig", "Listen"),
)


class EditError(Exception):
    """A file of Go does not have the text that an edit expects. The argument is the file's name."""


def edit_standard_library(library: Path, arch: str) -> dict[Path, str]:
    """Return the new text of each changed or added file in Go's folder ``src``, or raise ``EditError``."""
    texts = {library / name: (SOURCES / own).read_text(encoding="utf-8") for name, own in _OWN_FILES.items()}
    for edit in EDITS:
        path = library / edit.file.format(arch=arch)
        text = texts.get(path) or (path.read_text(encoding="utf-8") if path.exists() else "")
        if text.count(edit.old) != 1:
            raise EditError(edit.file.format(arch=arch))
        texts[path] = text.replace(edit.old, edit.new)
    return texts
