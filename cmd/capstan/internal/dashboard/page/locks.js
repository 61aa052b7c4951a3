// The chosen inode: the state diagram of one of its locks, drawn from the lock tables, and its caps.

import { h } from "./dom.js";
import { duration, empty, pathText, problem, table } from "./format.js";

const WIDTH = 280;
const HEIGHT = 210;
const RADIUS = 24;
const MAX_ROWS = 50;

// ends returns the one or two nodes of the diagram that a state belongs to. The stages of a
// transition share its arrow, and those of an xlock share one node.
const ends = (state) => state.split(">").map((name) => (name.includes("xlock") ? "xlock" : name.replace(/2$|_acked$/, "")));

export function inodeCard(answer, tables, { path, lock: chosen }) {
  if (!answer) return empty("Asking …");
  if (answer.error) return problem(answer.error);
  const inode = answer.value;
  const locks = inode.locks ?? [];
  const busy = (l) => l.goal || l.waiters;
  const lock = locks.find((l) => l.lock === chosen) ?? locks.find(busy) ?? locks.find((l) => l.lock === "ifile") ?? locks[0];
  const rows = tables?.classes.find((c) => c.name === lock?.class)?.rows;
  return [
    h("p.subject", h("b", pathText(path)), h("span.muted", `  inode ${inode.ino}, rank ${inode.rank}`)),
    h("div.tabs.locks", locks.map((l) => h("button", { "data-lock": l.lock, "aria-pressed": l === lock, class: busy(l) && "busy" },
      l.lock, " ", h("span.muted", l.state)))),
    h("div.pair", rows && diagram(lock, rows), h("div", rows && facts(lock, rows, inode.caps), caps(inode.caps))),
    inode.file_locks && fileLocks(inode.file_locks),
  ];
}

function diagram(lock, rows) {
  const nodes = [...new Set(rows.flatMap((r) => ends(r.state)))];
  const arrows = new Set(rows.map((r) => ends(r.state).join(">")).filter((name) => name.includes(">")));
  if (nodes.includes("xlock")) { // it is reached from lock and returns there
    nodes.splice(nodes.indexOf("lock") + 1, 0, nodes.pop());
    arrows.add("xlock>lock");
  }
  const place = (name) => {
    const angle = 2 * Math.PI * (nodes.indexOf(name) / nodes.length) - Math.PI;
    const spread = nodes.length > 1 ? 1 : 0;
    return [WIDTH / 2 + spread * (WIDTH / 2 - RADIUS - 6) * Math.cos(angle), HEIGHT / 2 + spread * (HEIGHT / 2 - RADIUS - 5) * Math.sin(angle)];
  };
  const live = ends(lock.state);
  const role = (name) => (name === live[0] ? (live[1] ? "left" : "live") : name === live[1] ? "goal" : null);
  return h("svg.diagram", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": `${lock.lock} is in state ${lock.state}` },
    [...arrows].map((name) => arrow(...name.split(">").map(place), name === live.join(">"))),
    nodes.map((name) => {
      const [x, y] = place(name).map(Math.round);
      return h("g.node", { class: role(name) }, h("circle", { cx: x, cy: y, r: RADIUS }), h("text", { x, y: y + 4 }, name));
    }));
}

// arrow runs beside the line between two nodes, which leaves room for the one back.
function arrow([x1, y1], [x2, y2], live) {
  const length = Math.hypot(x2 - x1, y2 - y1);
  const [dx, dy] = [(x2 - x1) / length, (y2 - y1) / length];
  const at = (along, aside) => `${(x1 + dx * along - dy * aside).toFixed(1)} ${(y1 + dy * along + dx * aside).toFixed(1)}`;
  const tip = length - RADIUS - 3;
  return h("g.arrow", { class: live && "live" },
    h("path", { d: `M${at(RADIUS + 3, 4)}L${at(tip - 5, 4)}` }),
    h("path.head", { d: `M${at(tip, 4)}L${at(tip - 7, 1)}L${at(tip - 7, 7)}Z` }));
}

// withHost replaces the session number in "c42#17 rdlock" by the client's host, if it has a cap.
function withHost(request, caps) {
  return request.replace(/^c(\d+)#\d+/, (text, id) => {
    const cap = caps.find((c) => c.host && BigInt("0x" + c.client.split("/").pop()) === BigInt(id));
    return cap?.host ?? text;
  });
}

function facts(lock, rows, caps) {
  const row = rows.find((r) => r.state === lock.state);
  const allowed = (pairs) => Object.entries(pairs).filter(([, cell]) => cell !== "-").map(([name, cell]) => `${name} ${cell}`).join(", ") || "none";
  const list = (items) => items && items.slice(0, 3).join("; ") + (items.length > 3 ? ` and ${items.length - 3} more` : "");
  return h("dl", Object.entries({
    "State": lock.state,
    "Locks allowed": allowed({ "rdlock:": row.rdlock, "wrlock:": row.wrlock, "xlock:": row.xlock }),
    "Caps allowed": allowed({ "all:": row.all, "loner:": row.loner }),
    "Held by": list(lock.holders?.map((request) => withHost(request, caps))),
    "Queue": list(lock.waiters?.map((request) => withHost(request, caps))),
    "Waits for": list(lock.for?.map((on) => on.text) ?? lock.awaits),
  }).map(([name, value]) => value && [h("dt", name), h("dd", value)]));
}

const client = ["Client", "name", (r) => h("bdi", { title: `${r.host ?? ""} ${r.client}` }, r.host || r.client)];

function limited(columns, rows) {
  return h("div.rows", table(columns, rows.slice(0, MAX_ROWS)), rows.length > MAX_ROWS && h("p.muted", `and ${rows.length - MAX_ROWS} more`));
}

function caps(list) {
  if (!list.length) return h("p.muted", "No client holds caps.");
  return limited([
    client,
    ["Issued", "caps", (c) => [c.issued, c.revoking && h("div.age", `revoking ${c.revoking}, ${duration(c.revoking_ms ?? 0)}`)]],
    ["Wanted", "caps", (c) => c.wanted],
  ], list.toSorted((a, b) => !a.revoking - !b.revoking));
}

function fileLocks(list) {
  return limited([
    client,
    ["File lock", null, (l) => `${l.kind} ${l.type}`],
    ["Bytes", null, (l) => `${l.start}–${l.end >= 2 ** 63 ? "end" : l.end}`],
    ["PID", "num", (l) => l.pid],
    ...(list.some((l) => l.job) ? [["Job", "name", (l) => l.job ?? ""]] : []),
    ["State", null, (l) => (l.waiting ? ["waiting ", h("span.age", duration(l.waits_ms ?? 0))] : "held")],
  ], list);
}
