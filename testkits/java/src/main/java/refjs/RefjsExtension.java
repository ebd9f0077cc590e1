package refjs;

import java.util.Map;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.opentest4j.TestAbortedException;

/**
 * Passes a new {@link TestServer} to each JUnit test, and the same one to its BeforeEach and AfterEach methods.
 * If the test fails, the server's explanation is printed.
 */
public final class RefjsExtension implements ParameterResolver, AfterEachCallback {
  private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(RefjsExtension.class);

  private final Map<String, ?> options;

  /** Creates standalone servers. ExtendWith uses this constructor. */
  public RefjsExtension() {
    this(Map.of());
  }

  /** Creates servers with the fields of the operation "create", for a field with RegisterExtension. */
  public RefjsExtension(Map<String, ?> options) {
    this.options = options;
  }

  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    return parameter.getParameter().getType() == TestServer.class;
  }

  @Override
  public TestServer resolveParameter(ParameterContext parameter, ExtensionContext context) {
    if (context.getTestMethod().isEmpty()) {
      throw new ParameterResolutionException("a TestServer belongs to one test; take it in the test or in BeforeEach");
    }
    return context.getStore(NAMESPACE).getOrComputeIfAbsent(this, key -> new TestServer(options), TestServer.class);
  }

  @Override
  public void afterEach(ExtensionContext context) {
    try (var server = context.getStore(NAMESPACE).remove(this, TestServer.class)) {
      var failure = context.getExecutionException().filter(each -> !(each instanceof TestAbortedException));
      if (server != null && failure.isPresent()) server.reportFailure();
    }
  }
}
