// Thirty timer-heavy cases for nats.go, written as an application's tests are, without any flush.
// The usage, the cases and the output are those of ../../python/timers.py.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	second = time.Second
	minute = time.Minute
	hour   = time.Hour
	day    = 24 * hour
)

type (
	streamConfig   = jetstream.StreamConfig
	consumerConfig = jetstream.ConsumerConfig
	msg            = jetstream.Msg
)

var ctx = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

type reply struct {
	Server, URL string
	Now         time.Time
	Error       *struct{ Description string }
}

func control(nc *nats.Conn, operation string, fields map[string]any) (answer reply) {
	data := must(nc.Request("$REFJS."+operation, must(json.Marshal(fields)), minute)).Data
	if must(0, json.Unmarshal(data, &answer)); answer.Error != nil {
		panic(answer.Error.Description)
	}
	return answer
}

// T is one running case. Its name is also the name of its stream and the first token of its subjects.
type T struct {
	name, url string
	scale     time.Duration
	isReal    bool
	nc        *nats.Conn
	js        jetstream.JetStream
	lock      sync.Mutex
	seqs      []uint64
}

func (t *T) d(duration time.Duration) time.Duration {
	if t.isReal {
		return duration / t.scale
	}
	return duration
}

func (t *T) advance(duration time.Duration) {
	if t.isReal {
		time.Sleep(t.d(duration))
	} else {
		control(t.nc, "advance", map[string]any{"duration": duration.String()})
	}
}

func (t *T) now() time.Time {
	if t.isReal {
		return time.Now()
	}
	return control(t.nc, "status", map[string]any{}).Now
}

func (t *T) stream(config streamConfig) jetstream.Stream {
	config.Name, config.Subjects = t.name, []string{t.name + ".>"}
	return must(t.js.CreateStream(ctx, config))
}

func (t *T) publish(options ...jetstream.PublishOpt) uint64 {
	return must(t.js.Publish(ctx, t.name+".a", []byte("x"), options...)).Sequence
}

func (t *T) complete(config consumerConfig) consumerConfig {
	config.Durable = "c"
	if config.AckWait == 0 {
		config.AckWait = t.d(30 * second)
	}
	return config
}

func (t *T) pull(config consumerConfig) jetstream.Consumer {
	return must(t.js.CreateOrUpdateConsumer(ctx, t.name, t.complete(config)))
}

func (t *T) push(handler func(msg), config consumerConfig) {
	config.DeliverSubject = nats.NewInbox()
	must(must(t.js.CreatePushConsumer(ctx, t.name, t.complete(config))).Consume(t.noting(handler)))
}

func (t *T) worker(handler func(msg), config consumerConfig) {
	must(t.pull(config).Consume(t.noting(handler)))
}

func (t *T) noting(handler func(msg)) func(msg) {
	return func(m msg) {
		t.lock.Lock()
		t.seqs = append(t.seqs, must(m.Metadata()).Sequence.Stream)
		t.lock.Unlock()
		handler(m)
	}
}

func (t *T) seen() []uint64 {
	t.lock.Lock()
	defer t.lock.Unlock()
	return slices.Clone(t.seqs)
}

func (t *T) count() uint64 { return must(t.js.Stream(ctx, t.name)).CachedInfo().State.Msgs }

func (t *T) bucket(ttl time.Duration) jetstream.KeyValue {
	return must(t.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: t.name, TTL: ttl}))
}

func (t *T) hasConsumer() string {
	consumer, err := t.js.Consumer(ctx, t.name, "c")
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		return "gone"
	}
	must(consumer, err)
	return "exists"
}

func take(consumer jetstream.Consumer) msg {
	return must(consumer.Next(jetstream.FetchMaxWait(5 * second)))
}
func deliveries(m msg) uint64 { return must(m.Metadata()).NumDelivered }
func ack(m msg)               { m.Ack() }
func ignore(msg)              {}

func label(m msg) string {
	return fmt.Sprint("message ", must(m.Metadata()).Sequence.Stream, " delivery ", deliveries(m))
}

func failOnce(m msg) {
	if must(m.Metadata()).Sequence.Stream > 1 || deliveries(m) > 1 {
		m.Ack()
	}
}

func (t *T) firstDelivery() (jetstream.Consumer, msg) {
	t.stream(streamConfig{})
	consumer := t.pull(consumerConfig{})
	t.publish()
	return consumer, take(consumer)
}

func (t *T) nextDelivery(consumer jetstream.Consumer) string {
	t.publish()
	return label(take(consumer))
}

func (t *T) scheduled(pattern string) {
	t.stream(streamConfig{AllowMsgSchedules: true})
	t.push(ack, consumerConfig{FilterSubject: t.name + ".due"})
	header := nats.Header{"Nats-Schedule": {pattern}, "Nats-Schedule-Target": {t.name + ".due"}}
	must(t.js.PublishMsg(ctx, &nats.Msg{Subject: t.name + ".schedule", Header: header}))
}

type testCase struct {
	name  string
	scale time.Duration
	body  func(t *T) any
}

// starts holds the cases whose clock starts in the past.
var starts = map[string]any{"purge_old_deletes": "-1h"}

var cases = []testCase{
	{"ack_in_time", 10, func(t *T) any {
		consumer, m := t.firstDelivery()
		m.Ack()
		t.advance(31 * second)
		return t.nextDelivery(consumer)
	}},
	{"unacked_returns", 10, func(t *T) any {
		consumer, _ := t.firstDelivery()
		t.advance(40 * second)
		return t.nextDelivery(consumer)
	}},
	{"not_before_ack_wait", 10, func(t *T) any {
		consumer, _ := t.firstDelivery()
		t.advance(15 * second)
		return t.nextDelivery(consumer)
	}},
	{"waiting_fetch", 15, func(t *T) any {
		consumer, _ := t.firstDelivery()
		waiting := must(consumer.Fetch(1, jetstream.FetchMaxWait(5*second)))
		t.advance(31 * second)
		return label(<-waiting.Messages())
	}},
	{"in_progress", 10, func(t *T) any {
		consumer, m := t.firstDelivery()
		t.advance(18 * second)
		m.InProgress()
		t.advance(18 * second)
		return t.nextDelivery(consumer)
	}},
	{"push_fails_once", 60, func(t *T) any {
		t.stream(streamConfig{})
		t.push(failOnce, consumerConfig{MaxDeliver: 5})
		t.publish()
		t.advance(hour)
		return t.seen()
	}},
	{"push_always_fails", 60, func(t *T) any {
		t.stream(streamConfig{})
		t.push(ignore, consumerConfig{MaxDeliver: 3})
		t.publish()
		t.advance(10 * minute)
		return t.seen()
	}},
	{"pull_backoff", 60, func(t *T) any {
		t.stream(streamConfig{})
		backoff := []time.Duration{t.d(10 * second), t.d(minute), t.d(5 * minute)}
		t.worker(ignore, consumerConfig{BackOff: backoff, MaxDeliver: 4})
		t.publish()
		t.advance(hour)
		return t.seen()
	}},
	{"busy_worker_survives", 120, func(t *T) any {
		t.stream(streamConfig{})
		t.worker(ack, consumerConfig{InactiveThreshold: t.d(5 * minute)})
		t.advance(hour)
		return t.hasConsumer()
	}},
	{"idle_consumer_is_deleted", 60, func(t *T) any {
		t.stream(streamConfig{})
		t.pull(consumerConfig{InactiveThreshold: t.d(5 * minute)})
		t.advance(2 * minute)
		early := t.hasConsumer()
		t.advance(8 * minute)
		return []string{early, t.hasConsumer()}
	}},
	{"kv_watch_after_a_week", 30000, func(t *T) any {
		bucket := t.bucket(0)
		updates := must(bucket.WatchAll(ctx)).Updates()
		<-updates
		t.advance(7 * day)
		must(bucket.PutString(ctx, "k", "new"))
		return string((<-updates).Value())
	}},
	{"ordered_consumer_after_a_day", 8640, func(t *T) any {
		ordered := must(t.stream(streamConfig{}).OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{}))
		messages := must(ordered.Messages())
		defer messages.Stop()
		t.publish()
		early := must(messages.Next())
		t.advance(day)
		t.publish()
		return []string{label(early), label(must(messages.Next()))}
	}},
	{"no_heartbeat_flood", 1800, func(t *T) any {
		t.stream(streamConfig{})
		inbox := must(t.nc.SubscribeSync(nats.NewInbox()))
		must(t.js.CreatePushConsumer(ctx, t.name, consumerConfig{DeliverSubject: inbox.Subject, IdleHeartbeat: 5 * second}))
		t.advance(hour)
		if count, _, _ := inbox.Pending(); count >= 5 {
			return count
		}
		return "few"
	}},
	{"connection_survives", 1800, func(t *T) any {
		t.stream(streamConfig{})
		t.advance(hour)
		t.publish()
		return t.nc.Stats().Reconnects
	}},
	{"request_outlives_the_jump", 3600, func(t *T) any {
		service := must(t.nc.SubscribeSync("service." + t.name))
		answer := make(chan any)
		go func() {
			if response, err := t.nc.Request(service.Subject, nil, 10*second); err != nil {
				answer <- err
			} else {
				answer <- string(response.Data)
			}
		}()
		request := must(service.NextMsg(5 * second))
		t.advance(hour)
		request.Respond([]byte("answered"))
		return <-answer
	}},
	{"pause_for_ten_minutes", 200, func(t *T) any {
		t.stream(streamConfig{})
		t.worker(ack, consumerConfig{AckWait: t.d(hour)})
		t.advance(hour)
		must(t.js.PauseConsumer(ctx, t.name, "c", t.now().Add(t.d(10*minute))))
		t.publish()
		t.advance(5 * minute)
		early := len(t.seen())
		t.advance(10 * minute)
		return []int{early, len(t.seen())}
	}},
	{"purge_old_deletes", 600, func(t *T) any {
		bucket := t.bucket(0)
		must(bucket.PutString(ctx, "k", "v"))
		must(0, bucket.Delete(ctx, "k"))
		t.advance(hour)
		must(0, bucket.PurgeDeletes(ctx, jetstream.DeleteMarkersOlderThan(t.d(30*minute))))
		return must(bucket.Status(ctx)).Values()
	}},
	{"nak_with_delay", 60, func(t *T) any {
		t.stream(streamConfig{})
		t.worker(func(m msg) {
			if deliveries(m) == 1 {
				m.NakWithDelay(t.d(5 * minute))
			} else {
				m.Ack()
			}
		}, consumerConfig{AckWait: t.d(10 * minute)})
		t.publish()
		t.advance(3 * minute)
		early := len(t.seen())
		t.advance(4 * minute)
		return []int{early, len(t.seen())}
	}},
	{"growing_nak_delays", 240, func(t *T) any {
		t.stream(streamConfig{})
		t.worker(func(m msg) {
			if count := deliveries(m); count < 4 {
				m.NakWithDelay(t.d(time.Duration(count) * minute))
			} else {
				m.Ack()
			}
		}, consumerConfig{AckWait: t.d(10 * minute)})
		t.publish()
		t.advance(hour)
		return t.seen()
	}},
	{"max_deliver_advisory", 60, func(t *T) any {
		t.stream(streamConfig{})
		advisories := must(t.nc.SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES." + t.name + ".*"))
		t.worker(ignore, consumerConfig{MaxDeliver: 2})
		t.publish()
		t.advance(5 * minute)
		var advisory struct{ Deliveries int }
		must(0, json.Unmarshal(must(advisories.NextMsg(5*second)).Data, &advisory))
		return advisory.Deliveries
	}},
	{"max_ack_pending_blocks", 10, func(t *T) any {
		t.stream(streamConfig{})
		t.worker(failOnce, consumerConfig{MaxAckPending: 1})
		for range 3 {
			t.publish()
		}
		t.advance(15 * second)
		early := uint64(len(t.seen()))
		t.advance(minute)
		return append([]uint64{early}, t.seen()...)
	}},
	{"slow_handler_with_backlog", 15, func(t *T) any {
		t.stream(streamConfig{})
		for range 15 {
			t.publish()
		}
		t.push(func(m msg) {
			time.Sleep(10 * time.Millisecond)
			m.Ack()
		}, consumerConfig{})
		t.advance(2 * minute)
		return len(t.seen())
	}},
	{"work_queue_takeover", 15, func(t *T) any {
		t.stream(streamConfig{Retention: jetstream.WorkQueuePolicy})
		t.pull(consumerConfig{})
		t.publish()
		other := must(nats.Connect(t.url, nats.Timeout(20*second)))
		take(must(must(jetstream.New(other)).Consumer(ctx, t.name, "c")))
		other.Close()
		t.worker(ack, consumerConfig{})
		t.advance(minute)
		return []any{len(t.seen()), t.count()}
	}},
	{"max_age", 600, func(t *T) any {
		t.stream(streamConfig{MaxAge: t.d(hour)})
		t.publish()
		t.advance(30 * minute)
		t.publish()
		counts := []uint64{t.count()}
		for range 2 {
			t.advance(45 * minute)
			counts = append(counts, t.count())
		}
		return counts
	}},
	{"message_ttl", 30, func(t *T) any {
		t.stream(streamConfig{AllowMsgTTL: true})
		t.publish(jetstream.WithMsgTTL(t.d(2 * minute)))
		t.publish()
		t.advance(minute)
		early := t.count()
		t.advance(2 * minute)
		return []uint64{early, t.count()}
	}},
	{"kv_ttl", 900, func(t *T) any {
		bucket := t.bucket(t.d(hour))
		must(bucket.PutString(ctx, "k", "v"))
		t.advance(30 * minute)
		early := must(bucket.Status(ctx)).Values()
		t.advance(hour)
		return []uint64{early, must(bucket.Status(ctx)).Values()}
	}},
	{"delete_marker", 30, func(t *T) any {
		stream := t.stream(streamConfig{MaxAge: t.d(2 * minute), AllowMsgTTL: true, SubjectDeleteMarkerTTL: t.d(5 * minute)})
		t.publish()
		t.advance(3 * minute)
		return must(stream.GetLastMsgForSubject(ctx, t.name+".a")).Header.Get("Nats-Marker-Reason")
	}},
	{"duplicate_window", 30, func(t *T) any {
		t.stream(streamConfig{Duplicates: t.d(2 * minute)})
		t.publish(jetstream.WithMsgID("1"))
		t.advance(minute)
		early := t.publish(jetstream.WithMsgID("1"))
		t.advance(2 * minute)
		return []uint64{early, t.publish(jetstream.WithMsgID("1"))}
	}},
	{"schedule_once", 150, func(t *T) any {
		t.scheduled("@at " + t.now().Add(t.d(10*minute)).UTC().Format(time.RFC3339Nano))
		t.advance(5 * minute)
		early := len(t.seen())
		t.advance(10 * minute)
		return []int{early, len(t.seen())}
	}},
	{"schedule_repeats", 100, func(t *T) any {
		t.scheduled("@every " + t.d(10*minute).String())
		t.advance(35 * minute)
		return len(t.seen())
	}},
}

func run(c testCase, url string, hub *nats.Conn) (result string) {
	defer func() {
		if failure := recover(); failure != nil {
			result = fmt.Sprint(failure)
		}
	}()
	if hub != nil {
		server := control(hub, "create", map[string]any{"start": starts[c.name]})
		defer control(hub, "delete", map[string]any{"server": server.Server})
		url = server.URL
	}
	nc := must(nats.Connect(url, nats.Timeout(20*second)))
	defer nc.Close()
	js := must(jetstream.New(nc, jetstream.WithDefaultTimeout(20*second)))
	return strings.Trim(fmt.Sprint(c.body(&T{name: c.name, url: url, scale: c.scale, isReal: hub == nil, nc: nc, js: js})), "[]")
}

func main() {
	url, mode := os.Args[1], os.Args[2]
	var hub *nats.Conn
	if mode != "real" {
		hub = must(nats.Connect(url, nats.Timeout(20*second)))
	}
	for range must(strconv.Atoi(os.Args[3])) {
		began, results := time.Now(), map[string]string{}
		var running sync.WaitGroup
		var lock sync.Mutex
		for _, c := range cases {
			running.Go(func() {
				result := run(c, url, hub)
				lock.Lock()
				defer lock.Unlock()
				results[c.name] = result
			})
			if mode == "sequential" {
				running.Wait()
			}
		}
		running.Wait()
		json.NewEncoder(os.Stdout).Encode(map[string]any{"seconds": time.Since(began).Seconds(), "results": results})
	}
}
