// Start `refjs serve --testing`, and then run `go test`. Set NATS_URL if the server is not on the default port.
package example

import (
	"cmp"
	"encoding/json"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

type reply struct {
	Server, URL string
	Error       *struct{ Description string }
}

// control sends one request to the control API.
func control(t *testing.T, nc *nats.Conn, operation, request string) (answer reply) {
	t.Helper()
	data := must(nc.Request("$REFJS."+operation, []byte(request), time.Minute)).Data
	if err := json.Unmarshal(data, &answer); err != nil || answer.Error != nil {
		t.Fatalf("%s: %s", operation, data)
	}
	return answer
}

// newServer connects to a server of the test's own, which is deleted when the test ends.
func newServer(t *testing.T) *nats.Conn {
	hub := must(nats.Connect(cmp.Or(os.Getenv("NATS_URL"), nats.DefaultURL)))
	server := control(t, hub, "create", `{}`)
	nc := must(nats.Connect(server.URL))
	t.Cleanup(func() {
		nc.Close()
		control(t, hub, "delete", `{"server": "`+server.Server+`"}`)
		hub.Close()
	})
	return nc
}

func TestLostAckCausesOneRedelivery(t *testing.T) {
	t.Parallel()
	nc := newServer(t)
	js := must(jetstream.New(nc))
	stream := must(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}}))
	consumer := must(stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{AckWait: 10 * time.Minute}))
	var runs atomic.Int32
	defer must(consumer.Consume(func(msg jetstream.Msg) {
		runs.Add(1)
		msg.Ack()
	})).Stop()

	control(t, nc, "fault", `{"action": "drop", "on": "ack", "nth": 1}`)
	must(js.Publish(t.Context(), "orders", []byte("order 1")))
	control(t, nc, "advance", `{"duration": "1h"}`)

	if runs.Load() != 2 {
		t.Fatalf("the handler ran %d times, want 2", runs.Load())
	}
}
