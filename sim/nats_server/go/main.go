// An unmodified nats-server that runs only while the simulator waits for the end of a step.
package main

import (
	"flag"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// The garbage collector runs only between steps, after the heap has doubled and grown by this much.
const garbageMin = 32 << 20

var (
	nats     *server.Server
	buffer   [1 << 16]byte
	buffered []byte
)

func serve() {
	options, err := server.ConfigureOptions(flag.CommandLine, os.Args[1:], nil, nil, nil)
	if err == nil {
		options.NoSigs = true // The simulator sends records instead, because signals need a second thread.
		nats, err = server.NewServer(options)
	}
	if err != nil {
		server.PrintAndDie(err.Error())
	}
	nats.ConfigureLogger()
	nats.Start()
	nats.WaitForShutdown()
	os.Exit(0)
}

// receive fills p. No other goroutine runs meanwhile, and the allocations do not depend on how the pipe splits p.
func receive(p []byte) []byte {
	for rest := p; len(rest) > 0; {
		if len(buffered) == 0 {
			n, err := syscall.Read(0, buffer[:])
			if n <= 0 && err != syscall.EINTR {
				syscall.Exit(0)
			}
			buffered = buffer[:max(n, 0)]
		}
		n := copy(rest, buffered)
		rest, buffered = rest[n:], buffered[n:]
	}
	return p
}

// makeWatchdog returns a function that allows the process that much CPU time. SIGQUIT then prints all stacks.
func makeWatchdog() func(time.Duration) {
	const processTime = 2 // CLOCK_PROCESS_CPUTIME_ID
	event, timer := [16]int32{2: int32(syscall.SIGQUIT)}, new(int32)
	syscall.RawSyscall(syscall.SYS_TIMER_CREATE, processTime, uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(timer)))
	return func(allowed time.Duration) {
		times := [2]syscall.Timespec{1: syscall.NsecToTimespec(int64(allowed))}
		syscall.RawSyscall6(syscall.SYS_TIMER_SETTIME, uintptr(*timer), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0)
	}
}

func main() {
	runtime.MemProfileRate = 0
	allowCPUTime := makeWatchdog()
	go serve()
	var head [6]int64
	for {
		receive((*[48]byte)(unsafe.Pointer(&head))[:])
		switch kind, data, number := head[0], receive(make([]byte, head[1])), head[2:]; kind {
		case runtime.KindStep:
			if number[2] > 0 {
				allowCPUTime(time.Duration(number[2]))
			}
			runtime.SetTime(number[0], number[1])
			if marked, live := runtime.HeapSize(); live > 2*marked+garbageMin {
				runtime.GC()
			}
			runtime.Emit(runtime.KindStep, nil, runtime.AwaitIdle())
			runtime.Flush()
		case runtime.KindDisk:
			os.Disk.SyncTime, os.Disk.WritesLeft, os.Disk.IsFull = time.Duration(number[0]), number[1], number[2] != 0
		case runtime.KindLameDuck:
			go nats.LameDuckShutdown()
		case runtime.KindShutDown:
			go nats.Shutdown()
		case runtime.KindReload:
			go func() {
				if err := nats.Reload(); err != nil {
					nats.Errorf("Failed to reload server configuration: %s", err)
				}
			}()
		case runtime.KindStacks:
			debug.SetTraceback("all")
			panic("the server does not answer")
		default:
			net.Deliver(kind, number[0], number[1], data)
		}
	}
}
