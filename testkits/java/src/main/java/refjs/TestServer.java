package refjs;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.nats.client.support.JsonParser;
import io.nats.client.support.JsonValue;
import io.nats.client.support.JsonValueUtils;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * Gives each test its own JetStream test server, in any test framework. It needs only jnats.
 *
 * <pre>{@code
 * TestServer.run(server -> {
 *   try (var nc = Nats.connect(server.url)) { ... }
 * });
 * }</pre>
 *
 * <p>If REFJS_URL has the HTTP URL of a running {@code refjs serve --testing}, the class uses that process.
 * Otherwise it starts {@code refjs} from PATH, which then ends with the tests.
 * With REFJS_KEEP=1, a failed test keeps its server and prints the address of its web page.
 * REFJS_TIMEOUT is the longest wait in seconds, for the start (default: 60) and for each operation (default: 300).
 */
public final class TestServer implements AutoCloseable {
  /** The code of a test. */
  public interface Body {
    void run(TestServer server) throws Exception;
  }

  /** Keeps the clock from skipping until it is closed. */
  public interface Hold extends AutoCloseable {
    @Override
    void close();
  }

  private static final boolean KEEPS = "1".equals(System.getenv("REFJS_KEEP"));
  private static URI hub;
  private static Process process; // The server exits when its input closes, so this must stay reachable.

  /** The URL for NATS clients. */
  public final String url;
  /** The URL of each server in a cluster. */
  public final String[] urls;

  private String id = "main";
  private boolean isKept;

  /** Creates a test server with the fields of the operation "create". "release" defaults to the newest nats-server. */
  public TestServer(Map<String, ?> options) {
    var fields = new HashMap<String, Object>(options);
    fields.putIfAbsent("idle_timeout", KEEPS ? "30m" : "5m");
    var status = call("create", fields);
    id = status.get("server").string;
    // A server in a container does not know the host name under which it is reached.
    var ports = status.get("urls").array.stream().map(each -> URI.create(each.string).getPort());
    urls = ports.map(port -> "nats://" + hub.getHost() + ":" + port).toArray(String[]::new);
    url = urls[0];
  }

  /** Runs a test with a new standalone server. */
  public static void run(Body body) throws Exception {
    run(Map.of(), body);
  }

  /** Runs a test with a new server. If the test fails, the server's explanation is printed. */
  public static void run(Map<String, ?> options, Body body) throws Exception {
    try (var server = new TestServer(options)) {
      try {
        body.run(server);
      } catch (Exception | AssertionError failure) {
        server.reportFailure();
        throw failure;
      }
    }
  }

  void reportFailure() {
    System.err.println(explainFailure());
    if (KEEPS) System.err.println(keep());
  }

  /** Moves the server's clock forward, and lets the clients react at each step. */
  public Map<String, JsonValue> advance(Duration duration) {
    // A new JVM can need longer than the default 100 ms to run a handler for the first time.
    return call("advance", Map.of("duration", duration.toNanos() + "ns", "wait", "300ms"));
  }

  /** Keeps the clock from skipping: {@code try (var hold = server.hold("billing")) { ... }}. */
  public Hold hold(String name) {
    var hold = call("hold", Map.of("name", name)).get("id");
    return () -> call("release", Map.of("id", hold));
  }

  /** Returns the decisions and faults that most likely explain a failed test. */
  public String explainFailure() {
    var text = new StringBuilder("refjs explains:");
    try {
      for (var operation : new String[] {"problems", "faults"}) {
        call(operation, Map.of()).get("text").array.forEach(line -> text.append('\n').append(line.string));
      }
    } catch (IllegalStateException | UncheckedIOException error) {
      text.append('\n').append(error.getMessage());
    }
    return text.toString();
  }

  /** Performs a control operation. The reply consists of maps, lists, strings, numbers, booleans and nulls. */
  public Map<String, Object> perform(String operation, Map<String, ?> fields) {
    return toPlainMap(call(operation, fields));
  }

  /** Sends a control operation over HTTP, which works while a fault stops the NATS connections. */
  private Map<String, JsonValue> call(String operation, Map<String, ?> fields) {
    var request = new HashMap<>(Map.of("server", new JsonValue(id)));
    fields.forEach((name, value) -> request.put(name, toJson(value)));
    try {
      var http = (HttpURLConnection) findHub().resolve("/refjs/api/" + operation).toURL().openConnection();
      http.setRequestProperty("Content-Type", "application/json");
      http.setRequestProperty("Authorization", "Bearer " + System.getenv().getOrDefault("REFJS_TESTING_TOKEN", ""));
      http.setConnectTimeout(chooseTimeoutMillis(60));
      http.setReadTimeout(chooseTimeoutMillis(300));
      http.setDoOutput(true);
      http.getOutputStream().write(new JsonValue(request).toJson().getBytes(UTF_8));
      try (var body = http.getResponseCode() == 200 ? http.getInputStream() : http.getErrorStream()) {
        var reply = JsonParser.parse(body.readAllBytes()).map;
        if (reply.containsKey("error")) {
          throw new IllegalStateException("refjs " + operation + ": " + reply.get("error").map.get("description").string);
        }
        return reply;
      }
    } catch (IOException error) {
      throw new UncheckedIOException("install refjs, or set REFJS_URL to the HTTP URL of refjs serve --testing", error);
    }
  }

  /** Freezes the clock and keeps {@code close} from deleting the server. Returns a line with the page's address. */
  public String keep() {
    try {
      call("freeze", Map.of());
    } catch (IllegalStateException | UncheckedIOException error) {
      return error.getMessage(); // This must not hide the test's own failure.
    }
    isKept = true;
    return "refjs kept the server: " + hub.resolve("/refjs/#server=" + id);
  }

  /** Deletes the test server, unless it is kept. */
  @Override
  public void close() {
    if (isKept) return;
    var notes = call("delete", Map.of()).get("notes");
    if (notes != null) notes.array.forEach(line -> System.err.println(line.string));
  }

  private static JsonValue toJson(Object value) {
    if (!(value instanceof List)) return JsonValueUtils.toJsonValue(value);
    return new JsonValue(((List<?>) value).stream().map(TestServer::toJson).toArray(JsonValue[]::new));
  }

  private static Map<String, Object> toPlainMap(Map<String, JsonValue> map) {
    var plain = new HashMap<String, Object>();
    map.forEach((name, value) -> plain.put(name, toPlain(value)));
    return plain;
  }

  private static Object toPlain(JsonValue value) {
    if (value.map != null) return toPlainMap(value.map);
    if (value.array != null) return value.array.stream().map(TestServer::toPlain).collect(Collectors.toList());
    return value.object;
  }

  private static int chooseTimeoutMillis(int seconds) {
    var wanted = System.getenv().getOrDefault("REFJS_TIMEOUT", "");
    return (int) (1000 * (wanted.matches("[0-9]+(\\.[0-9]+)?") ? Double.parseDouble(wanted) : seconds));
  }

  private static synchronized URI findHub() throws IOException {
    if (hub == null) {
      var address = System.getenv().getOrDefault("REFJS_URL", "");
      hub = URI.create(address.isEmpty() ? startHub() : address);
    }
    return hub;
  }

  private static String startHub() throws IOException {
    process = new ProcessBuilder("refjs", "serve", "--testing", "--testing_child", "-a", "127.0.0.1", "-p", "-1").start();
    var log = new BufferedReader(new InputStreamReader(process.getErrorStream(), UTF_8));
    var address = new CompletableFuture<String>();
    var reader = new Thread(() -> readLog(log, address));
    reader.setDaemon(true);
    reader.start();
    try {
      return address.get(chooseTimeoutMillis(60), TimeUnit.MILLISECONDS);
    } catch (ExecutionException error) {
      throw new IOException(error.getCause().getMessage());
    } catch (TimeoutException | InterruptedException error) {
      if (error instanceof InterruptedException) Thread.currentThread().interrupt();
      process.destroyForcibly();
      throw new IOException("the server did not start in time");
    }
  }

  /** Reads to the end, because the server would block on a full pipe. */
  private static void readLog(BufferedReader log, CompletableFuture<String> address) {
    var ready = Pattern.compile("Control API .* (http://[^/]+)");
    var last = "";
    try {
      for (String line; (line = log.readLine()) != null; last = line) {
        var found = ready.matcher(line);
        if (found.find()) address.complete(found.group(1));
      }
    } catch (IOException error) {
      last = error.getMessage();
    }
    address.completeExceptionally(new IOException("the server did not start: " + last));
  }
}
