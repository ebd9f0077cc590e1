// Five typical mistakes. Each passes on a healthy server. The argument "fixed" selects the corrected version.
// Compile as RetryExample.java says, and then run:
//   refjs sim app --exec "java -cp 'target:target/dependency/*' Mistakes retry_without_id" --level severe

import io.nats.client.*;
import io.nats.client.api.*;
import java.io.File;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;

public class Mistakes {
  static final List<String> ORDERS = List.of("order-1", "order-2", "order-3", "order-4", "order-5");
  static Connection nc;
  static boolean fixed;

  interface Handler {
    void handle(String order, Message message) throws Exception;
  }

  /** A publish that times out may have been stored, so its retry needs a message ID. */
  static void retryWithoutId() throws Exception {
    createStream("orders");
    for (var order : ORDERS) {
      check(publish("orders", order, fixed) == ORDERS.indexOf(order) + 1, order + " was stored more than once");
    }
  }

  /** A worker that acknowledges first loses the work if it crashes. This one needs --kill. */
  static void ackBeforeWork() throws Exception {
    var folder = System.getenv("REFJS_STATE_DIR");
    processOrders(1, 3, (order, message) -> {
      if (!fixed) message.ack();
      Thread.sleep(100);
      new File(folder, order).createNewFile();
      if (fixed) message.ack();
    });
    for (var order : ORDERS) check(new File(folder, order).exists(), order + " was acknowledged but never shipped");
  }

  /** A message is delivered again if its ack is lost, so a handler must tolerate repeats. */
  static void notIdempotent() throws Exception {
    var charges = new HashMap<String, Integer>();
    processOrders(1, 3, (order, message) -> {
      if (!fixed || !charges.containsKey(order)) charges.merge(order, 1, Integer::sum);
      message.ack();
    });
    for (var order : ORDERS) check(charges.get(order) == 1, order + " was charged " + charges.get(order) + " times");
  }

  /** If the ack wait is shorter than a handler's slowest run, a second worker gets the same message meanwhile. */
  static void shortAckWait() throws Exception {
    var busy = ConcurrentHashMap.<String>newKeySet();
    createStream("invoices");
    processOrders(2, fixed ? 20 : 1, (order, message) -> {
      check(busy.add(order), order + " is with two workers at the same time");
      publish("invoices", order, true);
      busy.remove(order);
      message.ack();
    });
  }

  /** A key-value write without a revision overwrites whatever another client wrote after the read. */
  static void updateWithoutRevision() throws Exception {
    retry(() -> nc.keyValueManagement().create(KeyValueConfiguration.builder().name("carts").replicas(3).build()));
    var carts = retry(() -> nc.keyValue("carts"));
    retry(() -> carts.put("cart", "cart:"));
    var writers = new ArrayList<Callable<Void>>();
    for (var order : ORDERS) {
      writers.add(() -> {
        Thread.sleep(300L * ORDERS.indexOf(order));
        for (KeyValueEntry entry; !(entry = retry(() -> carts.get("cart"))).getValueAsString().contains(order); ) {
          var value = entry.getValueAsString() + " " + order;
          try {
            if (fixed) carts.update("cart", value, entry.getRevision());
            else retry(() -> carts.put("cart", value));
          } catch (IOException | JetStreamApiException conflictOrTimeout) {
            // The loop reads the cart again.
          }
        }
        return null;
      });
    }
    runAll(writers);
    var cart = retry(() -> carts.get("cart")).getValueAsString();
    for (var order : ORDERS) check(cart.contains(order), order + " was added but is not in the cart");
  }

  /** Publishes each order once, and runs workers until all orders are acknowledged. */
  static void processOrders(int count, int ackWaitSeconds, Handler handler) throws Exception {
    createStream("orders");
    for (var order : ORDERS) publish("orders", order, true);
    var config = ConsumerConfiguration.builder().durable("worker").ackWait(Duration.ofSeconds(ackWaitSeconds)).build();
    var workers = new ArrayList<Callable<Void>>();
    while (workers.size() < count) {
      var consumer = retry(() -> nc.getStreamContext("orders").createOrUpdateConsumer(config));
      workers.add(() -> {
        while (true) {
          var message = retry(() -> consumer.next(1000));
          if (message != null) {
            handler.handle(new String(message.getData()), message);
            continue;
          }
          var info = retry(consumer::getConsumerInfo);
          if (info.getNumPending() + info.getNumAckPending() == 0) return null;
        }
      });
    }
    runAll(workers);
  }

  static void runAll(List<Callable<Void>> tasks) throws Exception {
    for (var task : Executors.newCachedThreadPool().invokeAll(tasks)) task.get();
  }

  static void createStream(String name) throws Exception {
    retry(() -> nc.jetStreamManagement().addStream(StreamConfiguration.builder().name(name).subjects(name).replicas(3).build()));
  }

  static long publish(String subject, String order, boolean withId) throws Exception {
    var options = PublishOptions.builder().messageId(withId ? order : null).build();
    return retry(() -> nc.jetStream().publish(subject, order.getBytes(), options)).getSeqno();
  }

  static <T> T retry(Callable<T> request) throws InterruptedException {
    while (true) {
      try {
        return request.call();
      } catch (Exception error) {
        Thread.sleep(200);
      }
    }
  }

  static void check(boolean holds, String otherwise) {
    if (!holds) throw new AssertionError(otherwise);
  }

  public static void main(String[] arguments) {
    fixed = List.of(arguments).contains("fixed");
    try {
      nc = retry(() -> Nats.connect(Options.builder().server(System.getenv("NATS_URL")).maxReconnects(-1).build()));
      switch (arguments[0]) {
        case "retry_without_id" -> retryWithoutId();
        case "ack_before_work" -> ackBeforeWork();
        case "not_idempotent" -> notIdempotent();
        case "short_ack_wait" -> shortAckWait();
        case "update_without_revision" -> updateWithoutRevision();
        default -> throw new IllegalArgumentException(arguments[0]);
      }
      System.exit(0);
    } catch (Exception | AssertionError error) {
      System.err.println(error.getCause() == null ? error : error.getCause());
      System.exit(1);
    }
  }
}
