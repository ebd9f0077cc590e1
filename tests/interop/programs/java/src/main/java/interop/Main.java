package interop;

import io.nats.client.*;
import io.nats.client.api.*;
import io.nats.client.impl.Headers;
import io.nats.client.impl.NatsMessage;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.FileInputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import javax.net.ssl.*;

/**
 * Scenarios of the official Java client.
 *
 * <p>{@code Main SCENARIO} connects as the environment says, prints what it saw, a fact a line, and then {@code done}.
 * The lines hold nothing that may differ between two runs: both servers must print the same.
 */
public final class Main {
  private static final Duration PATIENCE = Duration.ofSeconds(5);

  private static void say(Object... facts) {
    StringJoiner line = new StringJoiner(" ");
    for (Object fact : facts) {
      line.add(String.valueOf(fact));
    }
    System.out.println(line);
  }

  private interface Work {
    void run() throws Exception;
  }

  private static String refusal(Work work) {
    try {
      work.run();
      return "none";
    } catch (Exception error) {
      return error.getMessage();
    }
  }

  private static String text(byte[] data) {
    return data == null ? "null" : new String(data);
  }

  private static String env(String name) {
    String value = System.getenv(name);
    return value == null ? "" : value;
  }

  private static Options.Builder options() throws Exception {
    Options.Builder options =
        new Options.Builder().server(env("NATS_URL")).connectionTimeout(PATIENCE).errorListener(new ErrorListener() {});
    if (!env("NATS_USER").isEmpty()) {
      options.userInfo(env("NATS_USER"), env("NATS_PASSWORD"));
    }
    if (!env("NATS_TOKEN").isEmpty()) {
      options.token(env("NATS_TOKEN").toCharArray());
    }
    if (!env("NATS_NKEY").isEmpty()) {
      char[] seed = Files.readString(Path.of(env("NATS_NKEY"))).trim().toCharArray();
      options.authHandler(loadSigner(Nats.staticCredentials(null, seed)));
    }
    if (!env("NATS_CREDS").isEmpty()) {
      options.authHandler(loadSigner(Nats.credentials(env("NATS_CREDS"))));
    }
    if (!env("NATS_CA").isEmpty()) {
      options.sslContext(tls());
      if (!env("NATS_TLS_FIRST").isEmpty()) {
        options.tlsFirst();
      }
    }
    return options;
  }

  /** The first signature loads a library. On a busy machine, that takes longer than a server waits for a login. */
  private static AuthHandler loadSigner(AuthHandler handler) {
    handler.sign(new byte[1]);
    return handler;
  }

  private static SSLContext tls() throws Exception {
    CertificateFactory certificates = CertificateFactory.getInstance("X.509");
    KeyStore trusted = KeyStore.getInstance(KeyStore.getDefaultType());
    trusted.load(null, null);
    trusted.setCertificateEntry("ca", certificates.generateCertificate(new FileInputStream(env("NATS_CA"))));
    TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(trusted);
    KeyManager[] keys = null;
    if (!env("NATS_CERT").isEmpty()) {
      Certificate own = certificates.generateCertificate(new FileInputStream(env("NATS_CERT")));
      String pem = Files.readString(Path.of(env("NATS_KEY"))).replaceAll("-----[A-Z ]+-----", "").replaceAll("\\s", "");
      PKCS8EncodedKeySpec spec = new PKCS8EncodedKeySpec(Base64.getDecoder().decode(pem));
      KeyStore ours = KeyStore.getInstance(KeyStore.getDefaultType());
      ours.load(null, null);
      ours.setKeyEntry("own", KeyFactory.getInstance("EC").generatePrivate(spec), new char[0], new Certificate[] {own});
      KeyManagerFactory factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
      factory.init(ours, new char[0]);
      keys = factory.getKeyManagers();
    }
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(keys, trust.getTrustManagers(), null);
    return context;
  }

  // -- core ----------------------------------------------------------------------------------------------------------

  private static void core(Connection nc) throws Exception {
    Subscription all = nc.subscribe("greet.*");
    nc.publish("greet.plain", "hello".getBytes());
    Headers headers = new Headers().add("Who", "world");
    nc.publish(NatsMessage.builder().subject("greet.headers").headers(headers).data("hello").build());
    nc.publish("greet.empty", null);
    for (int i = 0; i < 3; i++) {
      Message m = all.nextMessage(PATIENCE);
      say("got", m.getSubject(), text(m.getData()), m.hasHeaders() ? m.getHeaders().get("Who") : "no header");
    }

    AtomicInteger[] workers = {new AtomicInteger(), new AtomicInteger(), new AtomicInteger()};
    CountDownLatch finished = new CountDownLatch(60);
    for (AtomicInteger worker : workers) {
      nc.createDispatcher(
              m -> {
                worker.incrementAndGet();
                finished.countDown();
              })
          .subscribe("work", "workers");
    }
    nc.flush(PATIENCE);
    for (int i = 0; i < 60; i++) {
      nc.publish("work", String.valueOf(i).getBytes());
    }
    boolean all60 = finished.await(5, TimeUnit.SECONDS);
    say("queue", all60, Arrays.stream(workers).allMatch(worker -> worker.get() > 0));

    nc.createDispatcher(
            m -> nc.publish(m.getReplyTo(), String.valueOf(2 * Integer.parseInt(text(m.getData()))).getBytes()))
        .subscribe("double");
    say("request", text(nc.request("double", "21".getBytes(), PATIENCE).getData()));
    say("no responders", refusal(() -> nc.request("nobody.there", null).get(5, TimeUnit.SECONDS)));
    Subscription limited = nc.subscribe("limited");
    limited.unsubscribe(2);
    for (int i = 0; i < 5; i++) {
      nc.publish("limited", null);
    }
    nc.flush(PATIENCE);
    say("auto-unsubscribe", limited.nextMessage(PATIENCE) != null, limited.nextMessage(PATIENCE) != null, limited.isActive());
    ServerInfo info = nc.getServerInfo();
    say("info", info.getVersion(), info.isHeadersSupported(), info.getMaxPayload(), info.isJetStreamAvailable());
    say("too large", refusal(() -> nc.publish("big", new byte[(int) nc.getMaxPayload() + 1])));
    Subscription drained = nc.subscribe("drained");
    nc.publish("drained", "last".getBytes());
    CompletableFuture<Boolean> drain = nc.drain(PATIENCE);
    say("drain", text(drained.nextMessage(PATIENCE).getData()), drain.get(5, TimeUnit.SECONDS), nc.getStatus());
  }

  // -- JetStream -----------------------------------------------------------------------------------------------------

  private static void streams(Connection nc) throws Exception {
    JetStreamManagement jsm = nc.jetStreamManagement(JetStreamOptions.builder().requestTimeout(PATIENCE).build());
    JetStream js = nc.jetStream(JetStreamOptions.builder().requestTimeout(PATIENCE).build());
    StreamInfo created =
        jsm.addStream(
            StreamConfiguration.builder()
                .name("ORDERS")
                .subjects("orders.>")
                .storageType(StorageType.Memory)
                .duplicateWindow(Duration.ofMinutes(1))
                .build());
    StreamConfiguration config = created.getConfiguration();
    say("config", config.getRetentionPolicy(), config.getDiscardPolicy(), config.getMaxMsgs(), config.getReplicas());
    PublishOptions once = PublishOptions.builder().messageId("one").build();
    say("first", js.publish("orders.eu", "a".getBytes(), once).getSeqno());
    PublishAck again = js.publish("orders.eu", "a".getBytes(), once);
    say("again", again.getSeqno(), again.isDuplicate());
    for (int i = 2; i <= 20; i++) {
      js.publish(i % 2 == 1 ? "orders.eu" : "orders.us", String.valueOf(i).getBytes());
    }
    PublishOptions third = PublishOptions.builder().expectedLastSequence(3).build();
    say("expected", refusal(() -> js.publish("orders.eu", null, third)));
    PublishOptions other = PublishOptions.builder().expectedStream("OTHER").build();
    say("wrong stream", refusal(() -> js.publish("orders.eu", null, other)));
    say("nowhere", refusal(() -> js.publish("elsewhere", null)));
    StreamState state = jsm.getStreamInfo("ORDERS", StreamInfoOptions.allSubjects()).getStreamState();
    say("state", state.getMsgCount(), state.getFirstSequence(), state.getLastSequence(), new TreeMap<>(state.getSubjectMap()));
    MessageInfo last = jsm.getLastMessage("ORDERS", "orders.us");
    say("last", last.getSeq(), last.getSubject(), text(last.getData()));
    say("deleted", jsm.deleteMessage("ORDERS", 5), refusal(() -> jsm.getMessage("ORDERS", 5)));
    say("purged", jsm.purgeStream("ORDERS", PurgeOptions.builder().subject("orders.us").keep(2).build()).getPurged());

    jsm.addOrUpdateConsumer(
        "ORDERS", ConsumerConfiguration.builder().durable("W").filterSubject("orders.eu").maxDeliver(3).build());
    ConsumerContext worker = nc.getStreamContext("ORDERS").getConsumerContext("W");
    List<Message> batch = new ArrayList<>();
    try (FetchConsumer fetch = worker.fetch(FetchConsumeOptions.builder().maxMessages(4).expiresIn(2000).build())) {
      for (Message m = fetch.nextMessage(); m != null; m = fetch.nextMessage()) {
        say("fetched", m.metaData().streamSequence(), m.getSubject(), m.metaData().deliveredCount());
        batch.add(m);
      }
    }
    batch.get(0).ack();
    batch.get(1).nak();
    batch.get(2).term();
    batch.get(3).ackSync(PATIENCE);
    Message back = worker.next(PATIENCE);
    say("redelivered", back.metaData().streamSequence(), back.metaData().deliveredCount());
    back.ackSync(PATIENCE);
    int count = 0;
    try (IterableConsumer rest = worker.iterate()) {
      for (long pending = 1; pending > 0; count++) {
        Message m = rest.nextMessage(PATIENCE);
        m.ackSync(PATIENCE);
        pending = m.metaData().pendingCount();
      }
    }
    say("consumed", count);
    ConsumerInfo after = worker.getConsumerInfo();
    say("after", after.getNumPending(), after.getNumAckPending(), after.getAckFloor().getStreamSequence());
    OrderedConsumerConfiguration lastEach =
        new OrderedConsumerConfiguration().deliverPolicy(DeliverPolicy.LastPerSubject).filterSubject("orders.>");
    try (IterableConsumer ordered = nc.getStreamContext("ORDERS").createOrderedConsumer(lastEach).iterate()) {
      say("ordered", text(ordered.nextMessage(PATIENCE).getData()), text(ordered.nextMessage(PATIENCE).getData()));
    }
    JetStreamSubscription push =
        js.subscribe("orders.eu", PushSubscribeOptions.builder().stream("ORDERS").durable("P").build());
    Message pushed = push.nextMessage(PATIENCE);
    pushed.ackSync(PATIENCE);
    say("pushed", text(pushed.getData()), pushed.metaData().pendingCount());
    push.unsubscribe();
    JetStreamSubscription inOrder = js.subscribe("orders.eu", PushSubscribeOptions.builder().ordered(true).build());
    say("ordered push", text(inOrder.nextMessage(PATIENCE).getData()));
    inOrder.unsubscribe();

    jsm.addStream(
        StreamConfiguration.builder().name("JOBS").subjects("jobs").retentionPolicy(RetentionPolicy.WorkQueue).build());
    js.publish("jobs", "j1".getBytes());
    jsm.addOrUpdateConsumer("JOBS", ConsumerConfiguration.builder().durable("J").build());
    Message job = nc.getConsumerContext("JOBS", "J").next(PATIENCE);
    job.ackSync(PATIENCE);
    say("work queue", text(job.getData()), jsm.getStreamInfo("JOBS").getStreamState().getMsgCount());
    ConsumerConfiguration second = ConsumerConfiguration.builder().durable("K").build();
    say("second worker", refusal(() -> jsm.addOrUpdateConsumer("JOBS", second)));
    say("names", new TreeSet<>(jsm.getStreamNames()));
    say("missing", refusal(() -> jsm.getStreamInfo("NOPE")));
    StreamConfiguration overlapping = StreamConfiguration.builder().name("BAD").subjects("orders.eu").build();
    say("bad", refusal(() -> jsm.addStream(overlapping)));
    say("account", jsm.getAccountStatistics().getStreams());
    say("gone", jsm.deleteConsumer("ORDERS", "W"), jsm.deleteStream("ORDERS"));
  }

  private static void kv(Connection nc) throws Exception {
    KeyValueManagement management = nc.keyValueManagement();
    management.create(KeyValueConfiguration.builder().name("CONF").maxHistoryPerKey(3).build());
    KeyValue bucket = nc.keyValue("CONF");
    say("put", bucket.put("a", "1"), bucket.put("a", "2"), bucket.put("b", "x"));
    say("create", refusal(() -> bucket.create("a", null)), bucket.create("c", "new".getBytes()));
    say("update", bucket.update("a", "3".getBytes(), 2), refusal(() -> bucket.update("a", "4".getBytes(), 1)));
    KeyValueEntry entry = bucket.get("a");
    say("get", entry.getValueAsString(), entry.getRevision(), entry.getOperation());
    bucket.delete("b");
    say("deleted", bucket.get("b"));
    for (KeyValueEntry e : bucket.history("a")) {
      say("history", e.getRevision(), e.getOperation(), e.getValueAsString());
    }
    LinkedBlockingQueue<String> watched = new LinkedBlockingQueue<>();
    KeyValueWatcher watcher =
        new KeyValueWatcher() {
          @Override
          public void watch(KeyValueEntry e) {
            watched.add(e.getKey() + "@" + e.getRevision() + " " + e.getOperation());
          }

          @Override
          public void endOfData() {
            watched.add("end of data");
          }
        };
    bucket.watchAll(watcher);
    for (int i = 0; i < 4; i++) {
      say("watch", watched.poll(5, TimeUnit.SECONDS));
    }
    bucket.purge("a");
    say("keys", new TreeSet<>(bucket.keys()));
    say("status", bucket.getStatus().getEntryCount(), bucket.getStatus().getMaxHistoryPerKey());
    management.delete("CONF");
    say("buckets", management.getBucketNames());
  }

  private static void object(Connection nc) throws Exception {
    nc.objectStoreManagement().create(ObjectStoreConfiguration.builder("FILES").build());
    ObjectStore store = nc.objectStore("FILES");
    byte[] data = new byte[300_000];
    for (int i = 0; i < data.length; i++) {
      data[i] = (byte) (i % 251);
    }
    ObjectInfo info = store.put(ObjectMeta.objectName("big"), new ByteArrayInputStream(data));
    say("put", info.getSize(), info.getChunks(), info.getDigest());
    ByteArrayOutputStream back = new ByteArrayOutputStream();
    store.get("big", back);
    say("get", Arrays.equals(data, back.toByteArray()));
    store.put("small", "hello".getBytes());
    say("list", store.getList().stream().map(ObjectInfo::getObjectName).sorted().toList());
    store.delete("small");
    say("delete", refusal(() -> store.get("small", new ByteArrayOutputStream())));
    say("sealed", store.seal().isSealed(), !refusal(() -> store.put("late", "x".getBytes())).equals("none"));
  }

  // -- connecting ----------------------------------------------------------------------------------------------------

  private static String echo(Connection nc) throws Exception {
    Subscription inbox = nc.subscribe("open.echo");
    nc.publish("open.echo", "back".getBytes());
    return text(inbox.nextMessage(PATIENCE).getData());
  }

  private static void identity(Connection nc) throws Exception {
    say("echo", echo(nc));
    String answer = text(nc.request("$SYS.REQ.USER.INFO", null, PATIENCE).getData());
    say("user", answer.substring(answer.indexOf("\"data\"")));
  }

  private static void refused() throws Exception {
    Options options = options().noReconnect().build();
    say("refused", refusal(() -> Nats.connect(options)));
  }

  private static void permissions() throws Exception {
    LinkedBlockingQueue<String> errors = new LinkedBlockingQueue<>();
    ErrorListener listener =
        new ErrorListener() {
          @Override
          public void errorOccurred(Connection connection, String error) {
            errors.add(error);
          }
        };
    try (Connection nc = Nats.connect(options().errorListener(listener).build())) {
      nc.subscribe("secret.x");
      nc.publish("secret.y", null);
      say("error", errors.poll(5, TimeUnit.SECONDS));
      say("error", errors.poll(5, TimeUnit.SECONDS));
      say("allowed", echo(nc));
    }
  }

  private static void reconnect() throws Exception {
    CountDownLatch back = new CountDownLatch(1);
    ConnectionListener listener =
        (connection, event) -> {
          if (event == ConnectionListener.Events.RESUBSCRIBED) {
            back.countDown();
          }
        };
    Options options =
        options().reconnectWait(Duration.ofMillis(100)).maxReconnects(100).connectionListener(listener).build();
    try (Connection nc = Nats.connect(options)) {
      Subscription again = nc.subscribe("again");
      nc.publish("again", null);
      say("seen", again.nextMessage(PATIENCE) != null);
      ask("restart");
      say("reconnected", back.await(20, TimeUnit.SECONDS));
      nc.publish("again", null);
      say("seen again", again.nextMessage(PATIENCE) != null);
    }
  }

  /** Lets the runner do something, and waits for its word. */
  private static void ask(String what) {
    say("ask", what);
    new Scanner(System.in).nextLine();
  }

  private interface Scenario {
    void run(Connection nc) throws Exception;
  }

  public static void main(String[] arguments) throws Exception {
    Map<String, Scenario> scenarios =
        Map.of("core", Main::core, "streams", Main::streams, "kv", Main::kv, "object", Main::object, "identity", Main::identity);
    switch (arguments[0]) {
      case "refused" -> refused();
      case "permissions" -> permissions();
      case "reconnect" -> reconnect();
      case "websocket" -> {
        try (Connection nc = Nats.connect(options().server(env("NATS_WS_URL")).build())) {
          core(nc);
        }
      }
      default -> {
        try (Connection nc = Nats.connect(options().build())) {
          scenarios.get(arguments[0]).run(nc);
        }
      }
    }
    say("done");
    System.exit(0);
  }

  private Main() {}
}
