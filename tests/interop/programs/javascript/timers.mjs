// Thirty timer-heavy cases for nats.js, written as an application's tests are, without any flush.
// The usage, the cases and the output are those of ../python/timers.py.

import { setTimeout as sleep } from "node:timers/promises";
import { connect, createInbox, headers, nanos } from "@nats-io/transport-node";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";

const [MINUTE, HOUR, DAY] = [60, 3600, 86400];

async function control(nc, operation, fields = {}) {
  const reply = (await nc.request(`$REFJS.${operation}`, JSON.stringify(fields), { timeout: 60000 })).json();
  if (reply.error) throw new Error(reply.error.description);
  return reply;
}

// One running case. Its name is also the name of its stream and the first token of its subjects.
class Test {
  seen = [];
  consuming = [];

  constructor(fields) {
    Object.assign(this, fields);
    this.js = jetstream(this.nc, { timeout: 20000 });
  }

  ms = (seconds) => Math.round((seconds * 1000) / (this.isReal ? this.scale : 1));
  ns = (seconds) => nanos(this.ms(seconds));
  advance = (seconds) => (this.isReal ? sleep(this.ms(seconds)) : control(this.nc, "advance", { duration: `${seconds}s` }));
  now = async () => (this.isReal ? Date.now() : Date.parse((await control(this.nc, "status")).now));
  stream = (config) => this.jsm.streams.add({ name: this.name, subjects: [`${this.name}.>`], ...config });
  count = async () => (await this.jsm.streams.info(this.name)).state.messages;
  bucket = (options) => new Kvm(this.js).create(this.name, options);

  publish(fields = {}, token = "a") {
    const block = headers();
    for (const [name, value] of Object.entries(fields)) block.set(name, value);
    return this.js.publish(`${this.name}.${token}`, "x", { headers: block });
  }

  add = (config) =>
    this.jsm.consumers.add(this.name, { durable_name: "c", ack_policy: "explicit", ack_wait: this.ns(30), ...config });

  async pull(config) {
    await this.add(config);
    return this.js.consumers.get(this.name, "c");
  }

  async push(handler, config) {
    await this.add({ deliver_subject: createInbox(), ...config });
    await this.consume(await this.js.consumers.getPushConsumer(this.name, "c"), handler);
  }

  worker = async (handler, config) => this.consume(await this.pull(config), handler);

  async consume(consumer, handler) {
    const messages = await consumer.consume();
    this.consuming.push(messages);
    (async () => {
      for await (const message of messages) {
        this.seen.push(message.seq);
        await handler(message);
      }
    })();
  }

  hasConsumer = () =>
    this.jsm.consumers.info(this.name, "c").then(
      () => "exists",
      (error) => (error.name === "ConsumerNotFoundError" ? "gone" : Promise.reject(error)),
    );
}

const take = (consumer) => consumer.next({ expires: 5000 });
const label = (message) => `message ${message.seq} delivery ${message.info.deliveryCount}`;
const first = async (iterable) => (await iterable[Symbol.asyncIterator]().next()).value;
const ack = (message) => message.ack();
const ignore = () => {};
const failOnce = (message) => (message.seq > 1 || message.redelivered) && message.ack();

async function firstDelivery(t) {
  await t.stream();
  const consumer = await t.pull();
  await t.publish();
  return [consumer, await take(consumer)];
}

async function nextDelivery(t, consumer) {
  await t.publish();
  return label(await take(consumer));
}

async function scheduled(t, pattern) {
  await t.stream({ allow_msg_schedules: true });
  await t.push(ack, { filter_subject: `${t.name}.due` });
  await t.publish({ "Nats-Schedule": pattern, "Nats-Schedule-Target": `${t.name}.due` }, "schedule");
}

const cases = [];
const test = (name, scale, body, start) => cases.push({ name, scale, body, start });

test("ack_in_time", 10, async (t) => {
  const [consumer, message] = await firstDelivery(t);
  message.ack();
  await t.advance(31);
  return nextDelivery(t, consumer);
});

test("unacked_returns", 10, async (t) => {
  const [consumer] = await firstDelivery(t);
  await t.advance(40);
  return nextDelivery(t, consumer);
});

test("not_before_ack_wait", 10, async (t) => {
  const [consumer] = await firstDelivery(t);
  await t.advance(15);
  return nextDelivery(t, consumer);
});

test("waiting_fetch", 15, async (t) => {
  const [consumer] = await firstDelivery(t);
  const waiting = take(consumer);
  await t.advance(31);
  return label(await waiting);
});

test("in_progress", 10, async (t) => {
  const [consumer, message] = await firstDelivery(t);
  await t.advance(18);
  message.working();
  await t.advance(18);
  return nextDelivery(t, consumer);
});

test("push_fails_once", 60, async (t) => {
  await t.stream();
  await t.push(failOnce, { max_deliver: 5 });
  await t.publish();
  await t.advance(HOUR);
  return t.seen;
});

test("push_always_fails", 60, async (t) => {
  await t.stream();
  await t.push(ignore, { max_deliver: 3 });
  await t.publish();
  await t.advance(10 * MINUTE);
  return t.seen;
});

test("pull_backoff", 60, async (t) => {
  await t.stream();
  await t.worker(ignore, { backoff: [10, 60, 300].map(t.ns), max_deliver: 4 });
  await t.publish();
  await t.advance(HOUR);
  return t.seen;
});

test("busy_worker_survives", 120, async (t) => {
  await t.stream();
  await t.worker(ack, { inactive_threshold: t.ns(5 * MINUTE) });
  await t.advance(HOUR);
  return t.hasConsumer();
});

test("idle_consumer_is_deleted", 60, async (t) => {
  await t.stream();
  await t.pull({ inactive_threshold: t.ns(5 * MINUTE) });
  await t.advance(2 * MINUTE);
  const early = await t.hasConsumer();
  await t.advance(8 * MINUTE);
  return [early, await t.hasConsumer()];
});

test("kv_watch_after_a_week", 30000, async (t) => {
  const bucket = await t.bucket();
  const watcher = await bucket.watch();
  await t.advance(7 * DAY);
  await bucket.put("k", "new");
  const entry = await first(watcher);
  watcher.stop();
  return entry.string();
});

test("ordered_consumer_after_a_day", 8640, async (t) => {
  await t.stream();
  const messages = await (await t.js.consumers.get(t.name)).consume();
  const ordered = messages[Symbol.asyncIterator]();
  t.consuming.push(messages);
  await t.publish();
  const early = (await ordered.next()).value;
  await t.advance(DAY);
  await t.publish();
  return [label(early), label((await ordered.next()).value)];
});

test("no_heartbeat_flood", 1800, async (t) => {
  await t.stream();
  const inbox = t.nc.subscribe(createInbox());
  await t.add({ deliver_subject: inbox.getSubject(), idle_heartbeat: nanos(5000) });
  await t.advance(HOUR);
  return inbox.getReceived() < 5 ? "few" : inbox.getReceived();
});

test("connection_survives", 1800, async (t) => {
  await t.stream();
  const before = t.nc.info.client_id;
  await t.advance(HOUR);
  await t.publish();
  return t.nc.info.client_id - before;
});

test("request_outlives_the_jump", 3600, async (t) => {
  const service = t.nc.subscribe(`service.${t.name}`);
  const answer = t.nc.request(service.getSubject(), "", { timeout: 10000 });
  const request = await first(service);
  await t.advance(HOUR);
  request.respond("answered");
  return (await answer).string();
});

test("pause_for_ten_minutes", 200, async (t) => {
  await t.stream();
  await t.worker(ack, { ack_wait: t.ns(HOUR) });
  await t.advance(HOUR);
  await t.jsm.consumers.pause(t.name, "c", new Date((await t.now()) + t.ms(10 * MINUTE)));
  await t.publish();
  await t.advance(5 * MINUTE);
  const early = t.seen.length;
  await t.advance(10 * MINUTE);
  return [early, t.seen.length];
});

// nats.js has no method that purges old delete markers, so the case does what the other clients' methods do.
async function purgeOldDeletes(t) {
  const bucket = await t.bucket();
  await bucket.put("k", "v");
  await bucket.delete("k");
  await t.advance(HOUR);
  const isOld = Date.now() - (await bucket.get("k")).created > t.ms(30 * MINUTE);
  await t.jsm.streams.purge(`KV_${t.name}`, { filter: `$KV.${t.name}.k`, keep: isOld ? 0 : 1 });
  return (await bucket.status()).values;
}
test("purge_old_deletes", 600, purgeOldDeletes, "-1h");

test("nak_with_delay", 60, async (t) => {
  await t.stream();
  await t.worker((m) => (m.redelivered ? m.ack() : m.nak(t.ms(5 * MINUTE))), { ack_wait: t.ns(10 * MINUTE) });
  await t.publish();
  await t.advance(3 * MINUTE);
  const early = t.seen.length;
  await t.advance(4 * MINUTE);
  return [early, t.seen.length];
});

test("growing_nak_delays", 240, async (t) => {
  const handle = (m) => (m.info.deliveryCount < 4 ? m.nak(t.ms(m.info.deliveryCount * MINUTE)) : m.ack());
  await t.stream();
  await t.worker(handle, { ack_wait: t.ns(10 * MINUTE) });
  await t.publish();
  await t.advance(HOUR);
  return t.seen;
});

test("max_deliver_advisory", 60, async (t) => {
  await t.stream();
  const advisories = t.nc.subscribe(`$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.${t.name}.*`, { timeout: 30000 });
  await t.worker(ignore, { max_deliver: 2 });
  await t.publish();
  await t.advance(5 * MINUTE);
  return (await first(advisories)).json().deliveries;
});

test("max_ack_pending_blocks", 10, async (t) => {
  await t.stream();
  await t.worker(failOnce, { max_ack_pending: 1 });
  for (let i = 0; i < 3; i++) await t.publish();
  await t.advance(15);
  const early = t.seen.length;
  await t.advance(MINUTE);
  return [early, ...t.seen];
});

test("slow_handler_with_backlog", 15, async (t) => {
  await t.stream();
  for (let i = 0; i < 15; i++) await t.publish();
  await t.push((message) => sleep(10).then(() => message.ack()));
  await t.advance(2 * MINUTE);
  return t.seen.length;
});

test("work_queue_takeover", 15, async (t) => {
  await t.stream({ retention: "workqueue" });
  await t.pull();
  await t.publish();
  const other = await connect({ servers: t.url });
  await take(await jetstream(other).consumers.get(t.name, "c"));
  await other.close();
  await t.worker(ack);
  await t.advance(MINUTE);
  return [t.seen.length, await t.count()];
});

test("max_age", 600, async (t) => {
  await t.stream({ max_age: t.ns(HOUR) });
  await t.publish();
  await t.advance(30 * MINUTE);
  await t.publish();
  const counts = [await t.count()];
  for (let i = 0; i < 2; i++) {
    await t.advance(45 * MINUTE);
    counts.push(await t.count());
  }
  return counts;
});

test("message_ttl", 30, async (t) => {
  await t.stream({ allow_msg_ttl: true });
  await t.publish({ "Nats-TTL": `${t.ms(2 * MINUTE) / 1000}s` });
  await t.publish();
  await t.advance(MINUTE);
  const early = await t.count();
  await t.advance(2 * MINUTE);
  return [early, await t.count()];
});

test("kv_ttl", 900, async (t) => {
  const bucket = await t.bucket({ ttl: t.ms(HOUR) });
  await bucket.put("k", "v");
  await t.advance(30 * MINUTE);
  const early = (await bucket.status()).values;
  await t.advance(HOUR);
  return [early, (await bucket.status()).values];
});

test("delete_marker", 30, async (t) => {
  await t.stream({ max_age: t.ns(2 * MINUTE), allow_msg_ttl: true, subject_delete_marker_ttl: t.ns(5 * MINUTE) });
  await t.publish();
  await t.advance(3 * MINUTE);
  return (await t.jsm.streams.getMessage(t.name, { last_by_subj: `${t.name}.a` })).header.get("Nats-Marker-Reason");
});

test("duplicate_window", 30, async (t) => {
  await t.stream({ duplicate_window: t.ns(2 * MINUTE) });
  await t.publish({ "Nats-Msg-Id": "1" });
  await t.advance(MINUTE);
  const early = await t.publish({ "Nats-Msg-Id": "1" });
  await t.advance(2 * MINUTE);
  return [early.seq, (await t.publish({ "Nats-Msg-Id": "1" })).seq];
});

test("schedule_once", 150, async (t) => {
  await scheduled(t, `@at ${new Date((await t.now()) + t.ms(10 * MINUTE)).toISOString()}`);
  await t.advance(5 * MINUTE);
  const early = t.seen.length;
  await t.advance(10 * MINUTE);
  return [early, t.seen.length];
});

test("schedule_repeats", 100, async (t) => {
  await scheduled(t, `@every ${t.ms(10 * MINUTE) / 1000}s`);
  await t.advance(35 * MINUTE);
  return t.seen.length;
});

async function run({ name, scale, body, start }, shared, hub) {
  const server = hub && (await control(hub, "create", { start }));
  const url = server ? server.url : shared;
  const nc = await connect({ servers: url });
  const t = new Test({ name, url, nc, scale, isReal: !hub, jsm: await jetstreamManager(nc, { timeout: 20000 }) });
  const result = await body(t).catch(String);
  for (const messages of t.consuming) messages.stop();
  await nc.close();
  if (server) await control(hub, "delete", { server: server.server });
  return [name, [result].flat().join(" ")];
}

const [url, mode, rounds] = process.argv.slice(2);
const hub = mode === "real" ? null : await connect({ servers: url });
for (let round = 0; round < Number(rounds); round++) {
  const began = performance.now();
  const runs = [];
  for (const each of cases) runs.push(mode === "sequential" ? await run(each, url, hub) : run(each, url, hub));
  const results = Object.fromEntries(await Promise.all(runs));
  console.log(JSON.stringify({ seconds: (performance.now() - began) / 1000, results }));
}
await hub?.close();
