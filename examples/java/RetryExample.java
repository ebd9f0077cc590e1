// Start `refjs serve --testing`, and then run the following. Set NATS_URL if the server is not on the default port.
//   mvn -q dependency:copy-dependencies && java -cp 'target/dependency/*' RetryExample.java

import io.nats.client.Connection;
import io.nats.client.Nats;
import io.nats.client.api.ConsumerConfiguration;
import io.nats.client.api.StreamConfiguration;
import io.nats.client.support.JsonParser;
import io.nats.client.support.JsonValue;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;

public class RetryExample {
  /** Sends one request to the control API. */
  static Map<String, JsonValue> control(Connection nc, String operation, String request) throws Exception {
    var answer = nc.request("$REFJS." + operation, request.getBytes(StandardCharsets.UTF_8), Duration.ofMinutes(1));
    var reply = JsonParser.parse(answer.getData()).map;
    if (reply.containsKey("error")) {
      throw new IllegalStateException(reply.get("error").map.get("description").string);
    }
    return reply;
  }

  static void lostAckCausesOneRedelivery(Connection nc) throws Exception {
    nc.jetStreamManagement().addStream(StreamConfiguration.builder().name("ORDERS").subjects("orders").build());
    var config = ConsumerConfiguration.builder().durable("billing").ackWait(Duration.ofMinutes(10)).build();
    var runs = new AtomicInteger();
    nc.getStreamContext("ORDERS").createOrUpdateConsumer(config).consume(message -> {
      runs.incrementAndGet();
      message.ack();
    });

    control(nc, "fault", "{\"action\": \"drop\", \"on\": \"ack\", \"nth\": 1}");
    nc.jetStream().publish("orders", "order 1".getBytes(StandardCharsets.UTF_8));
    // A new JVM can need longer than the default 100 ms to run a handler for the first time.
    control(nc, "advance", "{\"duration\": \"1h\", \"wait\": \"2s\"}");

    if (runs.get() != 2) {
      throw new AssertionError("the handler ran " + runs + " times, expected 2");
    }
  }

  public static void main(String[] arguments) throws Exception {
    try (var hub = Nats.connect(System.getenv().getOrDefault("NATS_URL", "nats://127.0.0.1:4222"))) {
      var server = control(hub, "create", "{}");
      try (var nc = Nats.connect(server.get("url").string)) {
        lostAckCausesOneRedelivery(nc);
      } finally {
        control(hub, "delete", "{\"server\": \"" + server.get("server").string + "\"}");
      }
    }
    System.out.println("ok");
  }
}
