// Five typical mistakes. Each passes on a healthy server. The argument "fixed" selects the corrected version.
//
//	go build && refjs sim app --exec './mistakes retry_without_id' --level severe
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var (
	js     jetstream.JetStream
	ctx    = context.Background()
	fixed  = slices.Contains(os.Args, "fixed")
	orders = []string{"order-1", "order-2", "order-3", "order-4", "order-5"}
)

// A publish that times out may have been stored, so its retry needs a message ID.
func retryWithoutID() {
	createStream("orders")
	for index, order := range orders {
		check(publish("orders", order, fixed) == uint64(index+1), order, "was stored more than once")
	}
}

// A worker that acknowledges first loses the work if it crashes. This one needs --kill.
func ackBeforeWork() {
	file := func(order string) string { return filepath.Join(os.Getenv("REFJS_STATE_DIR"), order) }
	processOrders(1, 3*time.Second, func(order string, msg jetstream.Msg) {
		if !fixed {
			msg.Ack()
		}
		time.Sleep(100 * time.Millisecond)
		os.WriteFile(file(order), nil, 0o600)
		if fixed {
			msg.Ack()
		}
	})
	for _, order := range orders {
		_, err := os.Stat(file(order))
		check(err == nil, order, "was acknowledged but never shipped")
	}
}

// A message is delivered again if its ack is lost, so a handler must tolerate repeats.
func notIdempotent() {
	charges := map[string]int{}
	processOrders(1, 3*time.Second, func(order string, msg jetstream.Msg) {
		if !fixed || charges[order] == 0 {
			charges[order]++
		}
		msg.Ack()
	})
	for _, order := range orders {
		check(charges[order] == 1, order, fmt.Sprint("was charged ", charges[order], " times"))
	}
}

// If the ack wait is shorter than a handler's slowest run, a second worker gets the same message meanwhile.
func shortAckWait() {
	var busy sync.Map
	ackWait := time.Second
	if fixed {
		ackWait = 20 * time.Second
	}
	createStream("invoices")
	processOrders(2, ackWait, func(order string, msg jetstream.Msg) {
		_, isBusy := busy.Swap(order, true)
		check(!isBusy, order, "is with two workers at the same time")
		publish("invoices", order, true)
		busy.Delete(order)
		msg.Ack()
	})
}

// A key-value write without a revision overwrites whatever another client wrote after the read.
func updateWithoutRevision() {
	config := jetstream.KeyValueConfig{Bucket: "carts", Replicas: 3}
	carts := retry(func() (jetstream.KeyValue, error) { return js.CreateKeyValue(ctx, config) })
	retry(func() (uint64, error) { return carts.PutString(ctx, "cart", "cart:") })
	read := func() (jetstream.KeyValueEntry, error) { return carts.Get(ctx, "cart") }
	var writers sync.WaitGroup
	for _, order := range orders {
		writers.Go(func() {
			for entry := retry(read); !strings.Contains(string(entry.Value()), order); entry = retry(read) {
				value := fmt.Append(entry.Value(), " ", order)
				if fixed {
					carts.Update(ctx, "cart", value, entry.Revision())
				} else {
					retry(func() (uint64, error) { return carts.Put(ctx, "cart", value) })
				}
			}
		})
		time.Sleep(300 * time.Millisecond)
	}
	writers.Wait()
	cart := string(retry(read).Value())
	for _, order := range orders {
		check(strings.Contains(cart, order), order, "was added but is not in the cart")
	}
}

// processOrders publishes each order once, and runs workers until all orders are acknowledged.
func processOrders(count int, ackWait time.Duration, handle func(string, jetstream.Msg)) {
	createStream("orders")
	for _, order := range orders {
		publish("orders", order, true)
	}
	config := jetstream.ConsumerConfig{Durable: "worker", AckWait: ackWait}
	var workers sync.WaitGroup
	for range count {
		consumer := retry(func() (jetstream.Consumer, error) { return js.CreateConsumer(ctx, "orders", config) })
		workers.Go(func() {
			for {
				if msg, err := consumer.Next(jetstream.FetchMaxWait(time.Second)); err == nil {
					handle(string(msg.Data()), msg)
				} else if info, err := consumer.Info(ctx); err == nil && info.NumPending == 0 && info.NumAckPending == 0 {
					return
				}
			}
		})
	}
	workers.Wait()
}

func createStream(name string) {
	config := jetstream.StreamConfig{Name: name, Subjects: []string{name}, Replicas: 3}
	retry(func() (jetstream.Stream, error) { return js.CreateStream(ctx, config) })
}

func publish(subject, order string, withID bool) uint64 {
	var options []jetstream.PublishOpt
	if withID {
		options = append(options, jetstream.WithMsgID(order))
	}
	return retry(func() (*jetstream.PubAck, error) { return js.Publish(ctx, subject, []byte(order), options...) }).Sequence
}

func retry[T any](request func() (T, error)) T {
	for {
		if result, err := request(); err == nil {
			return result
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func check(holds bool, order, otherwise string) {
	if !holds {
		log.Fatal(order, " ", otherwise)
	}
}

func main() {
	log.SetFlags(0)
	nc := retry(func() (*nats.Conn, error) { return nats.Connect(os.Getenv("NATS_URL"), nats.MaxReconnects(-1)) })
	js, _ = jetstream.New(nc, jetstream.WithDefaultTimeout(1500*time.Millisecond))
	map[string]func(){
		"retry_without_id":        retryWithoutID,
		"ack_before_work":         ackBeforeWork,
		"not_idempotent":          notIdempotent,
		"short_ack_wait":          shortAckWait,
		"update_without_revision": updateWithoutRevision,
	}[os.Args[1]]()
}
