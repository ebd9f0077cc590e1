// The driver of nats.go: go build && refjs conform client --driver ./driver
//
// With the argument "legacy", it uses nats.JetStreamContext instead of the package jetstream.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nats.go/micro"
)

const timeout = 2 * time.Second

const extensions = `reconnect serve drain_subscription publish_complete ack stream_info get_message list_streams
	list_consumers create_consumer delete_consumer purge_stream kv_delete kv_purge object_delete object_list object_watch
	connect.max_pending publish_many.settle publish_many.complete
	subscribe.iterator subscribe.queue subscribe.max_messages fetch.expires_ms fetch.heartbeat_ms
	fetch.max_bytes fetch.keep kv_keys.iterator kv_watch.iterator kv_watch.history `

type instruction struct {
	Op, URL, Stream, Subject, Consumer, Bucket, Key, Data, Queue, Group string

	Values                  []string
	Batch                   int
	Start, Revision, Seq    uint64
	Iterator, Keep, History bool
	Settle, Complete        bool
	MaxBytes                int  `json:"max_bytes"`
	MaxMessages             int  `json:"max_messages"`
	MaxPending              int  `json:"max_pending"`
	WorkMs                  int  `json:"work_ms"`
	ExpiresMs               int  `json:"expires_ms"`
	HeartbeatMs             int  `json:"heartbeat_ms"`
	UpdatesOnly             bool `json:"updates_only"`
	NewOnly                 bool `json:"new_only"`
	NoWait                  bool `json:"no_wait"`
}

type event struct {
	Event    string   `json:"event"`
	Data     string   `json:"data,omitempty"`
	Kind     string   `json:"kind,omitempty"`
	Seqs     []int    `json:"seqs,omitempty"`
	Values   []string `json:"values,omitempty"`
	Supports []string `json:"supports,omitempty"`
	Reports  []string `json:"reports,omitempty"`
}

// jetStreamAPI performs the operations that need JetStream.
type jetStreamAPI interface {
	open(in instruction)
	perform(ctx context.Context, in instruction, result *event)
}

var (
	nc           *nats.Conn
	api          jetStreamAPI
	subscription *nats.Subscription
	stopReading  = func() error { return nil }
	closed       = make(chan struct{}, 100)
)

func emit[T string | []byte](name string, data T) {
	json.NewEncoder(os.Stdout).Encode(event{Event: name, Data: strings.TrimSpace(string(data))})
}

// failure carries a library's error to perform. Any other panic ends the driver, as it would end an application.
type failure struct{ error }

func check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func milliseconds(count int, otherwise time.Duration) time.Duration {
	if count == 0 {
		return otherwise
	}
	return time.Duration(count) * time.Millisecond
}

func await(ctx context.Context, done <-chan struct{}) {
	select {
	case <-done:
	case <-ctx.Done():
		check(ctx.Err())
	}
}

func collect(names <-chan string) (all []string) {
	for name := range names {
		all = append(all, name)
	}
	return all
}

func deliver(data []byte, in instruction) {
	time.Sleep(milliseconds(in.WorkMs, 0))
	emit("message", data)
}

func iterate(source *nats.Subscription, in instruction) {
	for {
		if msg, err := source.NextMsg(time.Hour); err == nil {
			if deliver(msg.Data, in); in.Op == "push" {
				msg.Ack()
			}
		} else if emit("error", err.Error()); !source.IsValid() {
			emit("end", "")
			return
		}
	}
}

func watchObjects[T any](updates <-chan *T, name func(*T) string) {
	for info := range updates {
		if info != nil {
			emit("message", name(info))
		}
	}
	emit("end", "")
}

func reportAsyncError(_ *nats.Conn, source *nats.Subscription, err error) {
	if source != nil {
		emit("error", err.Error())
	} else {
		emit("notice", err.Error())
	}
}

func perform(in instruction) (result event) {
	defer func() {
		switch problem := recover().(type) {
		case nil:
		case failure:
			result = event{Event: "failed", Data: problem.Error(), Kind: classify(problem.error)}
		default:
			panic(problem)
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	result.Event = "done"
	switch in.Op {
	case "connect":
		nc = must(nats.Connect(in.URL, nats.Timeout(timeout), nats.ReconnectWait(250*time.Millisecond), nats.MaxReconnects(-1),
			nats.PingInterval(time.Second), nats.MaxPingsOutstanding(3), nats.DrainTimeout(5*time.Second),
			nats.ErrorHandler(reportAsyncError),
			nats.ClosedHandler(func(*nats.Conn) { emit("closed", ""); closed <- struct{}{} })))
		api.open(in)
	case "reconnect":
		check(nc.ForceReconnect())
	case "flush":
		check(nc.FlushTimeout(timeout))
	case "drain":
		check(nc.Drain())
		<-closed
	case "close":
		nc.Close()
	case "send":
		check(nc.Publish(in.Subject, []byte(in.Data)))
	case "request":
		result.Data = string(must(nc.Request(in.Subject, []byte(in.Data), timeout)).Data)
	case "subscribe":
		if in.Iterator {
			subscription = must(nc.SubscribeSync(in.Subject))
			go iterate(subscription, in)
		} else {
			subscription = must(nc.QueueSubscribe(in.Subject, in.Queue, func(msg *nats.Msg) { deliver(msg.Data, in) }))
		}
		if stopReading = subscription.Unsubscribe; in.MaxMessages > 0 {
			check(subscription.AutoUnsubscribe(in.MaxMessages))
		}
	case "drain_subscription":
		check(subscription.Drain())
	case "serve":
		handler := micro.HandlerFunc(func(request micro.Request) { deliver(request.Data(), in) })
		stopReading = must(micro.AddService(nc, micro.Config{
			Name: "driver", Version: "1.0.0", Endpoint: &micro.EndpointConfig{Subject: in.Subject, Handler: handler},
			ErrorHandler: func(_ micro.Service, err *micro.NATSError) { emit("error", err.Error()) },
			DoneHandler:  func(micro.Service) { emit("end", "") },
		})).Stop
	case "stop":
		check(stopReading())
	default:
		api.perform(ctx, in, &result)
	}
	return result
}

func classify(err error) string {
	for _, missing := range []error{
		jetstream.ErrKeyNotFound, jetstream.ErrNoKeysFound, jetstream.ErrBucketNotFound, jetstream.ErrObjectNotFound,
		jetstream.ErrNoObjectsFound, nats.ErrKeyNotFound, nats.ErrNoKeysFound, nats.ErrBucketNotFound,
		nats.ErrObjectNotFound, nats.ErrNoObjectsFound,
	} {
		if errors.Is(err, missing) {
			return "not_found"
		}
	}
	// The text stands for ErrKeyRevisionMismatch, so that the driver also builds with releases that lack it.
	if errors.Is(err, jetstream.ErrKeyExists) || errors.Is(err, nats.ErrKeyExists) || strings.Contains(err.Error(), "key revision mismatch") {
		return "conflict"
	}
	return ""
}

func main() {
	hello := event{Event: "hello", Data: "nats.go " + nats.Version, Reports: []string{"end", "ready", "not_found", "conflict"}}
	api, hello.Supports = &currentAPI{}, strings.Fields(extensions+currentExtensions)
	if len(os.Args) > 1 && os.Args[1] == "legacy" {
		api, hello.Supports = &legacyAPI{}, strings.Fields(extensions+legacyExtensions)
		hello.Data += ", older API"
	}
	json.NewEncoder(os.Stdout).Encode(hello)
	for input := json.NewDecoder(os.Stdin); ; {
		var in instruction
		if input.Decode(&in) != nil {
			return
		}
		json.NewEncoder(os.Stdout).Encode(perform(in))
	}
}
