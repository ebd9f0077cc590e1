// Polls the server, and operates the controls of a test server. `refjs explain --web` serves the same page read-only.

import { byId, dateTime, decisions, draw, element, escapeText, formatDuration, formatTime, link, note, table } from "./elements.js";
import * as regions from "./regions.js";
import { changeSelection, pick, readSelection, select, selectServer, takeToken } from "./selection.js";

const POLL_MS = 1000;
const LISTED_MAX = 10;
const INPUTS = ["symptom", "find_stream", "find_item"];
const state = { token: "", frozen: false, isReadOnly: false };

async function call(operation, fields = {}) {
  const headers = { "Content-Type": "application/json" };
  const given = takeToken();
  if (state.token || given) headers.Authorization = `Bearer ${state.token || given}`;
  const body = JSON.stringify({ ...pick(readSelection(), "server"), ...fields });
  const response = await fetch(`api/${operation}`, { method: "POST", headers, body }).catch(() => {
    throw new Error("refjs does not answer. Check that it is still running.");
  });
  byId("login").hidden = response.status !== 401;
  if (response.status === 401) state.token = "";
  const reply = await response.json();
  if (reply.error) throw new Error(reply.error.description);
  return reply;
}

function drawFaults(faults) {
  const row = (each) => [
    [each.fault, each.nearest_miss ? element("div", "muted", `Nearest miss: ${each.nearest_miss}`) : ""],
    ...[each.matches, each.hits, link("Heal", `${each.id}`, () => act("heal", { id: each.id }))],
  ];
  draw("faults", faults, () => table(["Fault", "Matches", "Hits", "Action"], faults.map(row), "No fault is in force."));
}

function drawControls(status, { warnings }, { faults }, { timers }) {
  state.frozen = status.frozen;
  byId("frozen").hidden = !status.frozen;
  byId("freeze").textContent = status.frozen ? "Unfreeze" : "Freeze";
  drawFaults(faults);
  const recent = warnings.slice(-LISTED_MAX).reverse();
  draw("warnings", recent, () => (recent.length ? decisions(recent) : note("No client has made a mistake.")));
  const wait = (each) => formatDuration(Math.max(Date.parse(each.at) - Date.parse(status.now), 0));
  const due = timers.slice(0, LISTED_MAX).map((each) => [each.at, wait(each), each.kind, each.stream, each.consumer]);
  draw("timers", due, () =>
    table(["Due at", "In", "Kind", "Stream", "Consumer"], due.map(([at, ...rest]) => [dateTime(at), ...rest]), "No timer is set."),
  );
}

// These requests do not name the selected test server, so that another can be chosen after it was deleted.
async function refreshHeader(selection) {
  const own = await call("status", { server: undefined });
  state.isReadOnly = Boolean(own.read_only);
  document.documentElement.dataset.mode = state.isReadOnly ? "read-only" : "testing";
  byId("title").textContent = state.isReadOnly ? "refjs explain (read-only)" : "refjs test server";
  if (state.isReadOnly) return;
  const { servers } = await call("servers", { server: undefined });
  const chosen = selection.server || own.server;
  if (!servers.some((each) => each.server === chosen)) servers.push({ server: chosen, url: "deleted" });
  draw("server", [servers, chosen], () =>
    servers.map((each) => new Option(`${each.server} (${each.url})`, each.server, false, each.server === chosen)),
  );
}

function say(message, isError = false) {
  const text = message.split("\n").map(escapeText).join("\n");
  byId("status").className = isError ? "error" : "";
  if (byId("status").textContent !== text) byId("status").textContent = text;
}

let latest = 0;
let isStatusTemporary = true;

async function refresh() {
  const turn = ++latest;
  const selection = readSelection();
  const place = pick(selection, "stream", "account", "consumer", "seq");
  const question = { ...place, ...pick(selection, "subject", "msg_id", "connection", "symptom") };
  try {
    await refreshHeader(selection);
    const [overview, answer, suspects, status, ...lists] = await Promise.all([
      call("overview", { ...place, ...pick(selection, "before", "key", "find_stream", "find_item") }),
      Object.keys(question).length ? call("explain", question).catch((error) => error) : null,
      ...(state.isReadOnly ? [] : ["problems", "status", "warnings", "faults", "timers"]).map((name) => call(name)),
    ]);
    if (turn !== latest) return;
    const now = `${formatTime(overview.now)} UTC`;
    byId("now").textContent = status ? now : `Examined at ${now}, every ${formatDuration(overview.interval * 1000)}`;
    byId("examined").textContent = escapeText(overview.examined ?? "").replaceAll("`", "");
    document.title = (overview.problem_count ? `(${overview.problem_count}) ` : "") + byId("title").textContent;
    if (status) drawControls(status, ...lists);
    regions.drawProblems(overview, suspects?.problems ?? []);
    regions.drawCluster(overview, (status ?? overview).members);
    regions.drawStreams(overview);
    regions.drawStream(overview, selection);
    regions.drawConnections(overview, state.isReadOnly);
    regions.drawAnswer(answer, selection);
    regions.drawDetails(overview, selection);
    regions.drawHistory(overview, answer, state.isReadOnly);
    if (isStatusTemporary) say("");
    isStatusTemporary = false;
    document.body.className = "";
    document.documentElement.dataset.ready = "yes";
  } catch (error) {
    if (turn !== latest) return;
    isStatusTemporary = true;
    document.body.className = "stale";
    document.title = `(no data) ${byId("title").textContent}`;
    say(error.message, true);
  }
}

async function showSelection(event) {
  for (const id of INPUTS) byId(id).value = readSelection()[id] ?? "";
  await refresh();
  if (event?.detail?.movesFocus) byId("answer").focus();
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
onSubmit("ask", () => select({ [byId("kind").value]: byId("name").value }));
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
byId("server").onchange = () => selectServer(byId("server").value);
for (const id of INPUTS) byId(id).onchange = () => changeSelection({ [id]: byId(id).value });
addEventListener("selection", showSelection);
addEventListener("hashchange", showSelection);

say("Examining the server…");
await showSelection();
for (let cost = 0; ; ) {
  // A test server answers on the thread that serves its clients. `refjs explain` limits its own rate.
  await new Promise((resume) => setTimeout(resume, POLL_MS + (state.isReadOnly ? 0 : Math.min(4 * cost, 30_000))));
  const began = performance.now();
  if (!document.hidden) await refresh();
  cost = performance.now() - began;
}
