// @ts-check
// The report's data model, independent of the DOM: loading, filtering and time formatting.
// `content.py` builds the data and documents each field.

/** @typedef {{begin: number, end: number}} View  The visible time range, in nanoseconds. */
/** @typedef {{spans: [number, number, string, number][], cuts: [number, number][], log: number[][]}} ServerLane */
/** @typedef {{begin: number, end: number, server: string, text: string, detail: string}} Fault */
/** @typedef {{id: string, title: string, kind: string, examined: number, findings: string[], note: string, word: string, omitted: number}} Property */
/**
 * @typedef {{
 *   scenario: string, question: string, seed: number, ended: number, quiet: number,
 *   servers: string[], clients: string[], names: string[], kinds: string[], texts: string[], fates: string[],
 *   faults: Fault[], groups: Record<string, Record<string, ServerLane>>,
 *   publishes: number[][], messages: number[][], deliveries: number[][], verdict: string, properties: Property[],
 *   facts: string, summary: string, headline: string, tone: string, harm: string, cause: string,
 *   command: string, plan: string, command_note: string,
 * }} Content
 */
/** @typedef {{messages: Uint8Array, publishes: Uint8Array, deliveries: Uint8Array, found: number}} Found */

const SECOND = 1e9;
const MILLISECOND = 1e6;

/** The column indexes within each type of row. */
const SENT = 0, ARRIVED = 1, SOURCE = 2, TARGET = 3, KIND = 4, TEXT = 5;
const CLIENT = 0, INVOKED = 1, COMPLETED = 2, FATE = 3, SEQUENCE = 4, ATTEMPTS = 5, VALUE = 6;
const AT = 0, TAKER = 1, CONSUMER = 2, STORED = 3, DELIVERY = 4, BODY = 5, PUBLISHED = 6;

/**
 * Decode the data embedded in the page, which is compressed JSON encoded as base64.
 * @param {string} packed
 * @returns {Promise<Content>}
 */
async function unpack(packed) {
  const bytes = Uint8Array.from(atob(packed.trim()), (letter) => letter.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  return JSON.parse(await new Response(stream).text());
}

/**
 * Select the rows that match a query. Every query word must appear in the row's names, kind or text.
 * Rows whose kind is in `hidden` are excluded.
 * @param {Content} run
 * @param {string} query
 * @param {Set<string>} hidden
 * @returns {Found}
 */
function select(run, query, hidden) {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  const shownKind = run.kinds.map((kind) => !hidden.has(kind));
  const shownFate = run.fates.map((fate) => !hidden.has(fate));
  /** Find the texts that contain each query word. Many rows share a text, so each text is searched only once. */
  const found = (/** @type {string[]} */ texts) =>
    words.map((word) => texts.map((text) => hasWord(text.toLowerCase(), word)));
  const names = found(run.names), kinds = found(run.kinds), texts = found(run.texts), fates = found(run.fates);
  const answers = words.map((_, word) => findAnswers(run, texts[word]));
  const messages = Uint8Array.from(run.messages, (row) =>
    Number(shownKind[row[KIND]] && words.every((_, word) =>
      names[word][row[SOURCE]] || names[word][row[TARGET]] || kinds[word][row[KIND]] || texts[word][row[TEXT]] ||
      answers[word].has(row[TEXT]))));
  const publishes = Uint8Array.from(run.publishes, (row) =>
    Number(shownFate[row[FATE]] && words.every((_, word) =>
      names[word][row[CLIENT]] || fates[word][row[FATE]] || texts[word][row[VALUE]])));
  const deliveries = Uint8Array.from(run.deliveries, (row) =>
    Number(words.every((_, word) =>
      names[word][row[TAKER]] || names[word][row[CONSUMER]] || texts[word][row[BODY]])));
  return {messages, publishes, deliveries, found: sum(messages) + sum(publishes) + sum(deliveries)};
}

/**
 * Return the texts of the responses to the matching publishes. An acknowledgement repeats only the reply subject.
 * @param {Content} run
 * @param {boolean[]} matches  whether each text matches
 * @returns {Set<number>}
 */
function findAnswers(run, matches) {
  const inboxes = (/** @type {number[]} */ row) => run.texts[row[TEXT]].match(/_INBOX\.[\w.-]+/g) ?? [];
  const isKind = (/** @type {number[]} */ row, /** @type {string[]} */ ...kinds) => kinds.includes(run.kinds[row[KIND]]);
  const awaited = new Set(run.messages.filter((row) => matches[row[TEXT]] && isKind(row, "publish")).flatMap(inboxes));
  const isAnswer = (/** @type {number[]} */ row) =>
    isKind(row, "answer", "routed") && inboxes(row).some((inbox) => awaited.has(inbox));
  return new Set(awaited.size ? run.messages.filter(isAnswer).map((row) => row[TEXT]) : []);
}

/**
 * Return whether `text` contains `word` other than as part of a longer number. `p1-3` does not match `p1-38`.
 * @param {string} text
 * @param {string} word
 */
function hasWord(text, word) {
  const endsInDigit = /\d$/.test(word);
  for (let at = text.indexOf(word); at >= 0; at = text.indexOf(word, at + 1)) {
    if (!endsInDigit || !/\d/.test(text.charAt(at + word.length))) return true;
  }
  return false;
}

/** @param {Uint8Array} flags */
function sum(flags) {
  return flags.reduce((total, flag) => total + flag, 0);
}

/**
 * Return the messages that are selected and were in flight during the visible time range.
 * @param {Content} run
 * @param {View} view
 * @param {Uint8Array} selected
 * @returns {number[]}
 */
function underWay(run, view, selected) {
  const places = [];
  for (let place = 0; place < run.messages.length; place++) {
    const row = run.messages[place];
    if (row[SENT] > view.end) break;
    if (selected[place] && Math.max(row[SENT], row[ARRIVED]) >= view.begin) places.push(place);
  }
  return places;
}

/**
 * Return the view scaled by `factor` around the time `fixed`, clamped to the duration of the run.
 * @param {View} view
 * @param {number} factor  a value below 1 zooms in
 * @param {number} fixed
 * @param {number} ended
 * @returns {View}
 */
function zoomed(view, factor, fixed, ended) {
  const span = Math.min(ended, Math.max(20_000, (view.end - view.begin) * factor));
  const share = (fixed - view.begin) / (view.end - view.begin);
  return within(fixed - share * span, span, ended);
}

/**
 * Return a view of `span` nanoseconds that starts at `begin`, shifted if necessary to fit within the run.
 * @param {number} begin
 * @param {number} span
 * @param {number} ended
 * @returns {View}
 */
function within(begin, span, ended) {
  const first = Math.max(0, Math.min(begin, ended - span));
  return {begin: first, end: first + span};
}

/**
 * Return at most `count` round tick values for the time axis.
 * @param {View} view
 * @param {number} count
 * @returns {number[]}
 */
function ticks(view, count) {
  const least = (view.end - view.begin) / count;
  const power = 10 ** Math.floor(Math.log10(least));
  const step = [1, 2, 5, 10].map((factor) => factor * power).find((size) => size >= least) ?? 10 * power;
  const times = [];
  for (let at = Math.ceil(view.begin / step) * step; at <= view.end; at += step) times.push(at);
  return times;
}

/**
 * Format a point in time with a precision that suits the width of the view.
 * @param {number} at
 * @param {number} [span]
 */
function moment(at, span = SECOND) {
  const digits = span > 20 * SECOND ? 0 : span > 2 * SECOND ? 1 : span > 20 * MILLISECOND ? 3 : 6;
  return `${(at / SECOND).toFixed(digits)} s`;
}

/** @param {number} ns */
function duration(ns) {
  if (ns >= SECOND) return `${(ns / SECOND).toFixed(2)} s`;
  return ns >= MILLISECOND ? `${(ns / MILLISECOND).toFixed(2)} ms` : `${(ns / 1000).toFixed(1)} µs`;
}

/**
 * Return a run's text with an escape for each character that is invisible or would reorder the text around it.
 * @param {string} text
 */
function escaped(text) {
  return text.replace(/(?!\n)[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu,
    (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/**
 * Return the Raft group that a violation is about: the one that it names, or else that of a stream that it names.
 * @param {Content} run
 * @param {string} sentence
 */
function groupOf(run, sentence) {
  const groups = Object.keys(run.groups).filter(Boolean), words = new Set(sentence.split(/[\s,:;()]+/));
  const streams = new Set([...words].flatMap((word) => word.split("/")));
  return groups.find((group) => words.has(group)) ?? groups.find((group) => streams.has(streamOf(group)));
}

/** Return the stream's name in that of its group, such as `$G/ORDERS-VdYiIsgs`. @param {string} group */
function streamOf(group) {
  return group.replace(/^[^/]*\//, "").replace(/-[^-]*$/, "");
}

/** @type {WeakMap<Content, Set<string>>} */
const publishedValues = new WeakMap();

/**
 * Split a violation text into plain text, message values and times. The page turns the values and times into links.
 * @param {Content} run
 * @param {string} sentence
 * @returns {{text: string, value?: string, at?: number}[]}
 */
function linked(run, sentence) {
  const values = publishedValues.get(run) ?? new Set(run.publishes.map((row) => run.texts[row[VALUE]]));
  publishedValues.set(run, values);
  // The value after "publish" can contain any character. Elsewhere, a value ends at a space or a punctuation mark.
  const parts = sentence.split(/(?<=\bpublish )(.+?)(?= (?:on \S+ )?by )/).flatMap((part) =>
    values.has(part) ? [part] : part.split(/(\d+\.\d{3} s\b|[^\s,;:()'"]*[^\s,;:()'".])/));
  return parts.filter(Boolean).map((text) => {
    if (/^\d+\.\d{3} s$/.test(text)) return {text, at: parseFloat(text) * SECOND};
    return values.has(text) ? {text, value: text} : {text};
  });
}

/**
 * Return the time range of an operation. If several publishes have its value, choose the one nearest to `near`.
 * @param {Content} run
 * @param {string} value
 * @param {number} [near]
 * @returns {View}
 */
function lifetime(run, value, near = 0) {
  const distance = (/** @type {number[]} */ row) => Math.abs(row[INVOKED] - near);
  const row = run.publishes.filter((each) => run.texts[each[VALUE]] === value)
    .reduce((best, each) => distance(each) < distance(best) ? each : best);
  return {begin: row[INVOKED], end: Math.max(row[COMPLETED], row[INVOKED])};
}

/**
 * Return a label for each name that `fits`. A name loses its end, or its start if that keeps it apart from the others.
 * @param {string[]} names
 * @param {(text: string) => boolean} fits
 * @returns {Map<string, string>}
 */
function abbreviate(names, fits) {
  const cut = (/** @type {string} */ name, /** @type {(letters: string[], kept: number) => string} */ shorten) => {
    if (fits(name)) return name;
    const letters = Array.from(new Intl.Segmenter().segment(name), (each) => each.segment);
    let kept = Math.min(letters.length - 1, 80);
    while (kept > 1 && !fits(shorten(letters, kept))) kept--;
    return shorten(letters, kept);
  };
  const heads = names.map((name) => cut(name, (letters, kept) => `${letters.slice(0, kept).join("")}…`));
  const tails = names.map((name) => cut(name, (letters, kept) => `…${letters.slice(-kept).join("")}`));
  const isUnique = (/** @type {string[]} */ labels, /** @type {number} */ place) =>
    labels.indexOf(labels[place]) === labels.lastIndexOf(labels[place]);
  return new Map(names.map((name, place) => [name, [heads, tails].find((labels) => isUnique(labels, place))?.[place] ??
    cut(name, (letters, kept) => `${letters.slice(0, kept).join("")}… ${place + 1}`)]));
}
