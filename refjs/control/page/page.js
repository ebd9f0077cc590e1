// Polls the server, and operates the controls of a test server. `refjs explain --web` serves the same page read-only.

import {
  byId, dateTime, decisions, draw, element, escapeLines, escapeText, formatDuration, formatTime, link, note, onFirstClick,
  table,
} from "./elements.js";
import * as regions from "./regions.js";
import { changeSelection, pick, readSelection, replaceSelection, select, selectServer, takeToken } from "./selection.js";

const POLL_MS = 1000;
const LISTED_MAX = 10;
const TYPING_MS = 150;
const SEARCHES = ["find_stream", "find_item"];
const state = { token: "", frozen: false, isReadOnly: false, busy: new Set(), rules: new Map() };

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
    ...[each.matches, each.hits, link("Heal", `${each.id}`, () => act("heal", { id: each.id }, "fault-status"))],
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

function say(message, isError = false, place = "status") {
  const text = escapeLines(message);
  byId(place).classList.toggle("error", isError);
  if (byId(place).textContent !== text) byId(place).textContent = text;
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
  for (const id of ["symptom", ...SEARCHES]) byId(id).value = readSelection()[id] ?? "";
  await refresh();
  if (event?.detail?.movesFocus) byId("answer").focus();
}

// Reports the text that `perform` returns in `place`, which is beside the control. Each place has one action at a time.
async function report(place, perform, progress = "") {
  if (state.busy.has(place)) return;
  state.busy.add(place);
  const tell = (message, isError) => {
    if (place === "status") isStatusTemporary = false; // The next poll would otherwise clear the message.
    say(message, isError, place);
  };
  if (progress) tell(progress, false);
  try {
    tell((await perform()).text.slice(0, LISTED_MAX).join("\n"), false);
  } catch (error) {
    tell(error.message, true);
  }
  state.busy.delete(place);
  byId(place).scrollIntoView({ block: "nearest" });
  await refresh();
}

const act = (operation, fields, place = "status") => report(place, () => call(operation, fields));

// The page keeps polling meanwhile, so its clock shows how far the server has come.
const moveClock = (operation, fields) =>
  report("status", () => call(operation, fields), "Advancing the clock, and waiting for the clients at each timer…");

async function addRule() {
  const [action, on, subject, duration] = ["action", "on", "subject", "lasting"].map((id) => byId(id).value || undefined);
  const key = JSON.stringify([readSelection().server, action, on, subject, duration]);
  const isSame = (each) => `Fault ${each.id}: ${each.fault}` === state.rules.get(key);
  if ((await call("faults")).faults.some(isSame)) return { text: ["This rule is already in force."] };
  const reply = await call("fault", { action, on, subject, duration });
  state.rules.set(key, reply.text[0]);
  return reply;
}

function onSubmit(id, action) {
  byId(id).querySelector("button").onclick = onFirstClick(() => {});
  byId(id).onsubmit = (event) => {
    event.preventDefault();
    action();
  };
}

function showFieldsOfKind() {
  for (const label of document.querySelectorAll("[data-kinds]")) {
    label.hidden = !label.dataset.kinds.split(" ").includes(byId("kind").value);
  }
}

function ask() {
  const read = (id) => (byId(id).closest("label").hidden ? "" : byId(id).value);
  select({ stream: read("in_stream"), account: read("in_account"), [byId("kind").value]: byId("name").value });
}

let typing;

function search({ target }) {
  replaceSelection({ [target.id]: target.value });
  clearTimeout(typing);
  typing = setTimeout(refresh, TYPING_MS);
}

onSubmit("advance", () => moveClock("advance", { duration: byId("duration").value }));
onSubmit("ask", ask);
onSubmit("fault", () => report("fault-status", addRule));
onSubmit("login", () => {
  state.token = byId("token").value;
  byId("token").value = "";
  refresh();
});
byId("next").onclick = () => moveClock("next");
byId("freeze").onclick = onFirstClick(() => act(state.frozen ? "unfreeze" : "freeze"));
byId("server").onchange = () => selectServer(byId("server").value);
byId("kind").onchange = showFieldsOfKind;
byId("symptom").onchange = () => changeSelection({ symptom: byId("symptom").value });
for (const id of SEARCHES) byId(id).oninput = search;
addEventListener("selection", showSelection);
addEventListener("hashchange", showSelection);

showFieldsOfKind();
say("Examining the server…");
await showSelection();
for (let cost = 0; ; ) {
  // A test server answers on the thread that serves its clients. `refjs explain` limits its own rate.
  await new Promise((resume) => setTimeout(resume, POLL_MS + (state.isReadOnly ? 0 : Math.min(4 * cost, 30_000))));
  const began = performance.now();
  if (!document.hidden) await refresh();
  cost = performance.now() - began;
}
