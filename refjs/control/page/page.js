// The web page of a test server. It uses only the control API. Text from the server is always inserted as text nodes.

const POLL_MS = 1000;
const LISTED_MAX = 10;
const state = { token: "", server: "", stream: null, before: 0, question: null, title: "", frozen: false };
const shown = new Map();
const byId = (id) => document.getElementById(id);

async function call(operation, fields = {}) {
  const headers = { "Content-Type": "application/json" };
  if (state.token) headers.Authorization = `Bearer ${state.token}`;
  const body = JSON.stringify(state.server ? { server: state.server, ...fields } : fields);
  const response = await fetch(`api/${operation}`, { method: "POST", headers, body }).catch(() => {
    throw new Error("The server does not answer. Check that refjs serve --testing is still running.");
  });
  byId("login").hidden = response.status !== 401;
  const reply = await response.json();
  if (reply.error) throw new Error(reply.error.description);
  return reply;
}

// -- elements ---------------------------------------------------------------------------------------------------

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children);
  return made;
}

const note = (text) => element("p", "muted", text);
const code = (text) => element("code", "", text);
const clockTime = (time) => Object.assign(element("time", "", time.slice(11, 23).replace("Z", "")), { title: time });
const prose = (text) => text.split("`").map((part, index) => (index % 2 ? code(part) : part));

// `key` identifies the button across redraws, so that it keeps the keyboard focus.
function link(text, key, action, isCurrent = false) {
  const button = element("button", "link", text);
  button.dataset.key = key;
  button.onclick = action;
  if (isCurrent) button.setAttribute("aria-current", "true");
  return button;
}

function table(headings, rows, otherwise) {
  if (!rows.length) return note(otherwise);
  const alignment = (column) => (typeof rows[0][column] === "number" ? "number" : "");
  const cell = (value, column) =>
    element("td", alignment(column), ...[typeof value === "number" ? value.toLocaleString("en") : value].flat());
  const head = element("tr", "", ...headings.map((text, column) => element("th", alignment(column), text)));
  const body = rows.map((row) => element("tr", "", ...row.map(cell)));
  return element("table", "", element("thead", "", head), element("tbody", "", ...body));
}

function decisions(list) {
  const item = (each) => {
    const facts = [each.client, each.rule && `rule ${each.rule}`, each.count && `${each.count} times`].filter(Boolean);
    return element(
      "li",
      "",
      element("p", "", ...prose(each.decision)),
      each.change ? element("p", "", element("strong", "", "To change it: "), ...prose(each.change)) : "",
      element("p", "muted", clockTime(each.time), ...facts.map((fact) => ` · ${fact}`)),
    );
  };
  return element("ul", "decisions", ...list.map(item));
}

// Redraw a region only if its data has changed, and keep the keyboard focus inside it.
function draw(id, data, build) {
  const json = JSON.stringify(data);
  if (shown.get(id) === json) return;
  shown.set(id, json);
  const region = byId(id);
  const focused = region.contains(document.activeElement) ? document.activeElement.dataset.key : undefined;
  region.replaceChildren(...[build()].flat());
  if (focused) [...region.querySelectorAll("button")].find((each) => each.dataset.key === focused)?.focus();
}

// -- regions ----------------------------------------------------------------------------------------------------

function drawStreams({ streams, stream_count: count }) {
  const hasAccounts = new Set(streams.map((each) => each.account)).size > 1;
  const row = (each) => {
    const place = { stream: each.name, account: each.account };
    const open = () => {
      Object.assign(state, { stream: place, before: 0 });
      ask(place, `Stream ${each.name}`, false);
    };
    const name = link(each.name, JSON.stringify(place), open, isChosen(each));
    const label = hasAccounts ? [name, ` in ${each.account}`] : name;
    return [label, code(each.subjects.join(" ")), each.retention, each.replicas, each.messages ?? 0, each.bytes ?? 0];
  };
  const headings = ["Stream", "Subjects", "Retention", "Replicas", "Messages", "Bytes"];
  draw("streams", [streams, count, state.stream], () => [
    table(headings, streams.map(row), "This server has no streams yet."),
    count > streams.length ? note(`These are the first ${streams.length} of ${count} streams.`) : "",
  ]);
}

const isChosen = (stream) => stream.name === state.stream?.stream && stream.account === state.stream.account;

function drawStream({ streams, messages }) {
  const stream = streams.find(isChosen);
  byId("stream").hidden = !stream;
  if (!stream) return;
  const place = state.stream;
  byId("stream-title").textContent = `Stream ${stream.name}`;
  const consumer = (each) => [
    link(each.name, each.name, () => ask({ ...place, consumer: each.name }, `Consumer ${each.name}`)),
    ...[each.kind, each.num_pending, each.num_ack_pending, each.num_redelivered],
  ];
  const headings = ["Consumer", "Kind", "Undelivered", "Unacknowledged", "Redelivered"];
  draw("consumers", [place, stream.consumers], () =>
    table(headings, (stream.consumers ?? []).map(consumer), "This stream has no consumers."),
  );
  const message = (each) => [
    link(`${each.seq}`, `${each.seq}`, () => ask({ ...place, seq: each.seq }, `Message ${each.seq} of ${stream.name}`)),
    ...(each.removed
      ? ["", element("span", "muted", "not in the stream"), ""]
      : [clockTime(each.time), code(each.subject), code(each.payload)]),
  ];
  const turnTo = (before) => () => {
    state.before = before;
    refresh();
  };
  const oldest = messages.at(-1)?.seq ?? 0;
  draw("messages", [place, messages, state.before], () => [
    element("h3", "", "Messages"),
    table(["Sequence", "Stored at", "Subject", "Payload"], messages.map(message), "This stream has no messages."),
    element(
      "p",
      "",
      ...[state.before ? link("Newest", "newest", turnTo(0)) : "", " "],
      oldest > 1 ? link("Older", "older", turnTo(oldest)) : "",
    ),
  ]);
}

function drawAnswer(answer) {
  // A current condition has the time of the request, which alone is no reason to redraw.
  const data = [state.title, answer?.reasons?.map((each) => each.decision), answer?.history, answer?.message];
  draw("answer", data, () => {
    if (!answer) return note("Select a stream, a consumer, a message or a connection, or ask by name.");
    const title = element("h3", "", state.title);
    if (answer instanceof Error) return [title, element("p", "error", ...prose(answer.message))];
    const rows = answer.history.map((each) => [clockTime(each.time), prose(each.decision)]);
    return [
      ...[title, decisions(answer.reasons), element("h3", "", "History")],
      table(["Time", "Decision"], rows, "The record holds no decision about this."),
      answer.complete ? "" : note("The record has dropped its oldest decisions."),
    ];
  });
}

function drawFaults(faults) {
  const row = (each) => [
    [each.fault, each.nearest_miss ? element("div", "muted", `Nearest miss: ${each.nearest_miss}`) : ""],
    ...[each.matches, each.hits, link("Heal", `${each.id}`, () => act("heal", { id: each.id }))],
  ];
  draw("faults", faults, () => table(["Fault", "Matches", "Hits", "Action"], faults.map(row), "No fault is in force."));
}

function drawClock(status, servers) {
  state.frozen = status.frozen;
  byId("now").textContent = `${status.now.slice(0, 19).replace("T", " ")} UTC`;
  byId("frozen").hidden = !status.frozen;
  byId("freeze").textContent = status.frozen ? "Unfreeze" : "Freeze";
  draw("server", [servers, status.server], () =>
    servers.map((each) => new Option(`${each.server} (${each.url})`, each.server, false, each.server === status.server)),
  );
}

// -- behaviour --------------------------------------------------------------------------------------------------

function say(text, isError = false) {
  byId("status").className = isError ? "error" : "";
  if (byId("status").textContent !== text) byId("status").textContent = text;
}

let latest = 0;
let isDisconnected = false;

async function refresh() {
  const turn = ++latest;
  try {
    const [status, { servers }, overview, { warnings }, { faults }, { timers }, answer] = await Promise.all([
      ...[call("status"), call("servers"), call("overview", { ...state.stream, before: state.before })],
      ...[call("warnings"), call("faults"), call("timers")],
      state.question && call("explain", state.question).catch((error) => error),
    ]);
    if (turn !== latest) return;
    drawClock(status, servers);
    drawStreams(overview);
    drawStream(overview);
    drawAnswer(answer);
    drawFaults(faults);
    const connection = (each, index) => [
      link(each.name, `${index}`, () => ask({ connection: each.name }, `Connection ${each.name}`)),
      ...[each.account, each.subscriptions],
    ];
    draw("connections", overview.connections, () =>
      table(["Client", "Account", "Subscriptions"], overview.connections.map(connection), "No client is connected."),
    );
    const recent = warnings.slice(-LISTED_MAX).reverse();
    draw("warnings", recent, () => (recent.length ? decisions(recent) : note("No client has made a mistake.")));
    const due = timers.slice(0, LISTED_MAX).map((each) => [each.at, each.kind, each.stream, each.consumer]);
    draw("timers", due, () =>
      table(["Due at", "Kind", "Stream", "Consumer"], due.map(([at, ...rest]) => [clockTime(at), ...rest]), "No timer is set."),
    );
    if (isDisconnected) say("");
    isDisconnected = false;
    document.documentElement.dataset.ready = "yes";
  } catch (error) {
    isDisconnected = true;
    state.server = ""; // The selected test server may have been deleted.
    say(error.message, true);
  }
}

async function ask(question, title, movesFocus = true) {
  Object.assign(state, { question, title });
  await refresh();
  if (movesFocus) byId("answer").focus();
}

async function act(operation, fields) {
  try {
    say((await call(operation, fields)).text.slice(0, LISTED_MAX).join("\n"));
  } catch (error) {
    say(error.message, true);
  }
  await refresh();
}

function onSubmit(id, action) {
  byId(id).onsubmit = (event) => {
    event.preventDefault();
    action();
  };
}

onSubmit("advance", () => act("advance", { duration: byId("duration").value }));
onSubmit("ask", () => ask({ [byId("kind").value]: byId("name").value }, byId("name").value));
onSubmit("fault", () => {
  const [action, on, subject, duration] = ["action", "on", "subject", "lasting"].map((id) => byId(id).value || undefined);
  act("fault", { action, on, subject, duration });
});
onSubmit("login", () => {
  state.token = byId("token").value;
  byId("token").value = "";
  refresh();
});
byId("next").onclick = () => act("next");
byId("freeze").onclick = () => act(state.frozen ? "unfreeze" : "freeze");
byId("server").onchange = () => {
  Object.assign(state, { server: byId("server").value, stream: null, question: null });
  refresh();
};

for (;;) {
  if (!document.hidden || !latest) await refresh();
  await new Promise((resume) => setTimeout(resume, POLL_MS));
}
