// Package refjstest gives each test its own JetStream test server. It needs only the standard library.
//
//	server := refjstest.New(t)
//	nc, err := nats.Connect(server.URL)
//
// If REFJS_URL has the HTTP URL of a running `refjs serve --testing`, the package uses that process.
// Otherwise it starts `refjs` from PATH, which then ends with the tests.
// With REFJS_KEEP=1, a failed test keeps its server and prints the address of its web page.
// REFJS_TIMEOUT is the longest wait in seconds, for the start (default: 60) and for each operation (default: 300).
package refjstest

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// Fields holds the fields of a control request or of its reply.
type Fields = map[string]any

// Server is one test server or test cluster.
type Server struct {
	URL  string   // The URL for NATS clients.
	URLs []string // The URL of each server in a cluster.
	id   any
	t    testing.TB
}

// The server exits when this pipe closes, so the garbage collector must not free it.
var serverInput io.WriteCloser

func chooseTimeout(usual time.Duration) time.Duration {
	if seconds, err := strconv.ParseFloat(os.Getenv("REFJS_TIMEOUT"), 64); err == nil && seconds > 0 {
		return time.Duration(seconds * float64(time.Second))
	}
	return usual
}

var findHub = sync.OnceValues(func() (*url.URL, error) {
	if address := os.Getenv("REFJS_URL"); address != "" {
		return url.Parse(address)
	}
	command := exec.Command("refjs", "serve", "--testing", "--testing_child", "-a", "127.0.0.1", "-p", "-1")
	serverInput, _ = command.StdinPipe()
	log, _ := command.StderrPipe()
	if err := command.Start(); err != nil {
		return nil, fmt.Errorf("install refjs, or set REFJS_URL: %w", err)
	}
	timer := time.AfterFunc(chooseTimeout(time.Minute), func() {
		command.Process.Kill()
		log.Close()
	})
	defer timer.Stop()
	ready, last := regexp.MustCompile(`Control API .* (http://[^/]+)`), ""
	for lines := bufio.NewScanner(log); lines.Scan(); last = lines.Text() {
		if found := ready.FindStringSubmatch(lines.Text()); found != nil {
			go io.Copy(io.Discard, log)
			return url.Parse(found[1])
		}
	}
	if !timer.Stop() {
		return nil, fmt.Errorf("the server did not start in time: %s", last)
	}
	return nil, fmt.Errorf("the server did not start: %s", last)
})

// New creates a test server with the fields of the operation "create", and deletes it when the test ends.
// The server behaves like the newest nats-server, unless the field "release" names another release or "refjs".
// If the test has failed, the server's explanation is logged first.
func New(t testing.TB, options ...Fields) *Server {
	t.Helper()
	server := &Server{t: t}
	keeps, idle := os.Getenv("REFJS_KEEP") == "1", "5m"
	if keeps {
		idle = "30m"
	}
	status := server.Call("create", append([]Fields{{"idle_timeout": idle}}, options...)...)
	server.id = status["server"]
	hub, _ := findHub()
	for _, each := range status["urls"].([]any) {
		// A server in a container does not know the host name under which it is reached.
		port := each.(string)[strings.LastIndex(each.(string), ":")+1:]
		server.URLs = append(server.URLs, "nats://"+net.JoinHostPort(hub.Hostname(), port))
	}
	server.URL = server.URLs[0]
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(server.explainFailure())
			if keeps {
				server.Try("freeze")
				t.Logf("refjs kept the server: %s://%s/refjs/#server=%v", hub.Scheme, hub.Host, server.id)
				return
			}
		}
		reply, _ := server.Try("delete")
		notes, _ := reply["notes"].([]any)
		for _, line := range notes {
			t.Log(line)
		}
	})
	return server
}

// Call performs a control operation, and ends the test if that fails.
func (server *Server) Call(operation string, fields ...Fields) Fields {
	server.t.Helper()
	reply, err := server.Try(operation, fields...)
	if err != nil {
		server.t.Fatalf("refjs %s: %v", operation, err)
	}
	return reply
}

// Advance moves the server's clock forward, and lets the clients react at each step.
func (server *Server) Advance(duration time.Duration) Fields {
	server.t.Helper()
	return server.Call("advance", Fields{"duration": duration.String()})
}

// Hold keeps the clock from skipping until the returned function is called: defer server.Hold("billing")().
func (server *Server) Hold(name string) (release func()) {
	hold, _ := server.Try("hold", Fields{"name": name}) // A handler may still run after its test has ended.
	return func() { server.Try("release", Fields{"id": hold["id"]}) }
}

// Try performs a control operation. It uses HTTP, which keeps working while a fault stops the NATS connections.
func (server *Server) Try(operation string, fields ...Fields) (reply Fields, err error) {
	hub, err := findHub()
	if err != nil {
		return nil, err
	}
	all := Fields{"server": server.id}
	for _, each := range fields {
		maps.Copy(all, each)
	}
	body, err := json.Marshal(all)
	if err != nil {
		return nil, err
	}
	address := url.URL{Scheme: hub.Scheme, Host: hub.Host, Path: "/refjs/api/" + operation}
	request, err := http.NewRequest("POST", address.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Authorization", "Bearer "+os.Getenv("REFJS_TESTING_TOKEN"))
	client := http.Client{Timeout: chooseTimeout(5 * time.Minute)}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(&reply); err != nil {
		return nil, fmt.Errorf("REFJS_URL must be the HTTP URL of refjs serve --testing: %w", err)
	}
	if failure, ok := reply["error"].(Fields); ok {
		return nil, fmt.Errorf("%v", failure["description"])
	}
	return reply, nil
}

func (server *Server) explainFailure() string {
	text := "refjs explains:"
	for _, operation := range []string{"problems", "faults"} {
		reply, err := server.Try(operation)
		if err != nil {
			return fmt.Sprint(text, "\n", err)
		}
		for _, line := range reply["text"].([]any) {
			text += fmt.Sprint("\n", line)
		}
	}
	return text
}
