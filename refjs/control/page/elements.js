// Builds the page's elements. Text from the server is always inserted as text nodes.

const shown = new Map();
export const byId = (id) => document.getElementById(id);

// These characters control a terminal, hide text or change its direction. Tag characters may only spell a flag.
const UNSAFE = /[\p{Cc}\u2028-\u202e\u2066-\u206f\ufeff\ufff9-\ufffb]|(?<!\u{1f3f4}[\u{e0030}-\u{e007a}]{0,7})[\u{e0000}-\u{e007f}]/gu;
// A joiner or a direction mark serves the script or the emoji beside it. Elsewhere, it only makes two names look alike.
const STRAY = /(?![\u{e0000}-\u{e007f}])(?<![^\p{ASCII}\p{C}])\p{Cf}(?![^\p{ASCII}\p{C}])/gu;

function escapeChar(char) {
  const digits = char.codePointAt(0).toString(16);
  return char.length > 1 ? `\\U${digits.padStart(8, "0")}` : `\\u${digits.padStart(4, "0")}`;
}

export const escapeText = (text) => text.replace(UNSAFE, escapeChar).replace(STRAY, escapeChar);
export const escapeLines = (text) => text.replace(/[^\n\t]+/g, escapeText);

export function element(tag, className, ...children) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...children.map((each) => (typeof each === "string" ? escapeText(each) : each)));
  return made;
}

export const formatCount = (count, noun) => `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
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

// The second click of a double click would repeat the action, or hit the button that has moved under the pointer.
export const onFirstClick = (action) => (event) => (event.detail > 1 ? event.preventDefault() : action());

// `key` identifies the button across redraws, so that it keeps the keyboard focus.
export function link(text, key, action, isCurrent = false) {
  const button = element("button", "link", text);
  button.dataset.key = key;
  button.onclick = onFirstClick(action);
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
const LINE_PIXELS = 1000;
const UNFOLDED_MAX = 2;
const toggled = new Map();

// Returns the findings that are not effects. Each has its effects in the field `effects`.
export function nestEffects(list) {
  const effects = Map.groupBy(list, (each) => each.effect_of);
  return list.map((each, index) => ({ ...each, effects: effects.get(index) ?? [] })).filter((each) => !("effect_of" in each));
}

// Returns the lists of findings that differ only in their place. A few equal findings each get a list of their own.
export function groupByKind(list) {
  const causes = (each) => [...new Set(each.effects?.map((effect) => effect.cause))].sort();
  const kinds = Map.groupBy(list, (each) => JSON.stringify([each.cause, each.severity, causes(each)]));
  const isFolded = (kind) => kind.length > UNFOLDED_MAX;
  const byFirst = new Map([...kinds.values()].flatMap((kind) => (isFolded(kind) ? [[kind[0], kind]] : kind.map((each) => [each, [each]]))));
  return list.flatMap((each) => (byFirst.has(each) ? [byFirst.get(each)] : []));
}

// The server lists only the first findings of a kind, and counts all of them.
const countAlike = (kind) => (kind.length > 1 ? Math.max(kind.length, kind[0].alike ?? 0) : 1);
const identify = (each) => JSON.stringify([each.cause, each.account, each.stream, each.consumer, each.servers]);
export const noteRest = (listed, count, noun) =>
  count > listed ? note(`These are the first ${listed} of ${formatCount(count, noun)}.`) : "";

// The content is built when it is first shown. `key` keeps the fold open across redraws.
function fold(key, summaryParts, build, isOpen = false) {
  const summary = element("summary", "", ...summaryParts);
  const details = element("details", "", summary);
  const fill = () => details.childElementCount > 1 || details.append(...build());
  summary.dataset.key = key;
  summary.onclick = (event) => {
    if (event.target.tagName === "BUTTON") return;
    toggled.set(key, !details.open);
    fill();
  };
  details.open = toggled.get(key) ?? isOpen;
  if (details.open) fill();
  return details;
}

// Returns a fold with all findings of a kind but the first.
function foldRest(key, kind, build) {
  if (kind.length === 1) return "";
  const count = countAlike(kind) - 1;
  const summary = element("span", "muted", `${count.toLocaleString("en")} more of this kind`);
  return fold(key, [summary], () => [...build(kind.slice(1)), noteRest(kind.length - 1, count, "finding")]);
}

function listDetails(each) {
  const line = (label, text) => (text ? element("p", "", element("strong", "", label), ...prose(text)) : "");
  const facts = [each.client, each.rule && `rule ${each.rule}`, each.count && `${each.count} times`].filter(Boolean);
  const place = ({ stream, decision }) => (stream && !decision.includes(`\`${stream}\``) ? ` (stream \`${stream}\`)` : "");
  const effect = (one) => line("Effect: ", one.decision + place(one));
  return [
    line("Seen: ", each.evidence),
    line("To change it: ", each.change),
    each.command ? command(each.command) : "",
    line("Caution: ", each.caution),
    ...groupByKind(each.effects ?? []).flatMap((kind) => [
      effect(kind[0]),
      foldRest(`effects ${identify(each)} ${kind[0].cause} ${kind[0].severity}`, kind, (rest) => rest.map(effect)),
    ]),
    ...(each.others ?? []).map((other) => line("Also: ", other.decision)),
    element("p", "muted", dateTime(each.time), ...facts.map((fact) => ` · ${fact}`)),
  ];
}

const listHeadline = (each) => [each.basis === "inferred" ? "Inferred: " : "", ...prose(each.decision)];

export function decisions(list) {
  const item = (each, ...more) =>
    element("li", each.severity, element("p", "", ...listHeadline(each)), ...listDetails(each), ...more);
  const listRest = (rest) => [element("ul", "decisions", ...rest.map((each) => item(each)))];
  const first = (kind) => item(kind[0], foldRest(`rest ${kind[0].cause} ${kind[0].severity}`, kind, listRest));
  return element("ul", "decisions", ...groupByKind(nestEffects(list)).map(first));
}

// Each kind of problem shows only its headline until it is opened, so that all of them fit on the first screen.
// `name` returns the link to a problem's place.
export function problemList(list, name) {
  const kinds = groupByKind(list);
  const openLines = kinds.reduce((sum, [first]) => sum + 5 + 2 * groupByKind(first.effects ?? []).length, 0);
  const single = (each, isOpen) => {
    const count = groupByKind(each.effects ?? []).reduce((sum, kind) => sum + countAlike(kind), 0);
    const effects = count ? element("span", "muted", ` ${formatCount(count, "effect")}`) : "";
    const summary = [tag(each.severity), " ", name(each), " ", ...listHeadline(each), effects];
    return element("li", each.severity, fold(identify(each), summary, () => listDetails(each), isOpen));
  };
  const several = (kind) => {
    const [first] = kind;
    const count = element("strong", "", formatCount(countAlike(kind), "similar problem"));
    const summary = [tag(first.severity), " ", count, ", such as ", name(first), " ", ...listHeadline(first)];
    const build = () => [
      element("ul", "decisions", ...kind.map((each, index) => single(each, index === 0))),
      noteRest(kind.length, countAlike(kind), "problem"),
    ];
    return element("li", first.severity, fold(`kind ${first.cause} ${first.severity} ${first.effects?.[0]?.cause}`, summary, build));
  };
  const isOpen = kinds.length === 1 || openLines * Math.max(1, LINE_PIXELS / innerWidth) <= OPEN_LINES_MAX;
  return element("ul", "decisions", ...kinds.map((kind) => (kind.length > 1 ? several(kind) : single(kind[0], isOpen))));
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
