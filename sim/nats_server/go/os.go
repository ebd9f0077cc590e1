// Joins the package os. The files are real, but the simulator learns how to undo each write until its fsync.

package os

import (
	"internal/bytealg"
	"internal/byteorder"
	"io"
	"runtime"
	"slices"
	"syscall"
	"time"
)

// Disk has the faults that the simulator has set. The power fails when WritesLeft is 0, and never if it is negative.
var Disk = struct {
	SyncTime   time.Duration
	WritesLeft int64
	IsFull     bool
}{WritesLeft: -1}

// The events that an ambush can wait for, as in disk.py.
const (
	eventSync = iota
	eventCreate
	eventReplace
	eventTruncate
	eventRemove
)

func countWrite() {
	if Disk.WritesLeft == 0 {
		runtime.Emit(runtime.KindPowerCut, nil)
		Exit(0)
	}
	Disk.WritesLeft = max(Disk.WritesLeft-1, -1)
}

func finishEvent(event int64, err error) error {
	if err == nil {
		runtime.Emit(runtime.KindFileEvent, nil, event)
		countWrite()
	}
	return err
}

func (f *File) inodeAndSize() (int64, int64) {
	var stat syscall.Stat_t
	f.pfd.Fstat(&stat)
	return int64(stat.Ino), stat.Size
}

// reportChange sends the bytes that a write from at to end will replace, or that a truncation will cut off.
func (f *File) reportChange(inode, size, at, end int64) {
	old := make([]byte, max(0, min(end, size)-at))
	if len(old) > 0 {
		f.ReadAt(old, at)
	}
	runtime.Emit(runtime.KindChange, old, inode, size, at, end)
}

// writeAt writes at the file's position if at is negative.
func (f *File) writeAt(b []byte, at int64) (n int, err error) {
	inode, size := f.inodeAndSize()
	start := at
	if f.appendMode {
		start = size
	} else if at < 0 {
		start, _ = f.seek(0, io.SeekCurrent)
	}
	if Disk.IsFull && start+int64(len(b)) > size {
		return 0, syscall.ENOSPC
	}
	if inode != 0 { // A closed file has none.
		f.reportChange(inode, size, start, start+int64(len(b)))
	}
	if at < 0 {
		n, err = f.realWrite(b)
	} else {
		n, err = f.realPwrite(b, at)
	}
	if countWrite(); f.syncsWrites && err == nil {
		err = f.Sync()
	}
	return n, err
}

func (f *File) pwrite(b []byte, at int64) (int, error) { return f.writeAt(b, at) }

func (f *File) write(b []byte) (int, error) {
	if f.stdoutOrErr {
		runtime.Emit(runtime.KindLog, b)
		return len(b), nil
	}
	return f.writeAt(b, -1)
}

func (f *File) Truncate(length int64) error {
	if err := f.checkValid("truncate"); err != nil {
		return err
	}
	if inode, size := f.inodeAndSize(); inode != 0 && length != size {
		f.reportChange(inode, size, min(length, size), size)
	}
	return finishEvent(eventTruncate, f.realTruncate(length))
}

func (f *File) Sync() error {
	if err := f.checkValid("sync"); err != nil {
		return err
	}
	inode, _ := f.inodeAndSize()
	return f.wrapErr("sync", f.pfd.RawControl(func(uintptr) { // The file stays open, so no other gets its inode.
		finishEvent(eventSync, nil)
		time.Sleep(Disk.SyncTime)
		runtime.Emit(runtime.KindSynced, nil, inode)
	}))
}

func OpenFile(name string, flag int, perm FileMode) (*File, error) {
	if flag&(O_WRONLY|O_RDWR) == 0 {
		return realOpenFile(name, flag, perm)
	}
	_, absence := Stat(name)
	f, err := realOpenFile(name, flag&^(O_WRONLY|O_TRUNC|O_SYNC)|O_RDWR, perm)
	if err != nil {
		return nil, err
	}
	f.syncsWrites = flag&O_SYNC != 0
	if absence != nil {
		inode, _ := f.inodeAndSize()
		runtime.Emit(runtime.KindSynced, nil, inode, 1) // The inode may have belonged to a removed file.
		return f, finishEvent(eventCreate, nil)
	}
	if flag&O_TRUNC != 0 {
		err = f.Truncate(0)
	}
	return f, err
}

func Truncate(name string, length int64) error {
	f, err := OpenFile(name, O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Truncate(length)
}

func Rename(from, to string) error { return finishEvent(eventReplace, realRename(from, to)) }
func Remove(name string) error     { return finishEvent(eventRemove, realRemove(name)) }

var directoryBuffer [16 << 20]byte

// readSortedEntries reads a whole directory. The file system's order would differ between machines.
func (f *File) readSortedEntries(buffer *[]byte) (int, error) {
	const sizeAt, nameAt = 16, 19 // in Linux's struct dirent64
	size, err := f.pfd.ReadDirent(directoryBuffer[:])
	var entries [][]byte
	for rest := directoryBuffer[:max(size, 0)]; len(rest) > 0; rest = rest[len(entries[len(entries)-1]):] {
		entries = append(entries, rest[:byteorder.LEUint16(rest[sizeAt:])])
	}
	slices.SortFunc(entries, func(a, b []byte) int { return bytealg.Compare(a[nameAt:], b[nameAt:]) })
	*buffer = slices.Concat(entries...)
	return len(*buffer), err
}
