// Builds the page's elements. Text from the server is always inserted as text nodes.

const shown = new Map();
export const byId = (id) => document.getElementById(id);

// These characters are invisible, or change the direction of the text around them.
const UNSAFE = /[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;
export const escapeText = (text) =>
  text.replace(UNSAFE, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, "0")}`);

export function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children.map((each) => (typeof each === "string" ? escapeText(each) : each)));
  return made;
}

export const note = (text) => element("p", "muted", text);
export const code = (text) => element("code", "", text);
// A long subject breaks only after a dot.
export const subject = (text) =>
  element("code", "subject", ...text.split(/(?<=\.)/).flatMap((token) => [element("span", "", token), element("wbr")]));
export const tag = (text, tone = text) => element("span", `tag ${tone}`, text);
export const heading = (text) => element("h3", "", text);
export const formatTime = (time, length = 19) => time.slice(0, length).replace("T", " ").replace("Z", "");
export const dateTime = (time, length) => Object.assign(element("time", "", formatTime(time, length)), { title: time });
export const prose = (text) => text.split("`").map((part, index) => (index % 2 ? subject(part) : part));

// `key` identifies the button across redraws, so that it keeps the keyboard focus.
export function link(text, key, action, isCurrent = false) {
  const button = element("button", "link", text);
  button.dataset.key = key;
  button.onclick = action;
  if (isCurrent) button.setAttribute("aria-current", "true");
  return button;
}

export function table(headings, rows, otherwise) {
  if (!rows.length) return note(otherwise);
  const alignment = (column) => (rows.some((row) => typeof row[column] === "number") ? "number" : "");
  const cell = (value, column) =>
    element("td", alignment(column), ...[typeof value === "number" ? value.toLocaleString("en") : value].flat());
  const head = element("tr", "", ...headings.map((text, column) => element("th", alignment(column), text)));
  const body = rows.map((row) => element("tr", "", ...row.map(cell)));
  return element("table", "", element("thead", "", head), element("tbody", "", ...body));
}

const UNITS = [[86_400_000, "d"], [3_600_000, "h"], [60_000, "min"], [1000, "s"]];

export function formatDuration(milliseconds) {
  const [size, unit] = UNITS.find(([each]) => milliseconds >= each) ?? [1, "ms"];
  return `${Number((milliseconds / size).toPrecision(4))} ${unit}`;
}

const DURATIONS = /^(max_age|duplicate_window|ack_wait|backoff|max_expires|idle_heartbeat|.*_(threshold|timeout|ttl))$/;

export function settings(config) {
  const format = (name, value) => {
    if (Array.isArray(value)) return value.map((each) => format(name, each)).join(", ");
    if (typeof value === "number" && value > 0 && DURATIONS.test(name)) return formatDuration(value / 1e6);
    return typeof value === "string" ? value : JSON.stringify(value);
  };
  const item = ([name, value]) => element("li", "", element("span", "muted", `${name} `), code(format(name, value)));
  return element("ul", "settings", ...Object.entries(config).map(item));
}

// A redraw would clear selected text, so the command has a button. Only a secure origin has a clipboard.
function command(text) {
  const copy = navigator.clipboard ? link("Copy", text, () => navigator.clipboard.writeText(text)) : "";
  return element("div", "command", code(text), " ", copy);
}

const OPEN_LINES_MAX = 20;
const toggled = new Map();

// Returns the findings that are not effects. Each has its effects in the field `effects`.
export const nestEffects = (list) =>
  list
    .map((each, index) => ({ ...each, effects: list.filter((other) => other.effect_of === index) }))
    .filter((each) => !("effect_of" in each));

function listDetails(each) {
  const line = (label, text) => (text ? element("p", "", element("strong", "", label), ...prose(text)) : "");
  const facts = [each.client, each.rule && `rule ${each.rule}`, each.count && `${each.count} times`].filter(Boolean);
  const place = ({ stream, decision }) => (stream && !decision.includes(`\`${stream}\``) ? ` (stream \`${stream}\`)` : "");
  return [
    line("Seen: ", each.evidence),
    line("To change it: ", each.change),
    each.command ? command(each.command) : "",
    line("Caution: ", each.caution),
    ...(each.effects ?? []).map((effect) => line("Effect: ", effect.decision + place(effect))),
    element("p", "muted", dateTime(each.time), ...facts.map((fact) => ` · ${fact}`)),
  ];
}

const listHeadline = (each) => [each.basis === "inferred" ? "Inferred: " : "", ...prose(each.decision)];

export function decisions(list) {
  const item = (each) => element("li", each.severity, element("p", "", ...listHeadline(each)), ...listDetails(each));
  return element("ul", "decisions", ...nestEffects(list).map(item));
}

// Each problem takes one line until it is opened, so that all of them fit on the first screen. `lead` starts the line.
export function problemList(list, lead) {
  const openLines = list.reduce((sum, each) => sum + 5 + (each.effects?.length ?? 0), 0);
  const item = (each) => {
    const key = JSON.stringify([each.cause, each.stream, each.consumer]);
    const count = each.effects?.length ?? 0;
    const effects = count ? element("span", "muted", ` ${count} ${count > 1 ? "effects" : "effect"}`) : "";
    const summary = element("summary", "", ...lead(each), ...listHeadline(each), effects);
    const details = element("details", "", summary, ...listDetails(each));
    details.open = toggled.get(key) ?? (list.length === 1 || openLines <= OPEN_LINES_MAX);
    summary.dataset.key = key;
    summary.onclick = (event) => {
      if (event.target.tagName !== "BUTTON") toggled.set(key, !details.open);
    };
    return element("li", each.severity, details);
  };
  return element("ul", "decisions", ...list.map(item));
}

export function timeline(events) {
  const item = (each, index) => {
    const gap = index ? Date.parse(each.time) - Date.parse(events[index - 1].time) : 0;
    const when = element("div", "muted", dateTime(each.time, 23), gap > 0 ? ` · ${formatDuration(gap)} later` : "");
    return element("li", each.severity, when, ...prose(each.decision));
  };
  return element("ol", "timeline", ...events.map(item));
}

// Redraw a region only if its data has changed, and keep the keyboard focus inside it.
export function draw(id, data, build) {
  const json = JSON.stringify(data);
  const region = byId(id);
  if (shown.get(id) === json) return;
  shown.set(id, json);
  const focused = region.contains(document.activeElement) ? document.activeElement.dataset.key : undefined;
  region.replaceChildren(...[build()].flat());
  if (focused) [...region.querySelectorAll("button, summary")].find((each) => each.dataset.key === focused)?.focus({ preventScroll: true });
}
