// The driver of jnats:
//   mvn -q dependency:copy-dependencies && javac -cp 'target/dependency/*' -d target Driver.java
//   refjs conform client --driver "java -XX:TieredStopAtLevel=1 -cp 'target:target/dependency/*' Driver"
// With the argument "legacy", it fetches from a pull subscription instead of a consumer context.

import static io.nats.client.support.JsonValueUtils.*;

import io.nats.client.*;
import io.nats.client.api.*;
import io.nats.client.support.JsonParser;
import io.nats.client.support.JsonValue;
import io.nats.client.support.Status;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

public class Driver implements ErrorListener, KeyValueWatcher {
  static final Duration TIMEOUT = Duration.ofSeconds(2);
  static final String SUPPORTS = """
      reconnect ack stream_info get_message list_streams list_consumers create_consumer delete_consumer purge_stream
      kv_delete kv_purge object_delete object_list object_watch subscribe.queue fetch.expires_ms fetch.keep
      ordered_push.heartbeat_ms ordered_push.new_only kv_watch.history kv_watch.start
      """;
  static final String SUPPORTS_CURRENT = """
      open_ordered fetch.max_bytes fetch.no_wait consume.expires_ms consume.heartbeat_ms consume.group
      ordered.expires_ms ordered.heartbeat_ms ordered.work_ms ordered.new_only drain_consumer.iterator
      """;
  static boolean isLegacy;
  static Message kept;
  Connection nc;
  BaseConsumerContext consumer;
  JetStreamSubscription pull;
  KeyValue kv;
  ObjectStore objects;
  AutoCloseable reading = () -> {};

  static void emit(String event, String field, Object value) {
    var json = value instanceof List<?> list
        ? new JsonValue(list.stream().map(each -> toJsonValue(each)).toArray(JsonValue[]::new))
        : new JsonValue((value instanceof byte[] bytes ? new String(bytes) : String.valueOf(value)).trim());
    System.out.println(new JsonValue(Map.of("event", new JsonValue(event), field, json)).toJson());
  }

  static MessageHandler handler(JsonValue in, boolean acks) {
    return message -> {
      Thread.sleep(readInteger(in, "work_ms", 0));
      emit("message", "data", message.getData());
      if (readBoolean(in, "keep")) kept = message;
      else if (acks) message.ack();
    };
  }

  void consume(BaseConsumerContext source, JsonValue in, boolean acks) throws Exception {
    if (isLegacy) throw new UnsupportedOperationException();
    // jnats asks for heartbeats at half the expiry.
    var options = ConsumeOptions.builder().expiresIn(readInteger(in, "expires_ms", 2000)).raiseStatusWarnings();
    if (in.map.containsKey("group")) options.group(readString(in, "group"));
    if (in.map.containsKey("batch")) options.batchSize(readInteger(in, "batch"));
    else options.batchBytes(readInteger(in, "max_bytes"));
    if (!readBoolean(in, "iterator")) {
      reading = source.consume(options.build(), handler(in, acks));
      return;
    }
    var messages = source.iterate(options.build());
    reading = messages;
    new Thread(() -> {
      try {
        while (!messages.isFinished()) {
          var message = messages.nextMessage(1000);
          if (message != null) handler(in, acks).onMessage(message);
          else if (messages.isStopped()) break;
          else Thread.sleep(50); // After a close, nextMessage returns at once.
        }
      } catch (Exception error) {
        emit("error", "data", error);
      }
      emit("end", "data", "");
    }).start();
  }

  /** Performs an operation, and returns the name and the value of its result's field. */
  Map.Entry<String, ?> perform(JsonValue in) throws Exception {
    String subject = readString(in, "subject"), stream = readString(in, "stream"), key = readString(in, "key");
    var name = readString(in, "consumer");
    var data = readString(in, "data", "").getBytes();
    switch (readString(in, "op")) {
      case "connect" -> nc = Nats.connect(Options.builder().server(readString(in, "url")).connectionTimeout(TIMEOUT)
          .reconnectWait(Duration.ofMillis(250)).maxReconnects(-1).pingInterval(Duration.ofSeconds(1)).maxPingsOut(3)
          .errorListener(this).connectionListener((connection, event) -> {
            if (connection == nc && event == ConnectionListener.Events.CLOSED) emit("closed", "data", "");
          }).build());
      case "reconnect" -> nc.forceReconnect();
      case "flush" -> nc.flush(TIMEOUT);
      case "drain" -> {
        if (!nc.drain(Duration.ofSeconds(5)).get()) throw new TimeoutException();
      }
      case "close" -> nc.close();
      case "send" -> nc.publish(subject, data);
      case "request" -> {
        var reply = nc.request(subject, data, TIMEOUT);
        if (reply == null) throw new TimeoutException();
        return Map.entry("data", reply.getData());
      }
      case "subscribe" -> {
        var dispatcher = nc.createDispatcher(handler(in, false));
        if (in.map.containsKey("queue")) dispatcher.subscribe(subject, readString(in, "queue"));
        else dispatcher.subscribe(subject);
        reading = () -> dispatcher.unsubscribe(subject);
      }
      case "stop" -> reading.close();
      case "publish" -> {
        var options = PublishOptions.builder().messageId(new String(data)).build();
        return Map.entry("seqs", List.of(nc.jetStream().publish(subject, data, options).getSeqno()));
      }
      case "publish_many" -> {
        var acks = new ArrayList<CompletableFuture<Long>>();
        for (var value : readStringList(in, "values")) {
          var ack = nc.jetStream().publishAsync(subject, value.getBytes()).orTimeout(2, TimeUnit.SECONDS);
          acks.add(ack.handle((done, error) -> done == null ? -1 : done.getSeqno()));
        }
        return Map.entry("seqs", acks.stream().map(CompletableFuture::join).toList());
      }
      case "open_consumer" -> {
        if (isLegacy) {
          pull = nc.jetStream().subscribe(subject, PullSubscribeOptions.bind(stream, name));
          reading = pull::unsubscribe;
        } else {
          consumer = nc.getConsumerContext(stream, name);
        }
      }
      case "open_ordered" -> consumer = openOrdered(in);
      case "fetch" -> fetch(in, handler(in, !(consumer instanceof OrderedConsumerContext)));
      case "ack" -> kept.ackSync(TIMEOUT);
      case "consume" -> consume(consumer, in, true);
      case "drain_consumer" -> ((MessageConsumer) reading).stop();
      case "ordered" -> consume(openOrdered(in), in, false);
      case "push" -> push(subject, handler(in, true), PushSubscribeOptions.bind(stream, name));
      case "ordered_push" -> {
        var config = ConsumerConfiguration.builder().flowControl(readInteger(in, "heartbeat_ms", 1000));
        if (readBoolean(in, "new_only")) config.deliverPolicy(DeliverPolicy.New);
        push(subject, handler(in, false), PushSubscribeOptions.builder().ordered(true).configuration(config.build()).build());
      }
      case "stream_info" -> {
        return Map.entry("data", nc.jetStreamManagement().getStreamInfo(stream).getStreamState().getMsgCount());
      }
      case "get_message" -> {
        return Map.entry("data", nc.jetStreamManagement().getMessage(stream, readLong(in, "seq")).getData());
      }
      case "list_streams" -> {
        return Map.entry("values", nc.jetStreamManagement().getStreamNames());
      }
      case "list_consumers" -> {
        return Map.entry("values", nc.jetStreamManagement().getConsumerNames(stream));
      }
      case "create_consumer" -> nc.jetStreamManagement().addOrUpdateConsumer(stream, ConsumerConfiguration.builder().durable(name).build());
      case "delete_consumer" -> nc.jetStreamManagement().deleteConsumer(stream, name);
      case "purge_stream" -> nc.jetStreamManagement().purgeStream(stream);
      case "open_bucket" -> kv = nc.keyValue(readString(in, "bucket"));
      case "kv_put" -> {
        return Map.entry("seqs", List.of(kv.put(key, data)));
      }
      case "kv_get" -> {
        var entry = kv.get(key);
        if (entry == null) throw new NoSuchElementException("the result is null");
        return Map.entry("data", entry.getValueAsString());
      }
      case "kv_create" -> kv.create(key, data);
      case "kv_update" -> kv.update(key, data, readLong(in, "revision"));
      case "kv_delete" -> kv.delete(key);
      case "kv_purge" -> kv.purge(key);
      case "kv_keys" -> {
        return Map.entry("values", kv.keys());
      }
      case "kv_history" -> {
        return Map.entry("values", kv.history(key).stream().map(KeyValueEntry::getValueAsString).toList());
      }
      case "kv_watch" -> {
        if (readBoolean(in, "updates_only")) reading = kv.watchAll(this, KeyValueWatchOption.UPDATES_ONLY);
        else if (readBoolean(in, "history")) reading = kv.watchAll(this, KeyValueWatchOption.INCLUDE_HISTORY);
        else reading = in.map.containsKey("start") ? kv.watchAll(this, readLong(in, "start")) : kv.watchAll(this);
      }
      case "open_objects" -> objects = nc.objectStore(readString(in, "bucket"));
      case "object_put" -> objects.put(key, data);
      case "object_get" -> {
        var content = new ByteArrayOutputStream();
        objects.get(key, content);
        return Map.entry("data", content);
      }
      case "object_delete" -> objects.delete(key);
      case "object_list" -> {
        return Map.entry("values", objects.getList().stream().map(ObjectInfo::getObjectName).toList());
      }
      case "object_watch" -> reading = objects.watch(new ObjectStoreWatcher() {
        public void watch(ObjectInfo info) { emit("message", "data", info.getObjectName()); }
        public void endOfData() {}
      });
      default -> throw new UnsupportedOperationException();
    }
    return Map.entry("data", "");
  }

  BaseConsumerContext openOrdered(JsonValue in) throws Exception {
    var config = new OrderedConsumerConfiguration();
    if (in.map.containsKey("start")) config.deliverPolicy(DeliverPolicy.ByStartSequence).startSequence(readLong(in, "start"));
    if (readBoolean(in, "new_only")) config.deliverPolicy(DeliverPolicy.New);
    return nc.getStreamContext(readString(in, "stream")).createOrderedConsumer(config);
  }

  void fetch(JsonValue in, MessageHandler handler) throws Exception {
    int batch = readInteger(in, "batch", 0), expiry = readInteger(in, "expires_ms", 2000);
    if (isLegacy) {
      var messages = readBoolean(in, "iterator") ? pull.iterate(batch, expiry) : pull.fetch(batch, expiry).iterator();
      while (messages.hasNext()) handler.onMessage(messages.next());
      return;
    }
    if (batch == 1) {
      var message = consumer.next(expiry);
      if (message != null) handler.onMessage(message);
      return;
    }
    var options = FetchConsumeOptions.builder().raiseStatusWarnings();
    if (batch > 0) options.maxMessages(batch);
    else options.maxBytes(readInteger(in, "max_bytes"));
    if (readBoolean(in, "no_wait")) options.noWait();
    else options.expiresIn(expiry);
    try (var messages = consumer.fetch(options.build())) {
      for (Message message; (message = messages.nextMessage()) != null; ) handler.onMessage(message);
    }
  }

  void push(String subject, MessageHandler handler, PushSubscribeOptions options) throws Exception {
    var dispatcher = nc.createDispatcher();
    var subscription = nc.jetStream().subscribe(subject, dispatcher, handler, false, options);
    reading = () -> dispatcher.unsubscribe(subscription);
  }

  public void watch(KeyValueEntry entry) { emit("message", "data", entry.getValue()); }
  public void endOfData() { emit("ready", "data", ""); }

  public void exceptionOccurred(Connection nc, Exception error) {
    if (!(error instanceof IOException)) emit("notice", "data", error);
  }
  public void heartbeatAlarm(Connection nc, JetStreamSubscription from, long streamSeq, long consumerSeq) { emit("error", "data", "heartbeat alarm"); }
  public void unhandledStatus(Connection nc, JetStreamSubscription from, Status status) { emit("error", "data", status); }
  public void pullStatusError(Connection nc, JetStreamSubscription from, Status status) { emit("error", "data", status); }
  public void pullStatusWarning(Connection nc, JetStreamSubscription from, Status status) {
    if (status.getCode() != 408) emit("error", "data", status); // The expiry of a request is routine.
  }

  public static void main(String[] arguments) throws Exception {
    var driver = new Driver();
    var input = new BufferedReader(new InputStreamReader(System.in));
    isLegacy = List.of(arguments).contains("legacy");
    var supports = (SUPPORTS + (isLegacy ? "fetch.iterator" : SUPPORTS_CURRENT)).trim().replaceAll("\\s+", "\",\"");
    System.out.printf("""
        {"event":"hello","data":"jnats %s","supports":["%s"],"reports":["end","ready","not_found"]}
        """, Nats.CLIENT_VERSION + (isLegacy ? ", older API" : ""), supports);
    for (String line; (line = input.readLine()) != null; ) {
      try {
        var result = driver.perform(JsonParser.parse(line));
        emit("done", result.getKey(), result.getValue());
      } catch (NoSuchElementException error) {
        emit("failed", "kind", "not_found");
      } catch (Exception error) {
        emit(error instanceof UnsupportedOperationException ? "unsupported" : "failed", "data", error);
      }
    }
    System.exit(0);
  }
}
