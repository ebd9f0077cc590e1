// Five typical mistakes. Each passes on a healthy server. The argument "fixed" selects the corrected version.
//   npm install && refjs sim app --exec 'node mistakes.mjs retry_without_id' --level severe

import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, nanos } from "@nats-io/transport-node";
import { jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";

const fixed = process.argv.includes("fixed");
const orders = ["order-1", "order-2", "order-3", "order-4", "order-5"];

const mistakes = {
  // A publish that times out may have been stored, so its retry needs a message ID.
  async retry_without_id() {
    await createStream("orders");
    for (const [index, order] of orders.entries()) {
      assert((await publish("orders", order, fixed)).seq === index + 1, `${order} was stored more than once`);
    }
  },

  // A worker that acknowledges first loses the work if it crashes. This one needs --kill.
  async ack_before_work() {
    const file = (order) => `${process.env.REFJS_STATE_DIR}/${order}`;
    await processOrders(1, 3000, async (order, message) => {
      if (!fixed) message.ack();
      await sleep(100);
      writeFileSync(file(order), "");
      if (fixed) message.ack();
    });
    for (const order of orders) assert(existsSync(file(order)), `${order} was acknowledged but never shipped`);
  },

  // A message is delivered again if its ack is lost, so a handler must tolerate repeats.
  async not_idempotent() {
    const charges = {};
    await processOrders(1, 3000, (order, message) => {
      if (!fixed || !charges[order]) charges[order] = (charges[order] ?? 0) + 1;
      message.ack();
    });
    for (const order of orders) assert(charges[order] === 1, `${order} was charged ${charges[order]} times`);
  },

  // If the ack wait is shorter than a handler's slowest run, a second worker gets the same message meanwhile.
  async short_ack_wait() {
    const busy = new Set();
    await createStream("invoices");
    await processOrders(2, fixed ? 20_000 : 1000, async (order, message) => {
      assert(!busy.has(order), `${order} is with two workers at the same time`);
      busy.add(order);
      await publish("invoices", order, true);
      busy.delete(order);
      message.ack();
    });
  },

  // A key-value write without a revision overwrites whatever another client wrote after the read.
  async update_without_revision() {
    const carts = await retry(() => new Kvm(js).create("carts", { replicas: 3 }));
    const read = () => retry(() => carts.get("cart"));
    await retry(() => carts.put("cart", "cart:"));
    await Promise.all(orders.map(async (order, index) => {
      await sleep(300 * index);
      for (let entry = await read(); !entry.string().includes(order); entry = await read()) {
        const value = `${entry.string()} ${order}`;
        await (fixed ? carts.update("cart", value, entry.revision).catch(() => {}) : retry(() => carts.put("cart", value)));
      }
    }));
    const cart = (await read()).string();
    for (const order of orders) assert(cart.includes(order), `${order} was added but is not in the cart`);
  },
};

// Publishes each order once, and runs workers until all orders are acknowledged.
async function processOrders(count, ackWait, handle) {
  await createStream("orders");
  for (const order of orders) await publish("orders", order, true);
  await retry(() => manager.consumers.add("orders", { durable_name: "worker", ack_policy: "explicit", ack_wait: nanos(ackWait) }));
  await Promise.all(Array.from({ length: count }, async () => {
    const consumer = await retry(() => js.consumers.get("orders", "worker"));
    for (;;) {
      const message = await retry(() => consumer.next({ expires: 1000 }));
      if (message) {
        await handle(message.string(), message);
        continue;
      }
      const info = await retry(() => consumer.info());
      if (info.num_pending + info.num_ack_pending === 0) return;
    }
  }));
}

const createStream = (name) => retry(() => manager.streams.add({ name, subjects: [name], num_replicas: 3 }));
const publish = (subject, order, withId) => retry(() => js.publish(subject, order, withId ? { msgID: order } : {}));

async function retry(request) {
  for (;;) {
    try {
      return await request();
    } catch {
      await sleep(200);
    }
  }
}

const nc = await retry(() => connect({ servers: process.env.NATS_URL, maxReconnectAttempts: -1 }));
const manager = await jetstreamManager(nc, { timeout: 1500, checkAPI: false });
const js = manager.jetstream();
await mistakes[process.argv[2]]();
await nc.close();
