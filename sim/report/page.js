// @ts-check
// The report's user interface: fills in the page text and handles mouse and keyboard navigation.

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * @param {string} tag
 * @param {string} text
 * @param {Partial<HTMLElement>} [more]
 */
function made(tag, text, more = {}) {
  return Object.assign(document.createElement(tag), {textContent: escaped(text)}, more);
}

class Page {
  /** @param {Content} run */
  constructor(run) {
    this.run = run;
    this.canvas = /** @type {HTMLCanvasElement} */ (byId("picture"));
    this.filter = /** @type {HTMLInputElement} */ (byId("filter"));
    this.groups = /** @type {HTMLSelectElement} */ (byId("group"));
    this.painter = new Painter(this.canvas);
    this.layout = this.painter.arrange(run, this.canvas.clientWidth);
    /** @type {View} */
    this.view = {begin: 0, end: run.ended};
    /** These message kinds are hidden by default because they are frequent and rarely informative. */
    this.hidden = new Set(["gossip", "session", "heartbeat"]);
    this.selection = select(run, "", this.hidden);
    this.due = false;
  }

  start() {
    this.introduce();
    this.showVerdicts();
    for (const name of Object.keys(this.run.groups)) {
      const words = name === "_meta_" ? "the cluster's metadata" : streamOf(name);
      const shown = name ? `leaders of ${words}` : "no leader was recorded";
      this.groups.append(made("option", shown, /** @type {any} */ ({value: name})));
    }
    this.legend("kinds", this.run.kinds, (kind) => /** @type {Record<string, string>} */ (KIND_COLORS)[kind]);
    const counts = this.run.fates.map(() => 0);
    for (const row of this.run.publishes) counts[row[FATE]]++;
    const count = (/** @type {string} */ fate) => counts[this.run.fates.indexOf(fate)];
    this.legend("fates", this.run.fates.filter(count), (fate) => FATE_STYLES[fate][0], count);
    this.listen();
    this.draw();
  }

  /** Fill the first screen with the verdict, the server, the harm, the cause and the command. */
  introduce() {
    const {run} = this, [word, ...rest] = run.headline.split(": ");
    byId("title").append(made("span", word, {className: `badge ${run.tone}`}), ` ${escaped(rest.join(": "))}`);
    byId("question").textContent = escaped(run.question);
    byId("facts").textContent = escaped(`${run.scenario}, seed ${run.seed}: ${run.facts}`);
    const worst = run.properties.find((property) => property.findings.length);
    /** @type {[string, string, (string | Node)[]][]} */
    const rows = [
      ["Harm", "harm", run.harm ? [escaped(run.harm)] : []],
      ["Cause", "cause", run.cause ? [escaped(run.cause)] : []],
      ["Violation", "violation", worst ? this.finding(worst, worst.findings[0]) : []],
      ["Repeat", "repeat", this.repetition()],
    ];
    for (const [title, id, parts] of rows.filter(([, , parts]) => parts.length)) {
      const value = made("dd", "", {id});
      value.append(...parts);
      byId("overview").append(made("dt", title), value);
    }
  }

  /** Return the command that repeats the run, and offer the plan that it needs. @returns {(string | Node)[]} */
  repetition() {
    const {command, plan, command_note: note} = this.run;
    /** @type {(string | Node)[]} */
    const parts = command ? [made("code", command), " "] : [];
    if (plan) {
      const href = URL.createObjectURL(new Blob([plan], {type: "application/yaml"}));
      parts.push(made("a", "save plan.yaml", /** @type {any} */ ({href, download: "plan.yaml"})), " ");
      // A notebook's frame forbids downloads, so the page also has the plan as text.
      byId("plan").hidden = false;
      byId("plan").lastElementChild?.append(escaped(plan));
    }
    return note ? [...parts, note] : parts;
  }

  /** Return a violation, with links to its operations and times. @param {Property} property @param {string} text */
  finding(property, text) {
    const parts = linked(this.run, text), group = groupOf(this.run, text);
    const timeAfter = (/** @type {number} */ place) => parts.slice(place).find((part) => part.at !== undefined)?.at;
    return [`${escaped(property.id)}: `, ...parts.map((part, place) => this.link(part, group, timeAfter(place)))];
  }

  /** List the violations, with the worst first, and all properties. */
  showVerdicts() {
    const {run} = this, place = byId("verdicts");
    const broken = run.properties.filter((property) => property.kind !== "ok");
    place.append(made("p", run.summary.replace(/^./, (letter) => letter.toUpperCase()) + (broken.length ? ":" : ".")));
    const list = document.createElement("ul");
    for (const property of broken) {
      const [first, ...rest] = property.findings.map((finding) => {
        const item = made("li", "", {title: property.title});
        item.append(...this.finding(property, finding));
        return item;
      });
      if (!first) continue;
      list.append(first);
      if (!rest.length) continue;
      const fold = made("details", ""), others = made("ul", "");
      others.append(...rest, ...property.omitted ? [made("li", `and ${property.omitted.toLocaleString("en")} more`)] : []);
      fold.append(made("summary", `${(rest.length + property.omitted).toLocaleString("en")} more of ${property.id}`), others);
      first.append(fold);
    }
    const table = document.createElement("table");
    for (const {id, kind, word, examined, title, note} of run.properties) {
      const row = table.insertRow();
      [id, word, examined.toLocaleString("en"), note ? `${title} (${note})` : title].forEach((text, column) => {
        row.insertCell().append(made("span", text, {className: column === 1 && kind !== "ok" ? "badge bad" : ""}));
      });
      row.cells[2].className = "number";
    }
    const details = document.createElement("details");
    details.append(made("summary", "all properties"), table);
    place.append(list, details);
  }

  /**
   * Return a part of a violation. A link shows its operation or its time in the lanes of the violation's group.
   * @param {{text: string, value?: string, at?: number}} part
   * @param {string | undefined} group
   * @param {number | undefined} near  the time that the violation gives for the operation
   */
  link({text, value, at}, group, near) {
    if (value === undefined && at === undefined) return escaped(text);
    const open = (/** @type {Event} */ event) => {
      event.preventDefault();
      this.groups.value = group ?? this.groups.options[0].value;
      if (value !== undefined) this.follow(value, near);
      if (at !== undefined) {
        this.search("");
        this.show({begin: at - SECOND, end: at + SECOND});
      }
      byId("controls").scrollIntoView();
    };
    return made("a", text, /** @type {any} */ ({href: "#", onclick: open}));
  }

  /**
   * @param {string} place
   * @param {string[]} names
   * @param {(name: string) => string} color
   * @param {(name: string) => number} [count]
   */
  legend(place, names, color, count) {
    for (const name of names) {
      const chip = made("button", "", {className: "chip", title: "show or hide"});
      const box = document.createElement("i");
      box.style.background = `var(${color(name)})`;
      chip.append(box, count ? `${name} (${count(name).toLocaleString("en")})` : name);
      chip.setAttribute("aria-pressed", String(!this.hidden.has(name)));
      chip.onclick = () => {
        if (!this.hidden.delete(name)) this.hidden.add(name);
        chip.setAttribute("aria-pressed", String(!this.hidden.has(name)));
        this.search(this.filter.value);
      };
      byId(place).append(chip);
    }
  }

  /** @param {string} query */
  search(query) {
    this.filter.value = query;
    this.selection = select(this.run, query, this.hidden);
    this.draw();
  }

  /** Show the path of one message through the cluster. @param {string} value @param {number} [near] */
  follow(value, near) {
    const {begin, end} = lifetime(this.run, value, near), margin = Math.max(4 * MILLISECOND, (end - begin) * 0.2);
    this.search(value);
    this.show({begin: begin - margin, end: end + 2 * margin});
  }

  /** @param {View} view */
  show(view) {
    this.view = within(view.begin, Math.min(view.end - view.begin, this.run.ended), this.run.ended);
    this.draw();
  }

  /** @param {number} factor @param {number} [fixed] */
  zoom(factor, fixed = (this.view.begin + this.view.end) / 2) {
    this.show(zoomed(this.view, factor, fixed, this.run.ended));
  }

  /** @param {number} share */
  move(share) {
    const by = (this.view.end - this.view.begin) * share;
    this.show({begin: this.view.begin + by, end: this.view.end + by});
  }

  /** Jump to the first fault after the centre of the view, or before it for -1. @param {1 | -1} direction */
  fault(direction) {
    const whole = this.view.end - this.view.begin >= this.run.ended, least = MILLISECOND;
    const middle = whole && direction > 0 ? -1 : (this.view.begin + this.view.end) / 2;
    const begins = this.run.faults.map((fault) => fault.begin);
    const next = direction > 0 ? begins.find((at) => at > middle + least) : begins.reverse().find((at) => at < middle - least);
    if (next === undefined) return;
    // A filter and its close view belong to one operation, and would hide what the fault did.
    const half = Math.min(5 * SECOND, this.filter.value ? Infinity : (this.view.end - this.view.begin) / 2);
    this.search("");
    this.show({begin: next - half, end: next + half});
  }

  /** Schedule a redraw for the next animation frame. Repeated calls cause only one redraw. */
  draw() {
    if (this.due) return;
    this.due = true;
    requestAnimationFrame(() => {
      this.due = false;
      if (this.painter.width !== this.canvas.clientWidth) this.layout = this.painter.arrange(this.run, this.canvas.clientWidth);
      const {run, layout, view, selection} = this, group = this.groups.value;
      this.painter.paint({run, layout, view, selection, group}, this.canvas.clientWidth);
      const hidden = underWay(run, view, selection.messages).length > ARROWS_MAX;
      byId("shown").textContent = `${moment(view.begin, 1e9)} to ${moment(view.end, 1e9)}` +
        (this.filter.value ? `, ${selection.found.toLocaleString("en")} found` : "") +
        (hidden ? "; zoom in to see each message" : "");
    });
  }

  listen() {
    const buttons = {whole: () => this.show({begin: 0, end: this.run.ended}), closer: () => this.zoom(0.5),
      farther: () => this.zoom(2), trouble: () => this.fault(1)};
    for (const [id, act] of Object.entries(buttons)) byId(id).onclick = act;
    this.filter.oninput = () => this.search(this.filter.value);
    this.groups.onchange = () => this.draw();
    new ResizeObserver(() => this.draw()).observe(this.canvas);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => this.draw());
    document.addEventListener("keydown", (event) => this.key(event));
    this.canvas.addEventListener("wheel", (event) => this.wheel(event), {passive: false});
    this.canvas.onpointermove = (event) => this.point(event);
    this.canvas.onpointerleave = () => { byId("hint").hidden = true; };
    this.canvas.onclick = (event) => this.click(event);
  }

  /** @param {KeyboardEvent} event */
  key(event) {
    if (event.key === "Escape") {
      byId("pinned").hidden = true;
      this.filter.blur();
      this.search("");
    }
    const typing = event.target === this.filter || event.target === this.groups;
    if (typing || event.ctrlKey || event.metaKey || event.altKey) return;
    /** @type {Record<string, () => void>} */
    const keys = {"+": () => this.zoom(0.5), "=": () => this.zoom(0.5), "-": () => this.zoom(2),
      "0": () => this.show({begin: 0, end: this.run.ended}), ArrowLeft: () => this.move(-0.2),
      ArrowRight: () => this.move(0.2), n: () => this.fault(1), p: () => this.fault(-1), "/": () => this.filter.focus()};
    if (keys[event.key]) {
      event.preventDefault();
      keys[event.key]();
    }
  }

  /** Zoom around the pointer, unless the pointer is over the row names. @param {WheelEvent} event */
  wheel(event) {
    if (event.offsetX < this.painter.gutter) return;
    event.preventDefault();
    if (event.shiftKey || Math.abs(event.deltaX) > Math.abs(event.deltaY)) {
      this.move((event.deltaX || event.deltaY) / 1000);
    } else {
      this.zoom(1.0015 ** event.deltaY, this.time(event));
    }
  }

  /** @param {MouseEvent} event */
  time(event) {
    return this.view.begin + (event.offsetX - this.painter.gutter) / (this.painter.scale ?? 1);
  }

  /** Describe the item under the pointer, or pan the view while dragging. @param {PointerEvent} event */
  point(event) {
    if (event.buttons === 1 && event.movementX) {
      this.dragged = true;
      this.move(-event.movementX / (this.canvas.clientWidth - this.painter.gutter));
    }
    const hint = byId("hint"), text = escaped(this.told(event));
    hint.hidden = !text;
    hint.textContent = text;
    hint.style.left = `${Math.max(0, Math.min(event.clientX + 14, window.innerWidth - hint.offsetWidth - 12))}px`;
    const above = event.clientY + 24 + hint.offsetHeight > window.innerHeight;
    hint.style.top = `${above ? event.clientY - hint.offsetHeight - 12 : event.clientY + 18}px`;
  }

  /** @param {MouseEvent} event */
  click(event) {
    if (this.dragged) {
      this.dragged = false;
      return;
    }
    const mark = this.painter.near(event.offsetX, event.offsetY), pinned = byId("pinned");
    pinned.textContent = escaped(this.told(event));
    pinned.hidden = !pinned.textContent;
    const row = mark?.kind === "publish" && this.run.publishes[mark.row];
    if (row) this.follow(this.run.texts[row[VALUE]], row[INVOKED]);
  }

  /** @param {MouseEvent} event */
  told(event) {
    if (event.offsetX < this.painter.gutter) return "";
    const mark = this.painter.near(event.offsetX, event.offsetY);
    return mark ? describe(this.run, mark.kind, mark.row) : this.surroundings(this.time(event), event.offsetY);
  }

  /** Describe a fault or a server's state if no other item is nearby. @param {number} at @param {number} y */
  surroundings(at, y) {
    const {layout, run} = this, when = moment(at, this.view.end - this.view.begin);
    const faults = layout.faults[Math.floor((y - HEAD) / FAULT_ROW)];
    const fault = faults?.find((one) => one.begin <= at && at <= one.end);
    if (fault) return `${fault.text}: ${moment(fault.begin)} to ${moment(fault.end)}\n${fault.detail}`;
    const row = layout.servers.find((one) => one.y <= y && y < one.y + one.height);
    const lane = row && run.groups[this.groups.value]?.[row.name];
    if (!row || !lane) return "";
    const [, , role, term] = lane.spans.find(([begin, end]) => begin <= at && at < end) ?? [0, 0, "", 0];
    const log = lane.log.findLast(([since]) => since <= at);
    return `${row.name} at ${when}: ${role}${term ? `, term ${term}` : ""}` +
      (log ? `\nlast index ${log[1]}, committed ${log[2]}, applied ${log[3]}` : "");
  }
}

/**
 * Return a full description of one message, publish or delivery.
 * @param {Content} run @param {Mark["kind"]} kind @param {number} place
 */
function describe(run, kind, place) {
  if (kind === "message") {
    const row = run.messages[place];
    const end = row[ARRIVED] < 0 ? "never arrived" : `in flight for ${duration(row[ARRIVED] - row[SENT])}`;
    return `${run.names[row[SOURCE]]} → ${run.names[row[TARGET]]}: ${run.kinds[row[KIND]]}\n` +
      `sent at ${moment(row[SENT], 0)}, ${end}\n${run.texts[row[TEXT]]}`;
  }
  if (kind === "delivery") {
    const row = run.deliveries[place];
    return `${run.texts[row[BODY]]} delivered to ${run.names[row[TAKER]]} through ${run.names[row[CONSUMER]]}\n` +
      `at ${moment(row[AT], 0)}, sequence ${row[STORED]}, delivery number ${row[DELIVERY]}` +
      (row[PUBLISHED] < 0 ? "" : `, ${duration(row[AT] - row[PUBLISHED])} after its publish`);
  }
  const row = run.publishes[place];
  const end = row[COMPLETED] < 0 ? "never answered" : `answered after ${duration(row[COMPLETED] - row[INVOKED])}`;
  return `${run.texts[row[VALUE]]} published by ${run.names[row[CLIENT]]}: ${run.fates[row[FATE]]}\n` +
    `at ${moment(row[INVOKED], 0)}, ${end}` +
    (row[SEQUENCE] ? `, sequence ${row[SEQUENCE]}` : "") + (row[ATTEMPTS] > 1 ? `, after ${row[ATTEMPTS]} attempts` : "");
}

const page = new Page(await unpack(byId("data").textContent ?? ""));
page.start();
document.documentElement.dataset.ready = "yes";
