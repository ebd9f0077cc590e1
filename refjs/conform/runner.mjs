// Runs the test vectors described in docs/test-an-implementation/vectors.md against a server.
// The runner needs only Node.js:
//   node runner.mjs nats://127.0.0.1:4222 [FILE or FOLDER ...]
import { readFileSync, readdirSync, statSync } from "node:fs";
import { createConnection } from "node:net";

const STANDARD = { verbose: false, pedantic: false, echo: true, headers: true, no_responders: true, protocol: 0 };
const duration = (text) => parseInt(text) * { ms: 1, s: 1e3, m: 6e4, h: 36e5 }[text.replace(/\d+/, "")];
const isObject = (v) => v !== null && typeof v === "object" && !Array.isArray(v);
const show = (v) => (v === undefined ? "nothing" : JSON.stringify(v).slice(0, 300));

// ---- patterns (`match` throws an error at the first difference)

const TYPES = {
  int: Number.isInteger, array: Array.isArray, object: isObject, nonempty: (v) => Object.keys(v ?? "").length > 0,
  string: (v) => typeof v === "string", bool: (v) => typeof v === "boolean",
  time: (v) => /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z$/.test(v),
};
const numeral = (token) => (/^(0|[1-9]\d*)$/.test(token) ? +token : token);
const OPERATORS = {
  $any: () => true,
  $absent: (_, v) => v === undefined,
  $type: (type, v) => TYPES[type](v),
  $regex: (regex, v) => typeof v === "string" && new RegExp(`^(?:${regex})$`, "s").test(v),
  $range: ([low, high], v) => typeof v === "number" && v >= (low ?? -Infinity) && v <= (high ?? Infinity),
  $approx: ([middle, tolerance], v) => OPERATORS.$range([middle - tolerance, middle + tolerance], v),
  $exact: (pattern, v, ...rest) => matchMembers(pattern, v, ...rest) && Object.keys(v).every((key) => key in pattern),
  $object: (pattern, v, ...rest) => matchMembers(pattern, v, ...rest),
  $unordered: (patterns, v, saved) => v.length === patterns.length && assign(patterns, v, saved),
  $contains: (patterns, v, saved) => patterns.every((each) => v.some((item) => fits(match, each, item, saved))),
  $size: (pattern, v, ...rest) => match(pattern, isObject(v) ? Object.keys(v).length : v.length, ...rest),
  $tokens: (pattern, v, ...rest) => match(pattern, v.split(".").map(numeral), ...rest),
  $base64: (pattern, v, ...rest) => match(pattern, `${Buffer.from(v, "base64")}`, ...rest),
  $one_of: (patterns, v, saved) => patterns.some((each) => fits(match, each, v, saved)),
  $as: (name, v, saved) => { saved[name] = v; return true; },
};
function match(pattern, v, saved, place = "") {
  const check = (holds) => { if (!holds) throw new Error(`${place} expected ${show(pattern)}, got ${show(v)}`); };
  if (Array.isArray(pattern)) {
    check(Array.isArray(v) && v.length === pattern.length);
    pattern.forEach((each, i) => match(each, v[i], saved, `${place}[${i}]`));
  } else if (!isObject(pattern)) check(v === pattern);
  else if (!Object.keys(pattern).length || !Object.keys(pattern).every((key) => key.startsWith("$"))) {
    check(isObject(v) && matchMembers(pattern, v, saved, place));
  } else {
    check(v !== undefined || "$absent" in pattern);
    for (const key in pattern) check(OPERATORS[key](pattern[key], v, saved, place));
  }
  return true;
}
function matchMembers(pattern, v, saved, place) {
  for (const key in pattern) match(pattern[key], v[key], saved, `${place}.${key}`);
  return true;
}
function fits(how, pattern, v, saved) {
  try { return how(pattern, v, saved); } catch { return false; }
}
function assign([first, ...others], values, saved, how = match) { // Match each pattern to a different value.
  const suits = (v, i) => fits(how, first, v, saved) && assign(others, values.toSpliced(i, 1), saved, how);
  return first === undefined || values.some(suits);
}
function fill(value, saved) { // Replace each `{{name}}` with the saved variable.
  if (Array.isArray(value)) return value.map((each) => fill(each, saved));
  if (isObject(value)) return Object.fromEntries(Object.entries(value).map((pair) => fill(pair, saved)));
  const whole = /^\{\{(\w+)\}\}$/.exec(value);
  if (typeof value !== "string" || whole) return whole ? saved[whole[1]] : value;
  return value.replace(/\{\{(\w+)\}\}/g, (_, name) => saved[name]);
}

// ---- messages

function bytes({ text = "", base64, json, repeat = 1 }) {
  const written = base64 ?? (json === undefined ? `${text}` : JSON.stringify(json));
  return Buffer.concat(Array(repeat).fill(Buffer.from(written, base64 === undefined ? "utf8" : "base64")));
}
function publish({ subject, reply = "", headers, header_block = "", ...rest }) {
  const lines = Object.entries(headers ?? {}).flatMap(([name, v]) => [v].flat().map((each) => `${name}: ${each}\r\n`));
  const block = Buffer.from(headers ? `NATS/1.0\r\n${lines.join("")}\r\n` : header_block);
  const body = Buffer.concat([block, bytes(rest)]);
  const verb = block.length ? `HPUB ${subject} ${reply} ${block.length}` : `PUB ${subject} ${reply}`;
  return Buffer.concat([Buffer.from(`${verb} ${body.length}\r\n`), body, Buffer.from("\r\n")]);
}
function matchMessage(template, { sub, subject, reply, block, payload }, saved, place = "") {
  const pattern = fill(template, saved);
  const text = `${payload}`, values = {}, [, status = null, description] = /^NATS\/1\.0 +(\d+) ?(.*)/.exec(block) ?? [];
  for (const [, name, value] of block.matchAll(/\r\n(.*?): *(.*)/g)) (values[name] ??= []).push(value);
  for (const name in values) if (!Array.isArray(pattern.headers?.[name])) values[name] = values[name][0];
  const message = { sub, subject, reply, status: status && +status, description, headers: block ? values : null };
  Object.assign(message, { header_block: block, text, base64: payload.toString("base64"), size: payload.length });
  try { message.json = JSON.parse(text); } catch { message.json = text; }
  return match(pattern, message, saved, place);
}

// ---- running one vector

async function play(vector, url, saved = {}) { // Return the first difference, "met" or "skipped".
  saved.u = Math.random().toString(36).toUpperCase().slice(2, 10).padEnd(8, "0");
  const connections = {}, subs = {};
  let inbox = [], sids = 0, changed;

  const until = (done, within = "5s") => new Promise((resolve) => { // Every socket event calls `changed`.
    const timer = setTimeout(resolve, duration(within));
    (changed = () => done() && resolve(clearTimeout(timer)))();
  });
  function receive(c) {
    for (let end; !c.raw && (end = c.bytes.indexOf("\r\n")) >= 0; c.bytes = c.bytes.subarray(end + 2)) {
      const fields = `${c.bytes.subarray(0, end)}`.split(" "), start = end + 2;
      if (fields[0].endsWith("MSG")) {
        end = start + +fields.pop();
        if (c.bytes.length < end + 2) return;
        const middle = start + (fields[0] === "HMSG" ? +fields.pop() : 0), [, subject, sid, reply = null] = fields;
        const block = `${c.bytes.subarray(start, middle)}`, payload = c.bytes.subarray(middle, end);
        inbox.push({ sub: c.names[sid], subject, reply, block, payload });
      } else if (fields[0] === "PING") c.write("PONG\r\n");
      else if (fields[0] === "PONG") c.pongs++;
      else if (fields[0] === "-ERR") c.error ??= fields.join(" ");
    }
  }
  async function take(names, count, within) { // Return the next messages of these subscriptions, in order.
    const waiting = () => inbox.filter(({ sub }) => names.includes(sub)).slice(0, count);
    await until(() => waiting().length === count, within);
    const taken = waiting();
    inbox = inbox.filter((message) => !taken.includes(message));
    match({ length: count }, { length: taken.length }, saved, "messages");
    return taken;
  }

  const STEPS = { // `c` is the step's connection.
    async open(_, { on = "c", info = {} }) {
      const socket = createConnection(url.port || 4222, url.hostname).setNoDelay();
      const c = (connections[on] = { socket, raw: true, bytes: Buffer.alloc(0), pongs: 0, names: {} });
      c.write = (data) => socket.write(data);
      socket.on("data", (data) => { c.bytes = Buffer.concat([c.bytes, data]); receive(c); changed(); });
      socket.on("error", () => {}).on("close", () => { c.closed = true; changed(); });
      await STEPS.recv(c, { line: { $regex: "INFO .*", $as: "" } });
      match(info, JSON.parse(saved[""].slice(5)), saved);
      return c;
    },
    async connect(_, step) {
      const c = await STEPS.open(_, step);
      c.raw = false;
      c.write(`CONNECT ${JSON.stringify(step.options ?? STANDARD)}\r\n`);
      await STEPS.flush(c);
    },
    close: (c) => c.socket.destroy(),
    send: (c, step) => c.write(bytes(step)),
    async recv(c, { line, within, ...step }) {
      const size = () => (line === undefined ? bytes(step).length : c.bytes.indexOf("\r\n") + 2 || Infinity);
      await until(() => c.bytes.length >= size() || c.closed, within);
      const got = `${c.bytes.subarray(0, size())}`;
      match(line ?? `${bytes(step)}`, line === undefined ? got : got.slice(0, -2), saved);
      c.bytes = c.bytes.subarray(size());
    },
    async closed(c, { within }) {
      await until(() => c.closed, within);
      match({ closed: true, bytes: "" }, { closed: c.closed, bytes: `${c.bytes}` }, saved);
    },
    async flush(c) {
      const pongs = c.pongs + 1;
      c.write("PING\r\n");
      await until(() => c.pongs === pongs || c.closed);
      match({ pongs, error: { $absent: true } }, c, saved);
    },
    async sub(c, { sub, subject, queue = "" }) {
      subs[sub] = { c, sid: ++sids };
      c.names[sids] = sub;
      c.write(`SUB ${subject} ${queue} ${sids}\r\n`);
      await STEPS.flush(c);
    },
    async unsub(_, { sub, max = "" }) {
      subs[sub].c.write(`UNSUB ${subs[sub].sid} ${max}\r\n`);
      await STEPS.flush(subs[sub].c);
    },
    pub: (c, step) => c.write(publish(step)),
    async request(c, { expect = {}, eventually = "0s", ...step }) {
      for (const end = Date.now() + duration(eventually); ; await until(() => false, "50ms")) {
        const sub = `_INBOX.${saved.u}.${sids + 1}`;
        try {
          await STEPS.sub(c, { sub, subject: sub });
          c.write(publish({ ...step, reply: sub }));
          const [answer] = await take([sub], 1);
          c.write(`UNSUB ${subs[sub].sid}\r\n`);
          return matchMessage(expect, answer, saved);
        } catch (error) { if (Date.now() >= end) throw error; }
      }
    },
    async expect(_, { sub, messages, order, within }) {
      const taken = await take([sub].flat(), messages.length, within);
      if (order === "any") return match(true, assign(messages, taken, saved, matchMessage), saved, "in any order");
      messages.forEach((pattern, i) => matchMessage(pattern, taken[i], saved, `messages[${i}]`));
    },
    async silent(c, { sub, wait = "0s" }) {
      await until(() => false, wait);
      if (sub === undefined && c.raw) return STEPS.recv(c, { text: "PONG\r\n", ...c.write("PING\r\n") });
      for (const each of sub === undefined ? [c] : [sub].flat().map((name) => subs[name].c)) await STEPS.flush(each);
      match([], inbox.filter((message) => [sub].flat().includes(message.sub)), saved);
    },
    wait: (_, { time }) => until(() => false, time),
    async repeat(_, { times, counter = "i", steps }) {
      for (saved[counter] = 1; saved[counter] <= times; saved[counter]++) await follow(steps);
    },
  };
  async function follow(steps) {
    for (const [i, { messages, steps: inner, ...step }] of steps.entries()) { // Messages and nested steps are filled in later.
      try { await STEPS[step.op](connections[step.on ?? "c"], { ...fill(step, saved), messages, steps: inner }); }
      catch (error) { throw new Error(`[${i}] ${step.op} ${error.message}`); }
    }
  }
  const knows = (steps) => steps.every(({ op, steps: inner = [] }) => op in STEPS && knows(inner));
  if (!knows(vector.steps)) return "skipped";
  const difference = await follow(vector.steps).catch((error) => `steps${error.message}`);
  await follow(vector.cleanup ?? []).catch(() => {});
  Object.values(connections).forEach((c) => c.socket.destroy());
  return difference ?? "met";
}

// ---- protecting the server's own streams

const SUITE_SUBJECTS = [ // The vectors cause messages on these. `%` stands for a token with a vector's unique prefix.
  "%", "%.>", "$JS.API.*.*.%", "$JS.API.*.*.%.>", "$JS.API.*.*.*.%", "$JS.API.*.*.*.%.>", "$JS.EVENT.*.*.*.%",
  "$JS.EVENT.*.*.*.%.>", "_INBOX.%.>", "$KV.%.>", "$O.%.>", "$JS.*.%", "$JS.*.%.>", "$JS.SNAPSHOT.*.%.>",
  "$JS.EVENT.ADVISORY.API", "$JS.API.INFO", "$JS.API.STREAM.NAMES", "$JS.API.STREAM.LIST", "$JS.API.FOO.BAR",
  "$JS.API.STREAM.CREATE.A.B", "$JS.API.STREAM", "$JS.API.STREAM.INFO", "$JS.API.STREAM.MSG.GET", "$JS.M.*", "$JS.S.*",
  "$JSC.R.*",
];
const overlap = ([a, ...x], [b, ...y]) =>
  a === undefined || b === undefined ? a === b : [a, b].includes(">") || ((a === b || [a, b].includes("*")) && overlap(x, y));
async function findCapturingStream(url) { // A server that does not list its streams passes, and fails the vectors.
  for (let offset = 0; offset < 1e6; ) {
    const saved = {}, expect = { json: { streams: { $as: "streams" } } };
    const list = { op: "request", subject: "$JS.API.STREAM.LIST", json: { offset }, expect };
    await play({ steps: [{ op: "connect" }, list] }, url, saved);
    if (!saved.streams?.length) return;
    for (const { config } of saved.streams) {
      const captures = (subject) => SUITE_SUBJECTS.some((each) => overlap(subject.split("."), each.split(".")));
      if (config?.subjects?.some(captures)) return config.name;
    }
    offset += saved.streams.length;
  }
}

// ---- running all vectors

const [address = "nats://127.0.0.1:4222", ...paths] = process.argv.slice(2), url = new URL(address);
const files = (path) => (statSync(path).isFile() ? path : readdirSync(path).flatMap((name) => files(`${path}/${name}`)));
const vectors = (paths.length ? paths : [`${import.meta.dirname}/vectors`]).flatMap(files)
  .filter((name) => name.endsWith(".json")).map((name) => JSON.parse(readFileSync(name)));
const info = await new Promise((resolve) => {
  const socket = createConnection(url.port || 4222, url.hostname);
  socket.on("error", (error) => { console.error(`${address}: ${error.message}`); process.exit(3); });
  socket.once("data", (data) => { socket.destroy(); resolve(JSON.parse(`${data}`.slice(5))); });
});
const capturing = info.jetstream && (await findCapturingStream(url));
if (capturing) {
  console.error(`The stream ${show(capturing)} would store messages of the tests: use another account or another server.`);
  process.exit(3);
}
const number = (release) => release.split("-")[0].split(".").reduce((sum, part, i) => sum + part / 1000 ** i, 0);
const concerns = ({ since = "0", until = "999", features = [], servers }) =>
  !servers && features.every((name) => info[name]) &&
  number(since) <= number(info.version) && number(info.version) < number(until);
const outcomes = [];
await Promise.all(Array.from({ length: 16 }, async () => { // Run 16 vectors concurrently.
  for (let vector; (vector = vectors.shift()); ) outcomes.push([vector, concerns(vector) ? await play(vector, url) : "skipped"]);
}));
const count = { met: 0, skipped: 0, "not met": 0 }, failed = outcomes.filter(([, verdict]) => !(verdict in count));
for (const each of failed.length > 10 ? [] : failed) each[1] = await play(each[0], url); // Retry alone in case of a race.
for (const [vector, verdict] of outcomes) {
  count[verdict in count ? verdict : "not met"]++;
  if (verdict in count) continue;
  console.log(`${vector.id} ${vector.title}\n  ${verdict}`);
  if ((vector.level ?? "MUST") === "MUST") process.exitCode = 1;
}
console.log(count);
