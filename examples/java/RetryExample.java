// Run the following. The command `refjs` must be on PATH.
//   mvn -q dependency:copy-dependencies
//   javac -cp 'target/dependency/*' -d target *.java ../../testkits/java/src/main/java/refjs/TestServer.java
//   java -cp 'target:target/dependency/*' RetryExample

import io.nats.client.Connection;
import io.nats.client.ConsumeOptions;
import io.nats.client.Message;
import io.nats.client.MessageHandler;
import io.nats.client.Nats;
import io.nats.client.api.ConsumerConfiguration;
import io.nats.client.api.StreamConfiguration;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import refjs.TestServer;

public class RetryExample {
  /** Starts a worker, and returns the number of its deliveries. */
  static AtomicInteger openShop(TestServer server, Connection nc, MessageHandler handler) throws Exception {
    return openShop(server, nc, handler, ConsumeOptions.DEFAULT_CONSUME_OPTIONS);
  }

  static AtomicInteger openShop(TestServer server, Connection nc, MessageHandler handler, ConsumeOptions options)
      throws Exception {
    var orders = StreamConfiguration.builder().name("ORDERS").subjects("orders").replicas(server.urls.length);
    var billing = ConsumerConfiguration.builder().durable("billing").ackWait(Duration.ofMinutes(10)).maxDeliver(3);
    var runs = new AtomicInteger();
    nc.jetStreamManagement().addStream(orders.build());
    nc.getStreamContext("ORDERS").createOrUpdateConsumer(billing.build()).consume(options, message -> {
      runs.incrementAndGet();
      handler.onMessage(message);
    });
    return runs;
  }

  static void expectCount(Number actual, int expected) {
    if (actual.intValue() != expected) {
      throw new AssertionError("the handler ran " + actual + " times, expected " + expected);
    }
  }

  static void lostAckCausesOneRedelivery(TestServer server) throws Exception {
    try (var nc = Nats.connect(server.url)) {
      var runs = openShop(server, nc, Message::ack);

      server.perform("fault", Map.of("action", "drop", "on", "ack", "nth", 1));
      nc.jetStream().publish("orders", "order 1".getBytes());
      server.advance(Duration.ofHours(1));

      expectCount(runs, 2);
    }
  }

  static void failingOrderReachesTheDeadLetterHandler(TestServer server) throws Exception {
    try (var nc = Nats.connect(server.url)) {
      openShop(server, nc, message -> message.nakWithDelay(Duration.ofMinutes(1)));
      var deadLetters = new AtomicInteger();
      nc.createDispatcher().subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>", advisory -> {
        Thread.sleep(20);
        deadLetters.incrementAndGet();
      });

      nc.jetStream().publish("orders", "order 1".getBytes());
      server.advance(Duration.ofHours(1));

      expectCount(deadLetters, 1);
    }
  }

  static void slowHandlerRunsOnce(TestServer server) throws Exception {
    try (var nc = Nats.connect(server.url)) {
      openShop(server, nc, message -> {
        try (var hold = server.hold("billing")) {
          Thread.sleep(250);
          message.ack();
        }
      });

      nc.jetStream().publish("orders", "order 1".getBytes());
      server.advance(Duration.ofHours(1));

      expectCount(nc.jetStreamManagement().getConsumerInfo("ORDERS", "billing").getDelivered().getConsumerSequence(), 1);
    }
  }

  static void workerContinuesAfterTheLeaderIsKilled(TestServer server) throws Exception {
    try (var nc = Nats.connect(server.url)) {
      var runs = openShop(server, nc, Message::ack, ConsumeOptions.builder().expiresIn(1000).build());
      nc.jetStream().publish("orders", "order 1".getBytes());
      server.advance(Duration.ofSeconds(1));

      server.perform("kill", Map.of("target", "leader", "stream", "ORDERS"));
      server.advance(Duration.ofSeconds(15));
      nc.jetStream().publish("orders", "order 2".getBytes());
      // The leader took the pull request with it. The client pulls again after missed heartbeats, which take real time.
      for (int polls = 0; runs.get() < 2 && polls < 1200; polls++) Thread.sleep(50);

      expectCount(runs, 2);
    }
  }

  public static void main(String[] arguments) throws Exception {
    TestServer.run(RetryExample::lostAckCausesOneRedelivery);
    TestServer.run(RetryExample::failingOrderReachesTheDeadLetterHandler);
    TestServer.run(RetryExample::slowHandlerRunsOnce);
    TestServer.run(Map.of("size", 3), RetryExample::workerContinuesAfterTheLeaderIsKilled);
    System.out.println("ok");
  }
}
