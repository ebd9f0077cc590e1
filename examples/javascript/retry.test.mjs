// Start `refjs serve --testing`, and then run `npm install && npm test`. Set NATS_URL if the server is not on the default port.

import assert from "node:assert/strict";
import test from "node:test";
import { connect, nanos } from "@nats-io/transport-node";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";

// Sends one request to the control API.
async function control(nc, operation, request = {}) {
  const reply = (await nc.request(`$REFJS.${operation}`, JSON.stringify(request), { timeout: 60_000 })).json();
  if (reply.error) throw new Error(reply.error.description);
  return reply;
}

// Connects to a server of the test's own, which is deleted when the test ends.
async function newServer(t) {
  const hub = await connect({ servers: process.env.NATS_URL ?? "127.0.0.1:4222" });
  const { server, url } = await control(hub, "create");
  const nc = await connect({ servers: url });
  t.after(async () => {
    await nc.close();
    await control(hub, "delete", { server });
    await hub.close();
  });
  return nc;
}

test("a lost ack causes one redelivery", async (t) => {
  const nc = await newServer(t);
  const [js, manager] = [jetstream(nc), await jetstreamManager(nc)];
  await manager.streams.add({ name: "ORDERS", subjects: ["orders"] });
  await manager.consumers.add("ORDERS", { durable_name: "billing", ack_policy: "explicit", ack_wait: nanos(600_000) });
  let runs = 0;
  const consumer = await js.consumers.get("ORDERS", "billing");
  await consumer.consume({
    callback(message) {
      runs++;
      message.ack();
    },
  });

  await control(nc, "fault", { action: "drop", on: "ack", nth: 1 });
  await js.publish("orders", "order 1");
  await control(nc, "advance", { duration: "1h" });

  assert.equal(runs, 2);
});
