package main

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

// legacyAPI uses nats.JetStreamContext, which is older than the package jetstream.
type legacyAPI struct {
	js      nats.JetStreamContext
	pull    *nats.Subscription
	kept    *nats.Msg
	kv      nats.KeyValue
	objects nats.ObjectStore
}

const legacyExtensions = `fetch.iterator push.iterator ordered_push.iterator ordered_push.heartbeat_ms ordered_push.new_only`

func (a *legacyAPI) open(in instruction) {
	options := []nats.JSOpt{nats.MaxWait(timeout)}
	options = append(options, nats.PublishAsyncTimeout(timeout))
	if in.MaxPending > 0 {
		options = append(options, nats.PublishAsyncMaxPending(in.MaxPending))
	}
	a.js = must(nc.JetStream(options...))
}

func (a *legacyAPI) fetch(in instruction) {
	handle := func(msg *nats.Msg) {
		emit("message", msg.Data)
		if a.kept = msg; !in.Keep {
			msg.Ack()
		}
	}
	options := []nats.PullOpt{nats.MaxWait(milliseconds(in.ExpiresMs, timeout))}
	if in.HeartbeatMs > 0 {
		options = append(options, nats.PullHeartbeat(milliseconds(in.HeartbeatMs, 0)))
	}
	if in.MaxBytes > 0 {
		in.Batch, options = 100, append(options, nats.PullMaxBytes(in.MaxBytes))
	}
	var err error
	if in.Iterator {
		batch := must(a.pull.FetchBatch(in.Batch, options...))
		for msg := range batch.Messages() {
			handle(msg)
		}
		err = batch.Error()
	} else {
		var messages []*nats.Msg
		messages, err = a.pull.Fetch(in.Batch, options...)
		for _, msg := range messages {
			handle(msg)
		}
	}
	if !errors.Is(err, nats.ErrTimeout) && !errors.Is(err, context.DeadlineExceeded) { // These stand for an empty batch.
		check(err)
	}
}

func (a *legacyAPI) subscribe(in instruction) {
	options := []nats.SubOpt{nats.OrderedConsumer(), nats.IdleHeartbeat(milliseconds(in.HeartbeatMs, time.Second))}
	if in.Op == "push" {
		options = []nats.SubOpt{nats.Bind(in.Stream, in.Consumer)}
	} else if in.NewOnly {
		options = append(options, nats.DeliverNew())
	}
	if in.Iterator {
		subscription = must(a.js.SubscribeSync(in.Subject, options...))
		go iterate(subscription, in)
	} else {
		subscription = must(a.js.Subscribe(in.Subject, func(msg *nats.Msg) { deliver(msg.Data, in) }, options...))
	}
	stopReading = subscription.Unsubscribe
}

// takeError returns the error that a watcher has kept for its reader.
func takeError(watcher any) error {
	if source, ok := watcher.(interface{ Error() <-chan error }); ok {
		select {
		case err := <-source.Error():
			return err
		default:
		}
	}
	return nil
}

func (a *legacyAPI) watch(in instruction) {
	var options []nats.WatchOpt
	if in.UpdatesOnly {
		options = append(options, nats.UpdatesOnly())
	}
	if in.History {
		options = append(options, nats.IncludeHistory())
	}
	watcher := must(a.kv.WatchAll(options...))
	stopReading = watcher.Stop
	go func() {
		for entry := range watcher.Updates() {
			if entry == nil {
				emit("ready", "")
			} else {
				emit("message", entry.Value())
			}
		}
		if err := takeError(watcher); err != nil {
			emit("error", err.Error())
		}
		emit("end", "")
	}()
}

func (a *legacyAPI) perform(ctx context.Context, in instruction, result *event) {
	data := []byte(in.Data)
	switch in.Op {
	case "publish":
		result.Seqs = []int{int(must(a.js.Publish(in.Subject, data, nats.MsgId(in.Data))).Sequence)}
	case "publish_many":
		var futures []nats.PubAckFuture
		for _, value := range in.Values {
			futures = append(futures, must(a.js.PublishAsync(in.Subject, []byte(value))))
		}
		if in.Settle {
			ctx = context.Background()
		}
		if in.Complete {
			<-a.js.PublishAsyncComplete()
		}
		for _, future := range futures {
			seq := -1
			select {
			case ack := <-future.Ok():
				seq = int(ack.Sequence)
			case <-future.Err():
			case <-ctx.Done():
			}
			result.Seqs = append(result.Seqs, seq)
		}
	case "publish_complete":
		await(ctx, a.js.PublishAsyncComplete())
	case "open_consumer":
		a.pull = must(a.js.PullSubscribe(in.Subject, in.Consumer, nats.Bind(in.Stream, in.Consumer)))
		stopReading = a.pull.Unsubscribe
	case "fetch":
		a.fetch(in)
	case "ack":
		check(a.kept.AckSync(nats.AckWait(timeout)))
	case "push", "ordered_push":
		a.subscribe(in)
	case "stream_info":
		result.Data = strconv.FormatUint(must(a.js.StreamInfo(in.Stream)).State.Msgs, 10)
	case "get_message":
		result.Data = string(must(a.js.GetMsg(in.Stream, in.Seq)).Data)
	case "list_streams":
		result.Values = collect(a.js.StreamNames())
	case "list_consumers":
		result.Values = collect(a.js.ConsumerNames(in.Stream))
	case "create_consumer":
		must(a.js.AddConsumer(in.Stream, &nats.ConsumerConfig{Durable: in.Consumer, AckPolicy: nats.AckExplicitPolicy}))
	case "delete_consumer":
		check(a.js.DeleteConsumer(in.Stream, in.Consumer))
	case "purge_stream":
		check(a.js.PurgeStream(in.Stream))
	case "open_bucket":
		a.kv = must(a.js.KeyValue(in.Bucket))
	case "kv_put":
		result.Seqs = []int{int(must(a.kv.Put(in.Key, data)))}
	case "kv_get":
		result.Data = string(must(a.kv.Get(in.Key)).Value())
	case "kv_create":
		must(a.kv.Create(in.Key, data))
	case "kv_update":
		must(a.kv.Update(in.Key, data, in.Revision))
	case "kv_delete":
		check(a.kv.Delete(in.Key))
	case "kv_purge":
		check(a.kv.Purge(in.Key))
	case "kv_keys":
		if in.Iterator {
			lister := must(a.kv.ListKeys())
			result.Values = collect(lister.Keys())
			check(takeError(lister))
		} else {
			result.Values = must(a.kv.Keys())
		}
	case "kv_history":
		for _, entry := range must(a.kv.History(in.Key)) {
			result.Values = append(result.Values, string(entry.Value()))
		}
	case "kv_watch":
		a.watch(in)
	case "open_objects":
		a.objects = must(a.js.ObjectStore(in.Bucket))
	case "object_put":
		must(a.objects.PutBytes(in.Key, data))
	case "object_get":
		result.Data = must(a.objects.GetString(in.Key))
	case "object_delete":
		check(a.objects.Delete(in.Key))
	case "object_list":
		for _, info := range must(a.objects.List()) {
			result.Values = append(result.Values, info.Name)
		}
	case "object_watch":
		watcher := must(a.objects.Watch())
		stopReading = watcher.Stop
		go watchObjects(watcher.Updates(), func(info *nats.ObjectInfo) string { return info.Name })
	default:
		result.Event = "unsupported"
	}
}
