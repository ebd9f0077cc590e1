// Replaces time_fake.go in the package runtime: the clock, the random numbers, the order of goroutines, and the
// records for the simulator. With the edits of go_edits.py, the process has one thread.

//go:build faketime

package runtime

import "unsafe"

// The kinds of record, as in records.py.
const (
	KindStep = iota
	KindLog
	KindListen
	KindConnect
	KindConnected
	KindData
	KindRead
	KindClose
	KindDisk
	KindChange
	KindSynced
	KindFileEvent
	KindPowerCut
	KindLameDuck
	KindReload
	KindShutDown
	KindStacks
)

// Each reading advances the clock, so that no two timestamps are equal and a busy wait ends.
const readingTime = 10

var (
	faketime, stepStart, wallOffset int64 = 1, 1, 0
	yieldOdds                       uint32
	idleWaiter                      guintptr
	output                          [1 << 16]byte
	outputSize                      int
)

//go:linkname nanotime
//go:nosplit
func nanotime() int64 {
	faketime += readingTime
	return faketime
}

//go:linkname time_now time.now
func time_now() (sec int64, nsec int32, mono int64) {
	wall := nanotime() + wallOffset
	return wall / 1e9, int32(wall % 1e9), faketime
}

// readSeed runs before any package is initialized, because some draw random numbers or read the clock then.
func readSeed() {
	var first struct{ seed, time, wallOffset, yieldOdds int64 }
	read(0, noescape(unsafe.Pointer(&first)), int32(unsafe.Sizeof(first)))
	m0.chacha8.Init64([4]uint64{uint64(first.seed)})
	m0.cheaprand, m0.cheaprand64, yieldOdds = uint32(rand()), rand(), uint32(first.yieldOdds)
	SetTime(first.time, first.wallOffset)
}

// SetTime begins a step. Only the timers that are due at this time fire in it.
func SetTime(now, offset int64) {
	faketime, stepStart, wallOffset = max(faketime, now), now, offset
}

// AwaitIdle returns the time of the next timer, once all other goroutines have blocked.
func AwaitIdle() int64 {
	idleWaiter.set(getg())
	gopark(nil, nil, waitReasonZero, traceBlockGeneric, 1)
	return timeSleepUntil()
}

func beforeIdle(int64, int64) (waiter *g, otherReady bool) {
	waiter, idleWaiter = idleWaiter.ptr(), 0
	return waiter, false
}

// drawNext moves a random runnable goroutine to the head of the queue.
func drawNext(pp *p, head, tail uint32) {
	first, drawn := &pp.runq[head%uint32(len(pp.runq))], &pp.runq[(head+cheaprandn(tail-head))%uint32(len(pp.runq))]
	*first, *drawn = *drawn, *first
}

// MaybeYield precedes each lock, which is where another core could overtake a goroutine.
func MaybeYield() {
	if yieldOdds > 0 && cheaprandn(yieldOdds) == 0 {
		Gosched()
	}
}

// HeapSize returns the bytes that the last collection has left, and the bytes that are allocated now.
func HeapSize() (marked, live uint64) { return gcController.heapMarked, gcController.heapLive.Load() }

// Emit appends a record to the output. It allocates nothing, so it also works during a crash.
func Emit(kind int64, data []byte, numbers ...int64) {
	head := [6]int64{kind, int64(len(data))}
	copy(head[2:], numbers)
	for _, part := range [2][]byte{(*[48]byte)(unsafe.Pointer(&head))[:], data} {
		for len(part) > 0 {
			copied := copy(output[outputSize:], part)
			if part, outputSize = part[copied:], outputSize+copied; outputSize == len(output) {
				Flush()
			}
		}
	}
}

// Flush writes the output to the simulator, or exits if the simulator has ended.
func Flush() {
	for at := 0; at < outputSize; {
		written := write1(1, unsafe.Pointer(&output[at]), int32(outputSize-at))
		if written < 0 && written != -_EINTR {
			exit(0)
		}
		at += int(max(written, 0))
	}
	outputSize = 0
}

//go:nowritebarrierrec
func write(fd uintptr, p unsafe.Pointer, n int32) int32 {
	if fd != 2 {
		return write1(fd, p, n)
	}
	Emit(KindLog, (*[1 << 30]byte)(p)[:n])
	Flush()
	return n
}
