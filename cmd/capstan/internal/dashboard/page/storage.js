// Servers, disks, pools, recovery and recent events. The server sends the worst rows first.

import { h } from "./dom.js";
import { advice, clock, count, duration, empty, failure, percent, size, table, title } from "./format.js";
import { steady } from "./steady.js";

const MAX_ROWS = 100;
const NEAR_FULL = 0.85;

const chip = (kind, text, detail) => h("span.chip", { class: kind, title: detail }, text);
const hostButton = (name) => h("button.link", { "data-host": name, title: name }, name);

function fullness({ used, total }, title = `${size(used)} used`) {
  const share = total > 0 ? used / total : 0;
  return h("span.bar", { class: share >= NEAR_FULL ? "high" : null, vars: { share: share.toFixed(2) }, title }, percent(share));
}

// firstRows shows the head of a list, and says how long the rest is.
function firstRows(section, columns, rows, none) {
  if (!section.value) return section.error ? failure(section) : empty("Asking …");
  return [
    failure(section),
    rows.length ? table(columns, rows.slice(0, MAX_ROWS)) : empty(none),
    rows.length > MAX_ROWS && advice(`${rows.length - MAX_ROWS} more: search for a name to find them`),
  ];
}

// matching returns the disks of the server with this name, or else those that have it in a name.
function matching(disks, search) {
  const ofHost = disks.filter((d) => d.host === search);
  return ofHost.length ? ofHost : disks.filter((d) => [`osd.${d.id}`, d.host, d.device, d.class].some((name) => name?.includes(search)));
}

export function serversCard({ storage }, { search }) {
  const all = storage.value?.servers ?? [];
  const found = all.length > MAX_ROWS ? all.filter((s) => s.name.includes(search) || s.rack?.includes(search)) : all;
  const osds = (s) => s.osds > 0 && chip(s.osds_up === s.osds ? "ok" : s.osds_up > 0 ? "warn" : "error", `${s.osds_up}/${s.osds}`);
  const columns = [
    ["Server", "name", (s) => hostButton(s.name)],
    all.some((s) => s.rack) && ["Rack", "short", (s) => s.rack],
    ["OSDs up", null, osds],
    all.some((s) => s.daemons) && ["Also runs", null, (s) => h("div.chips", s.daemons?.map((d) => chip(d.ok ? "ok" : "error", d.role, d.name)))],
    ["Used", "num", fullness],
    ["Size", "num", (s) => size(s.total)],
  ];
  return [title("Servers", storage.value && h("span.muted", all.length)), firstRows(storage, columns.filter(Boolean), found.length ? found : all, "No server has joined.")];
}

export function disksCard({ storage }, { search }) {
  const state = (d) => chip(!d.up ? "error" : d.out ? "warn" : "ok", (d.up ? "up" : "down") + (d.out ? ", out" : ""));
  const columns = [
    ["OSD", null, (d) => `osd.${d.id}`],
    ["State", null, state],
    ["Server", "name", (d) => hostButton(d.host)],
    ["Device", "name", (d) => h("span", { title: d.device }, d.device, d.class && h("span.muted", " " + d.class))],
    ["PGs", "num", (d) => d.pgs],
    ["Used", "num", fullness],
    ["Size", "num", (d) => size(d.total)],
  ];
  const urgency = (d) => (d.up ? d.used / Math.max(d.total, 1) : 2);
  const disks = steady("disks", storage.value?.disks ?? [], (d) => d.id, (a, b) => urgency(a) > urgency(b) + 0.02);
  return firstRows(storage, columns, matching(disks, search), "No disk matches.");
}

// codingLine says what an erasure-coded pool has encoded, and what that data survives.
function codingLine({ coding: c }) {
  const parts = [`${size(c.bytes)} encoded`, `${size(c.saved_bytes)} saved`, `${size(c.waiting_bytes)} waiting`];
  if (c.compression?.on || c.compression?.bytes > 0) {
    parts[1] += ` (${size(c.compression.saved_bytes)} by compressing ${size(c.compression.bytes)})`;
  }
  if (c.unconfirmed) {
    parts.push("not compared with all OSDs yet");
  } else if (c.counted && c.objects > 0) {
    const domains = c.failure_domain === "osd" ? "" : ` or ${c.spare_domains} of the ${c.failure_domain}s`;
    parts.push(c.spare_osds < 0 ? "some of it cannot be read" : `survives the loss of ${c.spare_osds} of the OSDs${domains}`);
  }
  return h("p", `Erasure coding of ${c.pool} is ${c.profile}: ${parts.join(", ")}.`);
}

export function poolsCard({ storage }) {
  const columns = [
    ["Pool", "name", (p) => p.name],
    ["Replicas", null, (p) => [p.size, p.failure_domain && h("span.muted", ` by ${p.failure_domain}`)]],
    ["PGs", "num", (p) => p.pg_num],
    ["Objects", "num", (p) => count(p.objects)],
    ["Stored", "num", (p) => size(p.stored)],
    ["Available", "num", (p) => size(p.avail)],
  ];
  const pools = storage.value?.pools ?? [];
  return [title("Pools"), firstRows(storage, columns, pools, "There are no pools."), ...pools.filter((p) => p.coding).map(codingLine)];
}

// tightestLimit shows the bytes or the files, whichever a user has more of their limit of.
function tightestLimit(u) {
  const share = (used, limit) => (limit ? used / limit : -1);
  if (share(u.files, u.max_files) > share(u.bytes, u.max_bytes)) {
    return [fullness({ used: u.files, total: u.max_files }, `${count(u.files)} files`), h("span.muted", " of files")];
  }
  return u.max_bytes ? fullness({ used: u.bytes, total: u.max_bytes }) : "no limit";
}

export function usersCard({ users }) {
  const columns = [
    ["User", "name", (u) => u.name],
    ["Directory", "name", (u) => u.path],
    ["Used", "num", (u) => size(u.bytes)],
    ["Files", "num", (u) => count(u.files)],
    ["Of the limit", "num", tightestLimit],
  ];
  const rows = steady("largest", users.value ?? [], (u) => u.name + u.path, (a, b) => a.bytes > 1.1 * b.bytes);
  return rows.length ? [title("Largest users"), failure(users), table(columns, rows)] : [];
}

export function schedulesCard({ schedules, now }) {
  if (!schedules.value?.total) return [];
  const { list, total, failing } = schedules.value;
  const columns = [
    ["Directory", "name", (s) => s.path || `inode 0x${s.ino.toString(16)}`],
    ["Every", "num", (s) => duration(s.every_seconds * 1000)],
    ["Last success", "num", (s) => (s.last_success ? `${duration(Math.max(0, now - Date.parse(s.last_success)))} ago` : "none")],
    ["State", null, (s) => (s.error ? chip("warn", "failing") : chip("ok", s.paused ? "paused" : "ok"))],
    ["Notes", "text", (s) => s.error ?? [s.protected && "protected", s.expendable && "expendable"].filter(Boolean).join(", ")],
  ];
  const more = total > list.length && advice(`\`capstan snap schedules\` lists all ${count(total)}, of which ${count(failing)} fail`);
  return [title("Snapshot schedules", more), failure(schedules), table(columns, list)];
}

export function mirrorsCard({ mirrors }) {
  const fault = (m) => (m.behind && "behind") || (m.incomplete && "incomplete");
  const columns = [
    ["Directory", "name", (m) => m.path],
    ["Role", "text", (m) => m.role],
    ["Lag", "num", (m) => duration(m.lag_seconds * 1000)],
    ["State", null, (m) => (fault(m) ? chip("warn", fault(m)) : m.role === "target" ? chip("ok", "ok") : "")],
  ];
  return mirrors.value?.length ? [title("Mirrors"), failure(mirrors), table(columns, mirrors.value)] : [];
}

export function recoveryCard({ status }) {
  if (!status.value) return [title("Recovery"), status.error ? failure(status) : empty("Asking …")];
  const { pgs, recovery, growing } = status.value;
  const parts = [["ok", pgs.clean, "clean"], ["warn", pgs.total - pgs.clean - pgs.stuck, "degraded"], ["error", pgs.stuck, "stuck"]].filter(([, n]) => n > 0);
  const idle = pgs.clean === pgs.total ? "No data is being copied." : "No data is being copied: the PGs wait for OSDs.";
  return [
    title("Recovery", h("div.chips", parts.map(([kind, n, name]) => chip(kind, `${n} PGs ${name}`)))),
    failure(status),
    h("div.stack", parts.map(([kind, n]) => h("span", { class: kind, vars: { share: (n / pgs.total).toFixed(4) } }))),
    recovery ? h("p", `${recovery.pgs} PGs with ${count(recovery.objects)} objects are being filled`,
      recovery.missing > 0 && `: ${count(recovery.missing)} are missing`,
      recovery.objects_per_second > 0 && [`, ${count(recovery.objects_per_second)} a second, about `, h("b", duration(recovery.eta_seconds * 1000)), " to go"], ".")
      : h("p.muted", idle),
    growing?.map((g) => h("p", `Pool ${g.pool} is growing, and has ${g.pg_num} of ${g.pg_num_target} PGs.`)),
  ];
}

export function eventsCard({ events, now }) {
  const day = (date) => new Date(date).toLocaleDateString([], { month: "short", day: "numeric" });
  const columns = [
    ["Time", null, (e) => h("span.muted", day(e.time) !== day(now) && day(e.time) + " ", clock(e.time))],
    ["Subject", null, (e) => chip(e.severity === "info" ? "unknown" : e.severity, e.subject)],
    ["Event", "text", (e) => e.text],
  ];
  return [
    title("Recent events", events.value?.older > 0 && advice("`capstan events` has older ones")),
    firstRows(events, columns, events.value?.events.toReversed() ?? [], "Nothing has happened yet."),
  ];
}
