// Run `npm install && npm test`. The command `refjs` must be on PATH.

import assert from "node:assert/strict";
import test from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, nanos } from "@nats-io/transport-node";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { withServer } from "refjs-test";

// Starts a worker, and returns its connection and the number of its deliveries.
async function openShop(server, handle, options = {}) {
  const nc = server.closeLater(await connect({ servers: server.url }));
  const [shop, manager] = [{ nc, js: jetstream(nc), runs: 0 }, await jetstreamManager(nc)];
  await manager.streams.add({ name: "ORDERS", subjects: ["orders"], num_replicas: server.urls.length });
  const billing = { durable_name: "billing", ack_policy: "explicit", ack_wait: nanos(600_000), max_deliver: 3 };
  await manager.consumers.add("ORDERS", billing);
  const consumer = await shop.js.consumers.get("ORDERS", "billing");
  await consumer.consume({
    ...options,
    callback(message) {
      shop.runs++;
      handle(message);
    },
  });
  return shop;
}

test("a lost ack causes one redelivery", withServer(async (server) => {
  const shop = await openShop(server, (message) => message.ack());

  await server.call("fault", { action: "drop", on: "ack", nth: 1 });
  await shop.js.publish("orders", "order 1");
  await server.advance("1h");

  assert.equal(shop.runs, 2);
}));

test("a failing order reaches the dead-letter handler", withServer(async (server) => {
  const shop = await openShop(server, (message) => message.nak(60_000));
  let deadLetters = 0;
  const callback = () => void sleep(20).then(() => deadLetters++);
  shop.nc.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>", { callback });

  await shop.js.publish("orders", "order 1");
  await server.advance("1h");

  assert.equal(deadLetters, 1);
}));

test("a slow handler runs once", withServer(async (server) => {
  const shop = await openShop(server, (message) => server.hold("billing", async () => {
    await sleep(250);
    message.ack();
  }));

  await shop.js.publish("orders", "order 1");
  await server.advance("1h");

  assert.equal(shop.runs, 1);
}));

test("the worker continues after the leader is killed", withServer(async (server) => {
  const shop = await openShop(server, (message) => message.ack(), { expires: 1000, idle_heartbeat: 500 });
  await shop.js.publish("orders", "order 1");
  await server.advance("1s");

  await server.call("kill", { target: "leader", stream: "ORDERS" });
  await server.advance("15s");
  await shop.js.publish("orders", "order 2");
  // The leader took the pull request with it. The client pulls again after missed heartbeats, which take real time.
  for (const deadline = Date.now() + 60_000; shop.runs < 2 && Date.now() < deadline; ) await sleep(50);

  assert.equal(shop.runs, 2);
}, { size: 3 }));
