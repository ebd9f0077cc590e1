// Draws the regions that a test server and any other server have in common.

import {
  byId, code, dateTime, decisions, draw, element, escapeLines, escapeText, formatCount, groupByKind, heading, link,
  nestEffects, note, noteRest, problemList, prose, settings, subject, table, tag, timeline,
} from "./elements.js";
import { changeSelection, pick, select } from "./selection.js";

const NAMES_MAX = 20;
const offline = () => tag("offline", "critical");
const placeOf = (stream) => ({ stream: stream.name, account: stream.account });
const joinFirstFew = (names) => names.slice(0, NAMES_MAX).join(", ") + (names.length > NAMES_MAX ? ", …" : "");
const listHeaders = ({ headers }) => headers.map(([name, value]) => element("div", "", code(`${name}: ${value}`)));
const showPayload = (each) => ("payload" in each ? code(each.payload) : element("span", "muted", `${each.size} bytes`));
const oneLine = (...children) => element("div", "one-line", ...children);
// The explanation of a message shows all of it.
const summarize = (each) =>
  oneLine(showPayload(each), ...each.headers.map(([name, value]) => element("code", "muted", ` ${name}: ${value}`)));
// A current condition has the time of the request, which alone is no reason to redraw.
const omitTimes = (list) => list?.map(({ time, ...rest }) => rest);

function findSeverity(problems, stream, consumer) {
  const isInStream = (each) => each.stream === stream.name && (each.account ?? "") === stream.account;
  const own = problems.filter((each) => isInStream(each) && (!consumer || each.consumer === consumer));
  return ["critical", "warning"].find((severity) => own.some((each) => each.severity === severity));
}

const showMark = (thing, severity) => (thing.offline ? offline() : severity ? tag(severity) : "");

// Returns the problems and the suspects that they lack. A consumer counts once, and has its other findings in `others`.
function addSuspects(problems, suspects) {
  const identify = (each) => JSON.stringify([each.account, each.stream, each.consumer ?? [each.cause]]);
  const all = problems.map((each) => ({ ...each, others: [] }));
  const listFindings = (problem) => [problem, ...(problem.effects ?? []), ...problem.others];
  const owners = new Map(all.flatMap((problem) => listFindings(problem).map((each) => [identify(each), problem])));
  for (const suspect of suspects) {
    const owner = owners.get(identify(suspect));
    if (!owner) {
      all.push({ ...suspect, others: [] });
      owners.set(identify(suspect), all.at(-1));
    } else if (!listFindings(owner).some((each) => each.cause === suspect.cause)) {
      owner.others.push(suspect);
    }
  }
  return all;
}

// A test is too short for most conditions to become warnings, so a test server adds its `suspects`.
export function drawProblems({ problems, problem_count: count, unseen = [], partial, not_examined: gaps = [] }, suspects) {
  const causes = nestEffects(problems);
  const all = addSuspects(causes, suspects.filter((each) => each.change));
  const showPlace = (each) => {
    const name = [each.stream, each.consumer].filter(Boolean).join(" > ");
    const open = () => select({ ...pick(each, "stream", "account", "consumer"), symptom: "" });
    return each.stream ? element("span", "", link(name, `${name} ${each.cause}`, open), ":") : "";
  };
  const verdict = partial ? [tag("unknown", "warning"), " The examination is incomplete."] : [tag("ok", "good"), " Nothing is unusual."];
  byId("problems-title").textContent = all.length ? `Problems (${(count + all.length - causes.length).toLocaleString("en")})` : "Problems";
  draw("problems", [omitTimes(problems), all.length, omitTimes(suspects), count, unseen, innerWidth], () => [
    all.length ? problemList(all, showPlace) : element("p", "", ...verdict),
    ...unseen.map((each) => element("p", "muted", ...prose(each))),
    ...(all.length ? [] : gaps).map((each) => element("p", "muted", "Not examined: ", ...prose(each))),
  ]);
}

export function drawCluster({ placement, offline_streams: lost }, members) {
  const names = [...new Set([...members, ...placement].map((each) => each.name))].sort();
  const row = (name) => {
    const [member, placed] = [members, placement].map((list) => list.find((each) => each.name === name));
    const isCutOff = member?.state === "up" && placed?.offline;
    const state = isCutOff ? "unreachable" : (member?.state ?? (placed.offline ? "offline" : "up"));
    return [
      [name, " ", member?.leader && names.length > 1 ? tag("metadata leader", "") : ""],
      tag(state, state === "up" ? "good" : "critical"),
      ...(placement.length ? [placed?.leads ?? 0, placed?.holds ?? 0] : []),
    ];
  };
  draw("cluster", [members, placement, lost], () => [
    table(["Server", "State", ...(placement.length ? ["Streams led", "Replicas held"] : [])], names.map(row), "No server is visible."),
    lost.length ? element("p", "error", `Offline streams (${lost.length}): ${joinFirstFew(lost)}`) : "",
  ]);
}

export function drawStreams({ streams, stream_count: count, selected, problems, placement }) {
  const hasAccounts = new Set(streams.map((each) => each.account)).size > 1;
  const chosen = JSON.stringify(selected && placeOf(selected));
  const marks = streams.map((each) => findSeverity(problems, each));
  const row = (each, index) => {
    const key = JSON.stringify(placeOf(each));
    const name = link(each.name, key, () => select(placeOf(each), false), key === chosen);
    const showPeer = (peer) =>
      each.offline_peers.includes(peer)
        ? element("div", "error", `${peer} (offline)`)
        : element("div", "", peer, peer === each.leader && !each.offline ? " (leader)" : "");
    return [
      [name, hasAccounts ? ` in ${each.account} ` : " ", showMark(each, marks[index])],
      each.subjects.flatMap((text) => [subject(text), " "]),
      ...(placement.length ? [each.peers.map(showPeer)] : []),
      ...[each.messages ?? "unknown", each.bytes ?? "unknown"],
    ];
  };
  const headings = ["Stream", "Subjects", ...(placement.length ? ["Servers"] : []), "Messages", "Bytes"];
  const names = [...new Set(streams.map((each) => each.name))];
  draw("stream-names", names, () => names.map((name) => new Option(escapeText(name), name)));
  draw("streams", [streams, count, chosen, marks], () => [
    table(headings, streams.map(row), "No stream was found."),
    noteRest(streams.length, count, "stream"),
  ]);
}

export function drawStream({ selected: stream, messages, problems }, selection) {
  byId("stream").hidden = !stream;
  if (!stream) return;
  byId("stream-title").replaceChildren(escapeText(`Stream ${stream.name} `), showMark(stream));
  drawConsumers(stream, problems, selection);
  drawKeys(stream, selection);
  drawMessages(stream, messages, selection);
}

function drawConsumers(stream, problems, selection) {
  const consumers = stream.consumers ?? [];
  const marks = consumers.map((each) => findSeverity(problems, stream, each.name));
  const row = (each, index) => {
    const open = () => select({ ...placeOf(stream), consumer: each.name });
    const values = [each.num_pending, each.num_ack_pending, each.num_redelivered];
    return [
      [link(each.name, each.name, open, each.name === selection.consumer), " ", showMark(each, marks[index])],
      each.offline ? "" : each.kind,
      ...values.map((value) => (each.offline ? "unknown" : value)),
    ];
  };
  const headings = ["Consumer", "Kind", "Undelivered", "Unacknowledged", "Redelivered"];
  draw("consumers", [selection, stream.consumers, stream.consumer_count, marks], () => [
    table(headings, consumers.map(row), stream.consumers ? "No consumer was found." : "The consumers cannot be read."),
    noteRest(consumers.length, stream.consumer_count, "consumer"),
  ]);
}

function drawKeys(stream, selection) {
  const isMarker = ([name, value]) => name === "Nats-Marker-Reason" || (name === "KV-Operation" && value !== "PUT");
  const row = (each) => [
    link(each.key, each.key, () => select({ ...placeOf(stream), key: each.key, seq: each.seq }), each.key === selection.key),
    ...[each.seq, dateTime(each.time), each.headers.some(isMarker) ? tag("deleted") : oneLine(showPayload(each))],
  ];
  draw("keys", [selection, stream.keys, stream.key_count], () => {
    if (!stream.keys) return [];
    const keys = table(["Key", "Revision", "Stored at", "Value"], stream.keys.map(row), "No key was found.");
    return [heading("Keys"), keys, noteRest(stream.keys.length, stream.key_count, "key")];
  });
}

function drawMessages(stream, messages, selection) {
  const { key, seq, before } = selection;
  const row = (each) => [
    link(`${each.seq}`, `${each.seq}`, () => select({ ...placeOf(stream), key, seq: each.seq }), each.seq === seq),
    ...(each.removed
      ? ["", element("span", "muted", "not in the stream"), ""]
      : [dateTime(each.time), oneLine(code(each.subject)), summarize(each)]),
  ];
  const oldest = messages.at(-1)?.seq ?? 0;
  const otherwise = stream.messages === 0 ? "This stream has no messages." : "No message could be read.";
  draw("messages", [selection, messages, otherwise], () => [
    heading(key ? `Revisions of ${key}` : "Messages"),
    table(["Sequence", "Stored at", "Subject", "Payload and headers"], messages.map(row), otherwise),
    element(
      "p",
      "",
      ...[before || key ? link("Newest messages", "newest", () => changeSelection({ before: 0, key: "" })) : "", " "],
      oldest > 1 && !key ? link("Older", "older", () => changeSelection({ before: oldest })) : "",
    ),
  ]);
}

export function drawConnections({ connections }, isReadOnly) {
  const row = (each, index) => [
    isReadOnly ? each.name : link(each.name, `${index}`, () => select({ connection: each.name })),
    ...[each.account, each.subscriptions],
  ];
  draw("connections", connections, () =>
    table(["Client", "Account", "Subscriptions"], connections.map(row), "No client was found."),
  );
}

function nameSelection({ stream, seq, consumer, subject, msg_id: id, connection }) {
  if (seq) return stream ? `Message ${seq} of ${stream}` : `Message ${seq}`;
  const names = { Consumer: consumer, "Message ID": id, Stream: stream, Subject: subject, Connection: connection };
  return Object.entries(names).find(([, name]) => name)?.join(" ") ?? "All streams";
}

export function drawAnswer(answer, selection) {
  draw("answer", [selection, omitTimes(answer?.reasons), answer?.message], () => {
    if (!answer) return note("Select a problem, a stream or a symptom, or ask by name.");
    const title = heading(nameSelection(selection));
    if (answer instanceof Error) return [title, element("p", "error", ...prose(answer.message))];
    if (!answer.reasons.length) return [title, note("Nothing about this is visible.")];
    const isFine = !answer.unusual && !answer.partial && answer.reasons[0].cause !== "nothing_unusual";
    return [title, isFine ? note("Nothing is unusual.") : "", decisions(answer.reasons)];
  });
}

function showWholePayload(message) {
  if (message.json) return [element("pre", "", ...message.json.map((line) => element("div", "", code(line))))];
  if (!("text" in message)) return [note("Start refjs explain with --payloads to see it.")];
  const text = Object.assign(element("pre", "text"), { textContent: escapeLines(message.text) });
  return [message.text_size < message.size ? note(`Only the first ${formatCount(message.text_size, "byte")} are shown.`) : "", text];
}

export function drawDetails({ selected }, selection) {
  const message = selected?.message;
  const config = !selection.seq && selected?.[selection.consumer ? "consumer_config" : "config"];
  draw("details", [message, config], () => {
    if (config) return [heading("Configuration"), settings(config)];
    if (!message?.headers) return [];
    return [
      ...[heading("Subject"), subject(message.subject)],
      ...[heading("Headers"), ...(message.headers.length ? listHeaders(message) : [note("The message has no headers.")])],
      heading(`Payload (${formatCount(message.size, "byte")})`),
      ...showWholePayload(message),
    ];
  });
}

export function drawHistory({ selected, now }, answer, isReadOnly) {
  const message = selected?.message;
  const events = [...(answer?.history ?? [])];
  if (!events.length && message?.time && answer?.reasons) {
    events.push({ time: message.time, decision: `The message was stored with the subject \`${message.subject}\`.` });
    for (const [first, ...rest] of groupByKind(answer.reasons)) {
      const others = rest.length ? ` (${rest.length} more of this kind)` : "";
      events.push({ ...first, decision: first.decision + others, time: now });
    }
  }
  const limit = isReadOnly
    ? "This server keeps no record of deliveries and acks. The later entries show the state at the examination."
    : "The record has dropped its oldest decisions.";
  draw("history", [events, answer?.complete], () =>
    events.length ? [heading("Timeline"), timeline(events), answer.complete ? "" : note(limit)] : [],
  );
}
