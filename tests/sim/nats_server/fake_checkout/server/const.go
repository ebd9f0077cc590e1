// Package server stands in for nats-server. The tag in its configuration says how it misbehaves.
package server

import (
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"
)

const VERSION = "2.99.1-dev"

type Options struct{ NoSigs bool }

type Server struct{ config string }

func ConfigureOptions(*flag.FlagSet, []string, func(), func(), func()) (*Options, error) {
	return &Options{}, nil
}

func NewServer(*Options) (*Server, error) {
	config, err := os.ReadFile("nats.conf")
	return &Server{string(config)}, err
}

func PrintAndDie(string)              { os.Exit(1) }
func (*Server) ConfigureLogger()      {}
func (*Server) WaitForShutdown()      { select {} }
func (*Server) Shutdown()             {}
func (*Server) LameDuckShutdown()     {}
func (*Server) Reload() error         { return nil }
func (*Server) Errorf(string, ...any) {}

func (s *Server) Start() {
	time.Sleep(time.Second)
	for name, misbehave := range map[string]func(){"spin": spin, "panic": crash, "race": race, "flood": flood} {
		if strings.Contains(s.config, name) {
			misbehave()
		}
	}
}

func spin() {
	for {
	}
}

func crash() { panic("planted") }

// race loses an update if one goroutine overtakes the other between its two locks.
func race() {
	var lock sync.Mutex
	var done sync.WaitGroup
	count := 0
	for range 2 {
		done.Go(func() {
			lock.Lock()
			seen := count
			lock.Unlock()
			lock.Lock()
			count = seen + 1
			lock.Unlock()
		})
	}
	done.Wait()
	fmt.Println("count", count)
}

// flood writes 32 MiB to the first server, which reads nothing for 30 seconds.
func flood() {
	listener, _ := net.Listen("tcp", "10.0.0.1:6222")
	time.Sleep(time.Second)
	dialed, _ := net.Dial("tcp", "10.0.0.1:6222")
	dialed.SetWriteDeadline(time.Now().Add(10 * time.Second))
	written, err := dialed.Write(make([]byte, 32<<20))
	fmt.Println("blocked after", written>>20, "MiB:", os.IsTimeout(err))
	go func() {
		time.Sleep(20 * time.Second)
		for {
			accepted, _ := listener.Accept()
			go io.Copy(io.Discard, accepted)
		}
	}()
	dialed.SetWriteDeadline(time.Time{})
	written, _ = dialed.Write(make([]byte, 32<<20))
	fmt.Println("then wrote", written>>20, "MiB")
}
