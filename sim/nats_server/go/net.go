// Joins the package net. The process opens no socket, and the simulator carries every byte.

package net

import (
	"context"
	"io"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

// window is the number of bytes that may be unread before a write blocks. It is the largest send buffer of Linux.
const window = 4 << 20

var (
	sockets   = map[int64]*simSocket{}
	listeners = map[int64]*listener{}
	lastDial  int64
)

// The process has one thread, and a goroutine yields only at a lock, so the sockets need none.
type noLock struct{}

func (noLock) Lock()   {}
func (noLock) Unlock() {}

type simSocket struct {
	id                 int64
	local              Addr
	input              []byte
	unread, unreported int
	hasEnded, isClosed bool
	readBy, writeBy    time.Time
	changed            sync.Cond
}

func addSocket(id int64) *simSocket {
	sockets[id] = &simSocket{id: id, changed: sync.Cond{L: noLock{}}}
	return sockets[id]
}

func (s *simSocket) wrap(remote Addr) Conn {
	return &TCPConn{conn{&netFD{simSocket: s, net: "tcp", laddr: s.local, raddr: remote}}}
}

func (s *simSocket) await(deadline *time.Time, isReady func() bool) error {
	for {
		switch {
		case s.isClosed:
			return ErrClosed
		case !deadline.IsZero() && time.Until(*deadline) <= 0:
			return os.ErrDeadlineExceeded
		case s.hasEnded || isReady():
			return nil
		case deadline.IsZero():
			s.changed.Wait()
		default:
			timer := time.AfterFunc(time.Until(*deadline), s.changed.Broadcast)
			s.changed.Wait()
			timer.Stop()
		}
	}
}

func (s *simSocket) Read(p []byte) (int, error) {
	if err := s.await(&s.readBy, func() bool { return len(s.input) > 0 }); err != nil {
		return 0, err
	}
	if len(s.input) == 0 {
		return 0, io.EOF
	}
	n := copy(p, s.input)
	if s.input, s.unreported = s.input[n:], s.unreported+n; s.unreported >= window/4 {
		runtime.Emit(runtime.KindRead, nil, s.id, int64(s.unreported))
		s.unreported = 0
	}
	return n, nil
}

func (s *simSocket) Write(p []byte) (written int, err error) {
	for written < len(p) {
		if err := s.await(&s.writeBy, func() bool { return s.unread < window }); err != nil {
			return written, err
		}
		if s.hasEnded {
			return written, os.NewSyscallError("write", syscall.EPIPE)
		}
		n := min(len(p)-written, window-s.unread)
		runtime.Emit(runtime.KindData, p[written:written+n], s.id)
		written, s.unread = written+n, s.unread+n
	}
	return written, nil
}

func (s *simSocket) writeBuffers(buffers *Buffers) (int64, error) {
	n, err := s.Write(slices.Concat(*buffers...))
	buffers.consume(int64(n))
	return int64(n), err
}

func (s *simSocket) Close() error {
	if s.isClosed {
		return ErrClosed
	}
	s.isClosed = true
	delete(sockets, s.id)
	runtime.Emit(runtime.KindClose, nil, s.id)
	s.changed.Broadcast()
	return nil
}

func (s *simSocket) setDeadlines(read, write time.Time) error {
	s.readBy, s.writeBy = read, write
	s.changed.Broadcast()
	return nil
}

func (s *simSocket) SetDeadline(t time.Time) error      { return s.setDeadlines(t, t) }
func (s *simSocket) SetReadDeadline(t time.Time) error  { return s.setDeadlines(t, s.writeBy) }
func (s *simSocket) SetWriteDeadline(t time.Time) error { return s.setDeadlines(s.readBy, t) }

func parseAddress(text string) *TCPAddr {
	address, _ := netip.ParseAddrPort(text)
	return TCPAddrFromAddrPort(address)
}

func (d *Dialer) DialContext(ctx context.Context, network, address string) (Conn, error) {
	lastDial-- // The simulator numbers the incoming connections from 1.
	s, deadline := addSocket(lastDial), d.deadline(ctx, time.Now())
	runtime.Emit(runtime.KindConnect, []byte(address), s.id)
	err := s.await(&deadline, func() bool { return s.local != nil })
	if s.local != nil {
		return s.wrap(parseAddress(address)), nil
	}
	if s.Close(); err == nil {
		err = os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	return nil, &OpError{Op: "dial", Net: network, Addr: parseAddress(address), Err: err}
}

type listener struct {
	address *TCPAddr
	backlog chan Conn
}

func (*ListenConfig) Listen(_ context.Context, _, address string) (Listener, error) {
	l := &listener{parseAddress(address), make(chan Conn, 4096)}
	listeners[int64(l.address.Port)] = l
	runtime.Emit(runtime.KindListen, nil, int64(l.address.Port), 1)
	return l, nil
}

func (l *listener) Addr() Addr { return l.address }

func (l *listener) Accept() (Conn, error) {
	if c, isOpen := <-l.backlog; isOpen {
		return c, nil
	}
	return nil, &OpError{Op: "accept", Net: "tcp", Addr: l.address, Err: ErrClosed}
}

func (l *listener) Close() error {
	if port := int64(l.address.Port); listeners[port] == l {
		delete(listeners, port)
		runtime.Emit(runtime.KindListen, nil, port, 0)
		close(l.backlog)
		for c := range l.backlog {
			c.Close()
		}
	}
	return nil
}

// Deliver handles one of the simulator's records about the connection id.
func Deliver(kind, id, number int64, data []byte) {
	s := sockets[id]
	if kind == runtime.KindConnect {
		s = addSocket(id)
		if l := listeners[number]; l != nil && len(l.backlog) < cap(l.backlog) {
			s.local = l.address
			l.backlog <- s.wrap(parseAddress(string(data)))
		} else {
			s.Close()
		}
	}
	if s == nil {
		return
	}
	switch kind {
	case runtime.KindConnected:
		s.local = parseAddress(string(data))
	case runtime.KindData:
		s.input = append(s.input, data...)
	case runtime.KindRead:
		s.unread -= int(number)
	case runtime.KindClose:
		s.hasEnded = true
	}
	s.changed.Broadcast()
}
