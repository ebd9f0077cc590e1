// The driver of nats.js: npm install && refjs conform client --driver 'node driver.mjs'
//
// With the argument "v2", it uses the package nats, which is version 2 of the library.
// With "legacy", it uses the subscriptions of that package, which version 3 no longer has.

import { createInterface } from "node:readline";
import { createRequire } from "node:module";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const require = createRequire(import.meta.url);
const isLegacy = process.argv[2] === "legacy";
const isV2 = isLegacy || process.argv[2] === "v2";
const { connect, nanos, consumerOpts } = require(isV2 ? "nats" : "@nats-io/transport-node");
const library = isV2
  ? {
      jetstream: () => nc.jetstream({ timeout: 2000 }),
      bucket: (name) => js.views.kv(name, { bindOnly: true }),
      objects: (name) => js.views.os(name),
    }
  : {
      jetstream: () => require("@nats-io/jetstream").jetstream(nc, { timeout: 2000 }),
      bucket: (name) => new (require("@nats-io/kv").Kvm)(js).open(name),
      objects: (name) => new (require("@nats-io/obj").Objm)(js).open(name),
    };

const ROUTINE = ["debug", "discard", "next", "heartbeat", "flow_control", "reset", "ordered_consumer_recreated", "consumer_pinned", "consumer_unpinned"];
const emit = (event, data = "", fields = {}) => console.log(JSON.stringify({ event, data: String(data).trim(), ...fields }));
const text = (message) => Buffer.from(message.data ?? message.value).toString();
const manager = () => js.jetstreamManager(false);
let nc, js, consumer, subscription, kept, kv, objects, stopReading;
let acks = false;

function handle(message, { keep } = {}) {
  emit("message", message.name ?? text(message));
  if (keep) kept = message;
  else if (acks) message.ack();
}

// Passes the messages of an iterator to the application, in the background.
async function readAll(messages, { work_ms } = {}) {
  try {
    for await (const message of messages) {
      if (work_ms) await sleep(work_ms);
      if (message) handle(message);
    }
  } catch (error) {
    emit("error", error);
  }
  emit("end");
}

async function startConsuming(source, { batch, max_bytes, iterator, group, work_ms, expires_ms = 4000, heartbeat_ms = 1000 }) {
  const options = batch || max_bytes ? { max_messages: batch, max_bytes, group, expires: expires_ms, idle_heartbeat: heartbeat_ms } : {};
  const messages = await source.consume(iterator ? options : { ...options, callback: (message) => handle(message) });
  stopReading = () => messages.close();
  (async () => {
    for await (const status of await messages.status()) if (!ROUTINE.includes(status.type)) emit("error", status.type);
  })();
  if (iterator) return void readAll(messages, { work_ms });
  messages.closed().then((error) => {
    if (error) emit("error", error);
    emit("end");
  });
}

function follow(source, fields) {
  subscription = source;
  stopReading = () => source.unsubscribe();
  readAll(source, fields);
}

function watch(watcher) {
  stopReading = () => watcher.stop();
  readAll(watcher);
}

async function collect(items, read) {
  const values = [];
  for await (const item of items) values.push(read(item));
  return { values };
}

function found(value) {
  if (value === null) throw Object.assign(new Error("the result is null"), { kind: "not_found" });
  return value;
}

function startOptions({ start, new_only }) {
  if (start) return { deliver_policy: "by_start_sequence", opt_start_seq: start };
  return new_only ? { deliver_policy: "new" } : {};
}

// The library has no error class for a conflict, but it exports the server's code as StreamWrongLastSequence.
function classify(error) {
  const codes = isV2 ? {} : require("@nats-io/jetstream").JetStreamApiCodes;
  const conflicts = Object.entries(codes ?? {}).filter(([name]) => name.startsWith("StreamWrongLastSequence"));
  return conflicts.some(([, code]) => code === error?.code) ? "conflict" : (error?.kind ?? "");
}

// Each operation returns the fields of its result.
const operations = {
  async connect({ url }) {
    const reconnects = { reconnectTimeWait: 250, maxReconnectAttempts: -1, pingInterval: 1000, maxPingOut: 3 };
    nc = await connect({ servers: url, timeout: 2000, ...reconnects });
    js = library.jetstream();
    nc.closed().then((error) => emit("closed", error));
  },
  reconnect: async () => void (await nc.reconnect()),
  flush: async () => void (await nc.flush()),
  drain: () => nc.drain(),
  close: () => nc.close(),
  send: ({ subject, data }) => nc.publish(subject, data),
  request: async ({ subject, data }) => ({ data: text(await nc.request(subject, data, { timeout: 2000 })) }),
  subscribe: (fields) => follow(nc.subscribe(fields.subject, { queue: fields.queue, max: fields.max_messages }), fields),
  drain_subscription: () => subscription.drain(),
  async serve({ subject }) {
    const service = await nc.services.add({ name: "driver", version: "1.0.0" });
    service.addEndpoint("orders", { subject, handler: (error, request) => (error ? emit("error", error) : handle(request)) });
    stopReading = () => service.stop();
  },
  stop: async () => void (await stopReading?.()),
  publish: async ({ subject, data }) => ({ seqs: [(await js.publish(subject, data, { msgID: data })).seq] }),
  publish_many: async ({ subject, values }) => ({
    seqs: await Promise.all(values.map((value) => js.publish(subject, value).then((ack) => ack.seq, () => -1))),
  }),
  async open_consumer(fields) {
    consumer = await js.consumers.get(fields.stream, fields.consumer);
    acks = true;
  },
  open_ordered: async (fields) => void (consumer = await js.consumers.get(fields.stream, startOptions(fields))),
  async fetch({ batch, max_bytes, keep, expires_ms = 2000, heartbeat_ms }) {
    const options = { expires: expires_ms, ...(heartbeat_ms && { idle_heartbeat: heartbeat_ms }) };
    const limit = max_bytes ? { max_bytes } : { max_messages: batch };
    const messages = batch === 1 ? [await consumer.next(options)].filter(Boolean) : await consumer.fetch({ ...options, ...limit });
    for await (const message of messages) handle(message, { keep });
  },
  async ack() {
    if (!(await kept.ackAck({ timeout: 2000 }))) throw new Error("the acknowledgement was not confirmed");
  },
  consume: (fields) => startConsuming(consumer, fields),
  async push(fields) {
    acks = true;
    await startConsuming(await js.consumers.getPushConsumer(fields.stream, fields.consumer), fields);
  },
  ordered: async (fields) => startConsuming(await js.consumers.get(fields.stream, startOptions(fields)), fields),
  async ordered_push(fields) {
    const options = { name_prefix: "ordered", idle_heartbeat: nanos(fields.heartbeat_ms ?? 1000), ...startOptions(fields) };
    await startConsuming(await js.consumers.getPushConsumer(fields.stream, options), fields);
  },
  stream_info: async ({ stream }) => ({ data: String((await (await manager()).streams.info(stream)).state.messages) }),
  get_message: async ({ stream, seq }) => ({ data: text(found(await (await manager()).streams.getMessage(stream, { seq }))) }),
  list_streams: async () => collect((await manager()).streams.names(), String),
  list_consumers: async ({ stream }) => collect((await manager()).consumers.list(stream), (info) => info.name),
  create_consumer: async ({ stream, consumer }) => void (await (await manager()).consumers.add(stream, { durable_name: consumer, ack_policy: "explicit" })),
  delete_consumer: async ({ stream, consumer }) => void (await (await manager()).consumers.delete(stream, consumer)),
  purge_stream: async ({ stream }) => void (await (await manager()).streams.purge(stream)),
  open_bucket: async ({ bucket }) => void (kv = await library.bucket(bucket)),
  kv_put: async ({ key, data }) => ({ seqs: [await kv.put(key, data)] }),
  kv_get: async ({ key }) => ({ data: text(found(await kv.get(key))) }),
  kv_create: async ({ key, data }) => void (await kv.create(key, data)),
  kv_update: async ({ key, data, revision }) => void (await kv.update(key, data, revision)),
  kv_delete: ({ key }) => kv.delete(key),
  kv_purge: ({ key }) => kv.purge(key),
  kv_keys: async () => collect(await kv.keys(), String),
  kv_history: async ({ key }) => collect(await kv.history({ key }), text),
  async kv_watch({ updates_only, history, start }) {
    const include = (updates_only && "updates") || (history && "history");
    watch(await kv.watch({ ...(include && { include }), ...(start && { resumeFromRevision: start }) }));
  },
  open_objects: async ({ bucket }) => void (objects = await library.objects(bucket)),
  object_put: async ({ key, data }) => void (await objects.putBlob({ name: key }, Buffer.from(data))),
  object_get: async ({ key }) => ({ data: Buffer.from(found(await objects.getBlob(key))).toString() }),
  object_delete: async ({ key }) => void (await objects.delete(key)),
  object_list: async () => collect(await objects.list(), (info) => info.name),
  object_watch: async () => watch(await objects.watch({ includeHistory: true })),
};
let supports = `reconnect drain_subscription ack stream_info get_message list_streams list_consumers create_consumer
  delete_consumer purge_stream kv_delete kv_purge object_delete object_list object_watch subscribe.queue subscribe.max_messages
  fetch.expires_ms fetch.heartbeat_ms fetch.max_bytes fetch.keep kv_watch.history kv_watch.start ordered_push.heartbeat_ms
  ordered_push.new_only kv_watch.iterator`;

if (isV2) {
  supports += " serve"; // Version 3 has services in a package of their own.
  operations.push = async ({ subject, stream, consumer }) => {
    acks = true;
    follow(await js.subscribe(subject, consumerOpts().bind(stream, consumer)));
  };
  operations.ordered_push = async ({ subject, heartbeat_ms = 1000, new_only }) => {
    const options = consumerOpts().orderedConsumer().idleHeartbeat(heartbeat_ms);
    follow(await js.subscribe(subject, new_only ? options.deliverNew() : options));
  };
} else {
  supports += " consume.group push.iterator ordered_push.iterator";
}
if (isLegacy) {
  supports += " fetch.no_wait";
  for (const name of ["consume", "ordered", "open_ordered"]) delete operations[name];
  operations.open_consumer = () => void (acks = true);
  operations.fetch = async ({ stream, consumer, batch = 100, max_bytes, no_wait, keep, expires_ms = 2000, heartbeat_ms }) => {
    const options = no_wait ? { no_wait } : { expires: expires_ms, idle_heartbeat: heartbeat_ms };
    for await (const message of js.fetch(stream, consumer, { batch, max_bytes, ...options })) handle(message, { keep });
  };
} else {
  supports += ` open_ordered consume.expires_ms consume.heartbeat_ms ordered.expires_ms ordered.heartbeat_ms ordered.work_ms
    ordered.new_only`;
}

const main = require.resolve(isV2 ? "nats" : "@nats-io/jetstream");
const { version } = JSON.parse(readFileSync(main.replace(/(lib[\\/])?[^\\/]+$/, "package.json")));
emit("hello", `nats.js ${version}${isLegacy ? ", older API" : ""}`, {
  supports: supports.split(/\s+/),
  reports: ["end", "not_found", ...(isV2 ? [] : ["conflict"])],
});
for await (const line of createInterface(process.stdin)) {
  const { op, ...fields } = JSON.parse(line);
  try {
    if (op in operations) emit("done", "", await operations[op](fields));
    else emit("unsupported");
  } catch (error) {
    emit("failed", error, { kind: classify(error) });
  }
}
process.exit();
