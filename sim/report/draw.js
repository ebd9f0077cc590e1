// @ts-check
// Draws a run on a canvas and records each item's position, so that the page can find the item under the pointer.

/** If more than this many messages are in view, the lanes show traffic density instead of one arrow per message. */
const ARROWS_MAX = 700;
/** The space for the names on the left grows with them, from its least width to a share of the canvas. */
const GUTTER_MIN = 92, GUTTER_SHARE = 0.25, MARGIN = 8;
const FONT = "12px system-ui, sans-serif";
const FAULT_ROW = 15, SERVER_ROW = 58, CLIENT_ROW = 20, PLOT_ROW = 64, HEAD = 24, GAP = 26;
const TERMS = ["#2a6fbb", "#b8651b", "#2e8a4f", "#8e5bb5", "#b8447a", "#2b8a90"];
const KIND_COLORS = {
  entries: "--ok", stored: "--duplicate", heartbeat: "--quiet", vote: "--retried", snapshot: "--twice",
  rejected: "--lost", routed: "--heal", gossip: "--quiet", publish: "--ok", answer: "--heal", delivery: "--recovered",
  ack: "--duplicate", request: "--refused", session: "--quiet", other: "--quiet",
};
/** @typedef {[color: string, shape: "dot" | "square" | "cross" | "bold cross"]} Style */
/** @type {Record<string, Style>} One entry for each value of `PublishOutcome` in `outcomes.py`. */
const FATE_STYLES = {
  "acknowledged": ["--ok", "dot"],
  "acknowledged after a retry": ["--retried", "square"],
  "recognised as a duplicate": ["--duplicate", "dot"],
  "unanswered, but stored": ["--recovered", "dot"],
  "unanswered, not stored": ["--ink", "cross"],
  "unanswered": ["--unknown", "cross"],
  "refused": ["--refused", "cross"],
  "acknowledged and later removed": ["--bar2", "dot"],
  "stored twice": ["--twice", "cross"],
  "acknowledged and lost on the way to a copy": ["--cut", "cross"],
  "acknowledged and lost": ["--lost", "bold cross"],
};

/** @typedef {{y: number, height: number, name: string}} Row */
/** @typedef {{faults: Fault[][], top: number, servers: Row[], clients: Row[], plots: Row[], height: number}} Layout */
/** @typedef {{x: number, y: number, x2: number, y2: number, kind: "message"|"publish"|"delivery", row: number}} Mark */
/** @typedef {{run: Content, layout: Layout, view: View, group: string, selection: Found}} Scene */

/**
 * Pack the faults into as few rows as possible, so that neither their bars nor their labels overlap.
 * @param {Fault[]} faults
 * @param {(fault: Fault) => [number, number]} extent  the left and the right edge of a fault with its label
 */
function packed(faults, extent) {
  /** @type {Fault[][]} */
  const rows = [];
  for (const fault of faults) {
    const [left] = extent(fault);
    const row = rows.find((taken) => extent(taken[taken.length - 1])[1] <= left) ?? rows[rows.push([]) - 1];
    row.push(fault);
  }
  return rows;
}

/**
 * Return the non-overlapping intervals in which at least one fault was active.
 * @param {Fault[]} faults
 * @returns {View[]}
 */
function joined(faults) {
  /** @type {View[]} */
  const found = [];
  for (const {begin, end} of faults) {
    const last = found[found.length - 1];
    if (last && begin <= last.end) last.end = Math.max(last.end, end);
    else found.push({begin, end});
  }
  return found;
}

class Painter {
  /** @param {HTMLCanvasElement} canvas */
  constructor(canvas) {
    this.canvas = canvas;
    this.width = 0;
    this.gutter = GUTTER_MIN;
    /** The label of each server and client. @type {Map<string, string>} */
    this.labels = new Map();
    /** @type {Mark[]} */
    this.marks = [];
    /** Callbacks that draw labels on top of the arrows. @type {(() => void)[]} */
    this.words = [];
    this.pen = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
    this.style = getComputedStyle(document.documentElement);
  }

  /**
   * Compute the vertical position of every row, for a canvas that is `width` pixels wide.
   * @param {Content} run
   * @param {number} width
   * @returns {Layout}
   */
  arrange(run, width) {
    this.pen.font = FONT;
    const used = new Set([...run.publishes.map((row) => row[CLIENT]), ...run.deliveries.map((row) => row[TAKER])]);
    const names = [...new Set([...run.servers, ...run.clients, ...[...used].map((place) => run.names[place])])];
    const widest = Math.max(...names.map((name) => this.measure(name))) + MARGIN;
    this.gutter = Math.max(GUTTER_MIN, Math.min(widest, width * GUTTER_SHARE));
    this.labels = abbreviate(names, (text) => this.measure(text) <= this.gutter - 4);
    const x = (/** @type {number} */ at) => this.gutter + at * (width - this.gutter - MARGIN) / run.ended;
    const faults = packed(run.faults, (fault) => {
      const label = this.measure(fault.text) + MARGIN, left = Math.min(x(fault.begin), width - label);
      return [left, Math.max(x(fault.end), left + label)];
    });
    let y = HEAD + Math.max(1, faults.length) * FAULT_ROW + FAULT_ROW + GAP;
    const top = y;
    const rows = (/** @type {string[]} */ names, /** @type {number} */ height) =>
      names.map((name) => ({name, height, y: (y += height) - height}));
    const servers = rows(run.servers, run.servers.length > 12 ? 30 : SERVER_ROW);
    const clients = rows(run.messages.length ? run.clients : [], CLIENT_ROW);
    y += GAP;
    const plots = rows([...used].map((place) => run.names[place]).sort(), used.size > 8 ? 36 : PLOT_ROW);
    return {faults, top, servers, clients, plots, height: y + 8};
  }

  /** @param {string} text */
  measure(text) {
    return this.pen.measureText(escaped(text)).width;
  }

  /** Return as much of a text as fits into `room` pixels. @param {string} text @param {number} room */
  shortened(text, room) {
    if (this.measure(text) <= room) return text;
    const letters = Array.from(new Intl.Segmenter().segment(text.slice(0, 400)), (each) => each.segment);
    while (letters.length && this.measure(`${letters.join("")}…`) > room) letters.pop();
    return letters.length ? `${letters.join("")}…` : "";
  }

  /** @param {string} name */
  color(name) {
    return this.style.getPropertyValue(name).trim();
  }

  /**
   * @param {Scene} scene
   * @param {number} width
   */
  paint(scene, width) {
    const ratio = window.devicePixelRatio || 1;
    const {layout, view} = scene;
    this.width = width;
    this.marks = [];
    this.canvas.width = width * ratio;
    this.canvas.height = layout.height * ratio;
    this.canvas.style.height = `${layout.height}px`;
    this.pen.setTransform(ratio, 0, 0, ratio, 0, 0);
    this.pen.font = FONT;
    this.pen.textBaseline = "middle";
    this.scale = (width - this.gutter - MARGIN) / (view.end - view.begin);
    this.axis(scene);
    this.faults(scene);
    this.clipped(() => scene.layout.servers.forEach((row) => this.server(scene, row)));
    layout.clients.forEach((row) => this.lifeline(row.y + row.height / 2));
    this.clipped(() => {
      this.messages(scene);
      this.words.splice(0).forEach((write) => write());
    });
    this.plots(scene);
    this.titles(scene);
  }

  /** @param {Scene} scene @param {number} at */
  x(scene, at) {
    return this.gutter + (at - scene.view.begin) * (this.scale ?? 1);
  }

  /** Call `draw` with clipping, so that it cannot paint over the names on the left. @param {() => void} draw */
  clipped(draw) {
    this.pen.save();
    this.pen.beginPath();
    this.pen.rect(this.gutter, 0, this.width - this.gutter, this.canvas.height);
    this.pen.clip();
    draw();
    this.pen.restore();
  }

  /** @param {string} text @param {number} x @param {number} y @param {string} color */
  text(text, x, y, color) {
    this.pen.fillStyle = color.startsWith("--") ? this.color(color) : color;
    this.pen.fillText(escaped(text), x, y);
  }

  /** @param {Scene} scene */
  axis(scene) {
    const {view, layout} = scene;
    this.pen.fillStyle = this.color("--line");
    for (const at of ticks(view, Math.max(2, (this.width - this.gutter) / 110))) {
      const x = this.x(scene, at);
      this.pen.fillRect(x, HEAD - 6, 1, layout.height);
    }
    for (const at of ticks(view, Math.max(2, (this.width - this.gutter) / 110))) {
      const label = moment(at, view.end - view.begin), x = this.x(scene, at) + 3;
      if (x + this.measure(label) <= this.width) this.text(label, x, 10, "--quiet");
    }
  }

  /** Label each fault in its row, and shade the rows below for the fault's duration. @param {Scene} scene */
  faults(scene) {
    const {run, layout} = scene;
    this.clipped(() => {
      this.pen.fillStyle = this.color("--band");
      for (const {begin, end} of joined(run.faults)) {
        this.pen.fillRect(this.x(scene, begin), HEAD, Math.max(2, this.x(scene, end) - this.x(scene, begin)), layout.height);
      }
      const seen = (/** @type {Fault} */ fault) => fault.begin <= scene.view.end && fault.end >= scene.view.begin;
      const leftOf = (/** @type {Fault} */ fault) =>
        Math.max(this.gutter, Math.min(this.x(scene, fault.begin), this.width - this.measure(fault.text) - MARGIN));
      layout.faults.forEach((row, place) => row.filter(seen).forEach((fault, index, shown) => {
        const x = this.x(scene, fault.begin), width = Math.max(2, this.x(scene, fault.end) - x);
        const y = HEAD + place * FAULT_ROW;
        this.pen.fillStyle = this.color("--cut");
        this.pen.fillRect(x, y, width, 3);
        const left = leftOf(fault) + 2, right = shown[index + 1] ? leftOf(shown[index + 1]) : this.width;
        this.text(this.shortened(fault.text, right - left), left, y + 9, "--ink");
      }));
      if (run.quiet >= scene.view.begin && run.quiet <= scene.view.end) {
        const x = this.x(scene, run.quiet), label = "all faults healed", width = this.measure(label) + 6;
        this.pen.fillStyle = this.color("--heal");
        this.pen.fillRect(x, HEAD, 2, layout.height);
        this.text(label, x + width <= this.width ? x + 6 : x - width, layout.top - GAP - 4, "--heal");
      }
    });
  }

  /** @param {Scene} scene @param {Row} row */
  server(scene, row) {
    const lane = scene.run.groups[scene.group]?.[row.name];
    if (!lane) return;
    const bar = Math.min(18, row.height * 0.5);
    for (const [begin, end, role, term] of lane.spans) {
      const x = this.x(scene, begin), width = this.x(scene, end) - x;
      const colors = {up: this.color("--up"), down: this.color("--down"), paused: this.color("--paused")};
      this.pen.fillStyle = role === "leader" ? TERMS[term % TERMS.length] : colors[/** @type {"up"} */ (role)];
      this.pen.fillRect(x, row.y, Math.max(1, width - 1), bar);
      const said = role === "leader" ? [`leader, term ${term}`, `term ${term}`, `${term}`] : role === "up" ? [] : [role];
      const left = Math.max(x, this.gutter), room = Math.min(this.width, x + width) - left;
      const fits = said.find((text) => this.measure(text) + 8 < room);
      if (fits) this.words.push(() => this.text(fits, left + 4, row.y + bar / 2, role === "leader" ? "#ffffff" : "--ink"));
    }
    this.pen.strokeStyle = this.color("--cut");
    this.pen.lineWidth = 1.5;
    this.pen.setLineDash([5, 3]);
    for (const [begin, end] of lane.cuts) {
      const x = this.x(scene, begin);
      this.pen.strokeRect(x, row.y - 3, this.x(scene, end) - x, bar + 6);
    }
    this.pen.setLineDash([]);
    if (row.height > 40) this.log(scene, lane, row.y + bar + 3, row.height - bar - 14);
  }

  /**
   * Draw a server's log: a pale area for the last index, a dark area for the applied index, and a commit index line.
   * All servers share one vertical scale, so that a lagging server stands out.
   * @param {Scene} scene @param {ServerLane} lane @param {number} y @param {number} height
   */
  log(scene, lane, y, height) {
    const [low, high] = this.reach(scene);
    const heightOf = (/** @type {number} */ index) =>
      Math.max(0, Math.min(1, (index - low) / Math.max(1, high - low))) * height;
    lane.log.forEach(([at, last, committed, applied], place) => {
      const until = lane.log[place + 1]?.[0] ?? scene.run.ended;
      if (until < scene.view.begin || at > scene.view.end) return;
      const x = this.x(scene, at), width = Math.max(0.6, this.x(scene, until) - x);
      this.pen.fillStyle = this.color("--bar");
      this.pen.fillRect(x, y + height - heightOf(last), width, heightOf(last));
      this.pen.fillStyle = this.color("--bar2");
      this.pen.fillRect(x, y + height - heightOf(applied), width, heightOf(applied));
      this.pen.fillStyle = this.color("--ink");
      this.pen.fillRect(x, y + height - heightOf(committed) - 1, width, 1);
    });
  }

  /** Return the lowest and highest visible log index of any server. @param {Scene} scene @returns {[number, number]} */
  reach(scene) {
    let low = Infinity, high = 0;
    for (const lane of Object.values(scene.run.groups[scene.group] ?? {})) {
      lane.log.forEach(([at, last, , applied], place) => {
        const until = lane.log[place + 1]?.[0] ?? scene.run.ended;
        if (until < scene.view.begin || at > scene.view.end) return;
        low = Math.min(low, applied);
        high = Math.max(high, last);
      });
    }
    return [Math.max(0, low - 1), high];
  }

  /** @param {number} y */
  lifeline(y) {
    this.pen.fillStyle = this.color("--line");
    this.pen.fillRect(this.gutter, y, this.width - this.gutter, 1);
  }

  /** @param {Scene} scene */
  messages(scene) {
    const {run, layout, selection, view} = scene;
    /** @type {Record<string, number>} */
    const level = {};
    for (const row of layout.servers) level[row.name] = row.y + Math.min(9, row.height / 4);
    for (const row of layout.clients) level[row.name] = row.y + row.height / 2;
    const shown = underWay(run, view, selection.messages);
    if (shown.length > ARROWS_MAX) return this.traffic(scene, shown, level);
    for (const place of shown) {
      const [sent, arrived, source, target, kind] = run.messages[place];
      const from = level[run.names[source]], to = level[run.names[target]];
      if (from === undefined || to === undefined) continue;
      const lost = arrived < 0;
      const x = this.x(scene, sent), x2 = lost ? x + 4 : this.x(scene, arrived), y2 = lost ? from + (to - from) / 3 : to;
      this.arrow(x, from, x2, y2, lost ? "--lost" : /** @type {Record<string, string>} */ (KIND_COLORS)[run.kinds[kind]]);
      if (lost) this.text("×", x2 - 3, y2, "--lost");
      this.marks.push({x, y: from, x2, y2, kind: "message", row: place});
    }
  }

  /** @param {number} x @param {number} y @param {number} x2 @param {number} y2 @param {string} color */
  arrow(x, y, x2, y2, color) {
    const length = Math.hypot(x2 - x, y2 - y), ux = (x2 - x) / length, uy = (y2 - y) / length;
    this.pen.strokeStyle = this.pen.fillStyle = this.color(color);
    this.pen.lineWidth = 1;
    this.pen.beginPath();
    this.pen.moveTo(x, y);
    this.pen.lineTo(x2, y2);
    this.pen.stroke();
    this.pen.beginPath();
    this.pen.moveTo(x2, y2);
    this.pen.lineTo(x2 - 7 * ux + 3 * uy, y2 - 7 * uy - 3 * ux);
    this.pen.lineTo(x2 - 7 * ux - 3 * uy, y2 - 7 * uy + 3 * ux);
    this.pen.fill();
  }

  /**
   * Draw each endpoint's message rate over time. This view replaces the arrows when there are too many to draw.
   * @param {Scene} scene @param {number[]} shown @param {Record<string, number>} level
   */
  traffic(scene, shown, level) {
    /** @type {Record<string, Uint32Array>} */
    const counts = {};
    let most = 1;
    for (const place of shown) {
      const row = scene.run.messages[place], name = scene.run.names[row[SOURCE]];
      const column = Math.floor(this.x(scene, row[SENT]) / 3);
      if (column < 0 || level[name] === undefined) continue;
      const lane = (counts[name] ??= new Uint32Array(Math.ceil(this.width / 3) + 1));
      most = Math.max(most, ++lane[column]);
    }
    this.pen.fillStyle = this.color("--quiet");
    for (const [name, lane] of Object.entries(counts)) {
      const y = level[name] + (scene.layout.servers.some((row) => row.name === name) ? 13 : 6);
      lane.forEach((count, column) => {
        const height = count && 2 + 8 * Math.sqrt(count / most);
        if (height) this.pen.fillRect(column * 3, y - height, 2, height);
      });
    }
  }

  /** Draw a dot for each publish and delivery, at a height that shows its latency. @param {Scene} scene */
  plots(scene) {
    const {run, layout, selection, view} = scene;
    const rows = Object.fromEntries(layout.plots.map((row) => [row.name, row]));
    this.clipped(() => {
      layout.plots.forEach((row) => this.lifeline(row.y + row.height - 4));
      run.publishes.forEach((publish, place) => {
        if (!selection.publishes[place] || publish[INVOKED] < view.begin || publish[INVOKED] > view.end) return;
        const took = publish[COMPLETED] < 0 ? Infinity : publish[COMPLETED] - publish[INVOKED];
        const row = rows[run.names[publish[CLIENT]]];
        this.dot(this.x(scene, publish[INVOKED]), depth(row, took), FATE_STYLES[run.fates[publish[FATE]]], "publish", place);
      });
      run.deliveries.forEach((delivery, place) => {
        if (!selection.deliveries[place] || delivery[AT] < view.begin || delivery[AT] > view.end) return;
        const took = delivery[PUBLISHED] < 0 ? 0 : delivery[AT] - delivery[PUBLISHED];
        const style = /** @type {Style} */ (delivery[DELIVERY] > 1 ? ["--retried", "square"] : ["--recovered", "dot"]);
        this.dot(this.x(scene, delivery[AT]), depth(rows[run.names[delivery[TAKER]]], took), style, "delivery", place);
      });
    });
  }

  /** @param {number} x @param {number} y @param {Style} style @param {Mark["kind"]} kind @param {number} row */
  dot(x, y, [color, shape], kind, row) {
    this.pen.fillStyle = this.pen.strokeStyle = this.color(color);
    if (shape === "dot") {
      this.pen.fillRect(x - 1.5, y - 1.5, 3, 3);
    } else if (shape === "square") {
      this.pen.fillRect(x - 3, y - 3, 6, 6);
    } else {
      this.pen.lineWidth = shape === "bold cross" ? 3 : 2;
      this.pen.beginPath();
      this.pen.moveTo(x - 4, y - 4);
      this.pen.lineTo(x + 4, y + 4);
      this.pen.moveTo(x + 4, y - 4);
      this.pen.lineTo(x - 4, y + 4);
      this.pen.stroke();
    }
    this.marks.push({x, y, x2: x, y2: y, kind, row});
  }

  /** @param {Scene} scene */
  titles(scene) {
    const {layout, run} = scene;
    const name = (/** @type {Row} */ row, /** @type {number} */ y) =>
      this.text(this.labels.get(row.name) ?? row.name, 2, y, "--ink");
    this.text("faults", 2, HEAD + 8, "--quiet");
    this.text(run.messages.length ? "servers and the messages between them" : "servers", 2, layout.top - 14, "--quiet");
    for (const row of layout.servers) name(row, row.y + 9);
    for (const row of layout.clients) name(row, row.y + row.height / 2);
    const [first] = layout.plots;
    if (!first) return;
    const title = "publishes and deliveries, one row per client (a higher dot means higher latency)";
    this.text(this.measure(title) < this.width ? title : "latency of publishes and deliveries", 2, first.y - 12, "--quiet");
    for (const row of layout.plots) {
      name(row, row.y + row.height / 2 + 3);
      if (row.height < 50) continue;
      for (const took of [MILLISECOND, SECOND]) {
        this.text(took === SECOND ? "1 s" : "1 ms", this.gutter - 34, depth(row, took), "--quiet");
      }
    }
  }

  /**
   * Return the item nearest to a point, if any item is within a few pixels.
   * @param {number} x @param {number} y
   * @returns {Mark | undefined}
   */
  near(x, y) {
    let best, least = 8;
    for (const mark of this.marks) {
      const distance = distanceTo(mark, x, y);
      if (distance < least || (distance === least && mark.kind !== "message")) [best, least] = [mark, distance];
    }
    return best;
  }
}

/**
 * Return the y coordinate for a duration within a row, on a logarithmic scale from 0.1 ms to 30 s.
 * An operation that never completed is drawn at the top of the row.
 * @param {Row} row @param {number} took
 */
function depth(row, took) {
  const share = Math.log10(Math.max(took, 1e5) / 1e5) / Math.log10(30e9 / 1e5);
  return row.y + row.height - 6 - Math.min(1, share) * (row.height - 14);
}

/** @param {Mark} mark @param {number} x @param {number} y */
function distanceTo(mark, x, y) {
  const dx = mark.x2 - mark.x, dy = mark.y2 - mark.y, square = dx * dx + dy * dy;
  const along = square ? Math.max(0, Math.min(1, ((x - mark.x) * dx + (y - mark.y) * dy) / square)) : 0;
  return Math.hypot(mark.x + along * dx - x, mark.y + along * dy - y);
}
