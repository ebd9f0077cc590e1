import { expect, test } from "vitest";
import { withServer } from "refjs-test";

const body = withServer(async (server) => {
  const result: number = await server.hold("billing", async () => 7);
  expect([result, server.url.slice(0, 5)]).toEqual([7, "nats:"]);
});
test("a hold returns the result of its work", body, 60_000);

// @ts-expect-error The types know that a duration is a string.
withServer((server) => server.advance(60));
