// Run `go test`. The command `refjs` must be on PATH.
package example

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"refjstest"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// openShop starts a worker, and returns its connection and the number of its deliveries.
func openShop(
	t *testing.T, server *refjstest.Server, handle func(jetstream.Msg), options ...jetstream.PullConsumeOpt,
) (jetstream.JetStream, *atomic.Int32) {
	nc := must(nats.Connect(server.URL))
	t.Cleanup(nc.Close)
	js, runs := must(jetstream.New(nc)), new(atomic.Int32)
	orders := jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}, Replicas: len(server.URLs)}
	billing := jetstream.ConsumerConfig{Durable: "billing", AckWait: 10 * time.Minute, MaxDeliver: 3}
	consumer := must(must(js.CreateStream(t.Context(), orders)).CreateConsumer(t.Context(), billing))
	t.Cleanup(must(consumer.Consume(func(msg jetstream.Msg) {
		runs.Add(1)
		handle(msg)
	}, options...)).Stop)
	return js, runs
}

func expectCount(t *testing.T, counter *atomic.Int32, want int32) {
	t.Helper()
	if got := counter.Load(); got != want {
		t.Fatalf("the handler ran %d times, want %d", got, want)
	}
}

func TestLostAckCausesOneRedelivery(t *testing.T) {
	server := refjstest.New(t)
	js, runs := openShop(t, server, func(msg jetstream.Msg) { msg.Ack() })

	server.Call("fault", refjstest.Fields{"action": "drop", "on": "ack", "nth": 1})
	must(js.Publish(t.Context(), "orders", []byte("order 1")))
	server.Advance(time.Hour)

	expectCount(t, runs, 2)
}

func TestFailingOrderReachesTheDeadLetterHandler(t *testing.T) {
	server := refjstest.New(t)
	js, _ := openShop(t, server, func(msg jetstream.Msg) { msg.NakWithDelay(time.Minute) })
	var deadLetters atomic.Int32
	must(js.Conn().Subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>", func(*nats.Msg) {
		time.Sleep(20 * time.Millisecond)
		deadLetters.Add(1)
	}))

	must(js.Publish(t.Context(), "orders", []byte("order 1")))
	server.Advance(time.Hour)

	expectCount(t, &deadLetters, 1)
}

func TestSlowHandlerRunsOnce(t *testing.T) {
	server := refjstest.New(t)
	js, runs := openShop(t, server, func(msg jetstream.Msg) {
		defer server.Hold("billing")()
		time.Sleep(250 * time.Millisecond)
		msg.Ack()
	})

	must(js.Publish(t.Context(), "orders", []byte("order 1")))
	server.Advance(time.Hour)

	expectCount(t, runs, 1)
	if info := must(js.Consumer(t.Context(), "ORDERS", "billing")).CachedInfo(); info.Delivered.Consumer != 1 {
		t.Fatalf("the server made %d deliveries, want 1", info.Delivered.Consumer)
	}
}

func TestWorkerContinuesAfterTheLeaderIsKilled(t *testing.T) {
	server := refjstest.New(t, refjstest.Fields{"size": 3})
	js, runs := openShop(t, server, func(msg jetstream.Msg) { msg.Ack() }, jetstream.PullExpiry(time.Second))
	must(js.Publish(t.Context(), "orders", []byte("order 1")))
	server.Advance(time.Second)

	server.Call("kill", refjstest.Fields{"target": "leader", "stream": "ORDERS"})
	server.Advance(15 * time.Second)
	must(js.Publish(t.Context(), "orders", []byte("order 2")))
	// The leader took the pull request with it. The client pulls again after missed heartbeats, which take real time.
	for deadline := time.Now().Add(time.Minute); runs.Load() < 2 && time.Now().Before(deadline); {
		time.Sleep(50 * time.Millisecond)
	}

	expectCount(t, runs, 2)
}
