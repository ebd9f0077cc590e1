import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.fail;

import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import refjs.RefjsExtension;
import refjs.TestServer;

@ExtendWith(RefjsExtension.class)
class ShopTest {
  private TestServer prepared;

  @BeforeEach
  void prepare(TestServer server) {
    prepared = server;
  }

  @Test
  void testGetsThePreparedServerAndPlainReplies(TestServer server) {
    assertSame(prepared, server);
    assertEquals(List.of(server.url), server.perform("status", Map.of()).get("urls"));
  }

  @Test
  void failureIsExplained() {
    fail("on purpose");
  }
}
