package main

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// currentAPI uses the package jetstream.
type currentAPI struct {
	js       jetstream.JetStream
	consumer jetstream.Consumer
	acks     bool
	drain    func()
	kept     jetstream.Msg
	kv       jetstream.KeyValue
	objects  jetstream.ObjectStore
}

const currentExtensions = `open_ordered fetch.no_wait consume.expires_ms consume.heartbeat_ms consume.group kv_watch.start
	ordered.expires_ms ordered.heartbeat_ms ordered.work_ms ordered.new_only drain_consumer.iterator`

var onError = jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { emit("error", err.Error()) })

func (a *currentAPI) open(in instruction) {
	var options []jetstream.JetStreamOpt
	options = append(options, jetstream.WithPublishAsyncTimeout(timeout))
	if in.MaxPending > 0 {
		options = append(options, jetstream.WithPublishAsyncMaxPending(in.MaxPending))
	}
	a.js = must(jetstream.New(nc, options...))
}

func (a *currentAPI) handler(in instruction) jetstream.MessageHandler {
	return func(msg jetstream.Msg) {
		deliver(msg.Data(), in)
		if in.Keep {
			a.kept = msg
		} else if a.acks {
			msg.Ack()
		}
	}
}

func (a *currentAPI) fetch(in instruction) {
	options := []jetstream.FetchOpt{jetstream.FetchMaxWait(milliseconds(in.ExpiresMs, timeout))}
	if in.HeartbeatMs > 0 {
		options = append(options, jetstream.FetchHeartbeat(milliseconds(in.HeartbeatMs, 0)))
	}
	var batch jetstream.MessageBatch
	switch {
	case in.NoWait:
		batch = must(a.consumer.FetchNoWait(in.Batch))
	case in.MaxBytes > 0:
		batch = must(a.consumer.FetchBytes(in.MaxBytes, options...))
	case in.Batch == 1:
		if msg, err := a.consumer.Next(options...); !errors.Is(err, nats.ErrTimeout) {
			a.handler(in)(must(msg, err))
		}
		return
	default:
		batch = must(a.consumer.Fetch(in.Batch, options...))
	}
	for msg := range batch.Messages() {
		a.handler(in)(msg)
	}
	check(batch.Error())
}

func (a *currentAPI) consume(in instruction) {
	type option interface {
		jetstream.PullConsumeOpt
		jetstream.PullMessagesOpt
	}
	options := []option{
		jetstream.PullMaxMessages(in.Batch),
		jetstream.PullExpiry(milliseconds(in.ExpiresMs, 4*time.Second)),
		jetstream.PullHeartbeat(milliseconds(in.HeartbeatMs, time.Second)),
	}
	if in.MaxBytes > 0 {
		options[0] = jetstream.PullMaxBytes(in.MaxBytes)
	}
	if in.Group != "" {
		options = append(options, jetstream.PullPriorityGroup(in.Group))
	}
	forCallback, forIterator := []jetstream.PullConsumeOpt{onError}, []jetstream.PullMessagesOpt{}
	for _, each := range options {
		forCallback, forIterator = append(forCallback, each), append(forIterator, each)
	}
	if !in.Iterator {
		a.follow(must(a.consumer.Consume(a.handler(in), forCallback...)))
		return
	}
	messages := must(a.consumer.Messages(forIterator...))
	stopReading, a.drain = func() error { messages.Stop(); return nil }, messages.Drain
	go func() {
		for {
			if msg, err := messages.Next(); err == nil {
				a.handler(in)(msg)
			} else if emit("error", err.Error()); errors.Is(err, jetstream.ErrMsgIteratorClosed) {
				emit("end", "")
				return
			} else {
				time.Sleep(250 * time.Millisecond)
			}
		}
	}()
}

func (a *currentAPI) follow(consuming jetstream.ConsumeContext) {
	stopReading, a.drain = func() error { consuming.Stop(); return nil }, consuming.Drain
	go func() { <-consuming.Closed(); emit("end", "") }()
}

func (a *currentAPI) openOrdered(ctx context.Context, in instruction) {
	config := jetstream.OrderedConsumerConfig{OptStartSeq: in.Start}
	if in.Start > 0 {
		config.DeliverPolicy = jetstream.DeliverByStartSequencePolicy
	} else if in.NewOnly {
		config.DeliverPolicy = jetstream.DeliverNewPolicy
	}
	a.consumer = must(a.js.OrderedConsumer(ctx, in.Stream, config))
}

func (a *currentAPI) watch(in instruction) {
	var options []jetstream.WatchOpt
	if in.UpdatesOnly {
		options = append(options, jetstream.UpdatesOnly())
	}
	if in.History {
		options = append(options, jetstream.IncludeHistory())
	}
	if in.Start > 0 {
		options = append(options, jetstream.ResumeFromRevision(in.Start))
	}
	watcher := must(a.kv.WatchAll(context.Background(), options...))
	stopReading = watcher.Stop
	go func() {
		for entry := range watcher.Updates() {
			if entry == nil {
				emit("ready", "")
			} else {
				emit("message", entry.Value())
			}
		}
		emit("end", "")
	}()
}

func (a *currentAPI) perform(ctx context.Context, in instruction, result *event) {
	data := []byte(in.Data)
	stream := func() jetstream.Stream { return must(a.js.Stream(ctx, in.Stream)) }
	switch in.Op {
	case "publish":
		result.Seqs = []int{int(must(a.js.Publish(ctx, in.Subject, data, jetstream.WithMsgID(in.Data))).Sequence)}
	case "publish_many":
		var futures []jetstream.PubAckFuture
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
		a.consumer, a.acks = must(a.js.Consumer(ctx, in.Stream, in.Consumer)), true
	case "open_ordered":
		a.openOrdered(ctx, in)
	case "fetch":
		a.fetch(in)
	case "ack":
		check(a.kept.DoubleAck(ctx))
	case "consume":
		a.consume(in)
	case "drain_consumer":
		a.drain()
	case "ordered":
		a.openOrdered(ctx, in)
		a.consume(in)
	case "push":
		a.acks = true
		a.follow(must(must(a.js.PushConsumer(ctx, in.Stream, in.Consumer)).Consume(a.handler(in), onError)))
	case "ordered_push": // Only the older API has it.
		legacy := &legacyAPI{}
		legacy.open(in)
		legacy.subscribe(in)
	case "stream_info":
		result.Data = strconv.FormatUint(stream().CachedInfo().State.Msgs, 10)
	case "get_message":
		result.Data = string(must(stream().GetMsg(ctx, in.Seq)).Data)
	case "list_streams":
		lister := a.js.StreamNames(ctx)
		result.Values = collect(lister.Name())
		check(lister.Err())
	case "list_consumers":
		lister := stream().ConsumerNames(ctx)
		result.Values = collect(lister.Name())
		check(lister.Err())
	case "create_consumer":
		must(a.js.CreateOrUpdateConsumer(ctx, in.Stream, jetstream.ConsumerConfig{Durable: in.Consumer}))
	case "delete_consumer":
		check(a.js.DeleteConsumer(ctx, in.Stream, in.Consumer))
	case "purge_stream":
		check(stream().Purge(ctx))
	case "open_bucket":
		a.kv = must(a.js.KeyValue(ctx, in.Bucket))
	case "kv_put":
		result.Seqs = []int{int(must(a.kv.Put(ctx, in.Key, data)))}
	case "kv_get":
		result.Data = string(must(a.kv.Get(ctx, in.Key)).Value())
	case "kv_create":
		must(a.kv.Create(ctx, in.Key, data))
	case "kv_update":
		must(a.kv.Update(ctx, in.Key, data, in.Revision))
	case "kv_delete":
		check(a.kv.Delete(ctx, in.Key))
	case "kv_purge":
		check(a.kv.Purge(ctx, in.Key))
	case "kv_keys":
		if in.Iterator {
			result.Values = collect(must(a.kv.ListKeys(ctx)).Keys())
			check(ctx.Err()) // The lister has no error of its own.
		} else {
			result.Values = must(a.kv.Keys(ctx))
		}
	case "kv_history":
		for _, entry := range must(a.kv.History(ctx, in.Key)) {
			result.Values = append(result.Values, string(entry.Value()))
		}
	case "kv_watch":
		a.watch(in)
	case "open_objects":
		a.objects = must(a.js.ObjectStore(ctx, in.Bucket))
	case "object_put":
		must(a.objects.PutBytes(ctx, in.Key, data))
	case "object_get":
		result.Data = must(a.objects.GetString(ctx, in.Key))
	case "object_delete":
		check(a.objects.Delete(ctx, in.Key))
	case "object_list":
		for _, info := range must(a.objects.List(ctx)) {
			result.Values = append(result.Values, info.Name)
		}
	case "object_watch":
		watcher := must(a.objects.Watch(context.Background()))
		stopReading = watcher.Stop
		go watchObjects(watcher.Updates(), func(info *jetstream.ObjectInfo) string { return info.Name })
	default:
		result.Event = "unsupported"
	}
}
