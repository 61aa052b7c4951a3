// The busiest clients, users and directories, and the chains of waits.

import { h } from "./dom.js";
import { advice, choice, clock, count, duration, empty, failure, pathText, problem, size, table, title } from "./format.js";
import { steady } from "./steady.js";

const TABS = { user: "Users", client: "Clients", job: "Jobs", dir: "Directories" };
const KEYS = { user: "uid", client: "client", job: "job", dir: "path" };
const MAX_BRANCHES = 4;

const load = (r) => r.ops_per_s + (r.read_bytes_per_s + r.write_bytes_per_s) / 65536 + r.lock_waiting; // as in `capstan top`
const andMore = (name, n) => [h("bdi", name), n > 1 && h("span.muted", ` +${n - 1}`)];
const figure = (x, format) => (x >= 0.05 ? format(x) : h("span.muted", "–"));

const NAMES = {
  client: ["Client", "name", (r) => h("span", { title: `${r.host} ${r.client}${r.pid ? ", pid " + r.pid : ""}` }, andMore(r.host || "(others)", r.clients))],
  user: ["User", "short", (r) => h("span", { title: `uid ${r.uid}` }, andMore(r.user, r.users))],
  job: ["Job", "name", (r) => (r.job ? h("span", { title: r.job }, andMore(r.job, r.jobs)) : h("span.muted", "(none)"))],
  dir: ["Directory", "path", (r) => (r.path
    ? h("button.link", choice(r.path, r.ino), pathText(r.path), r.below && h("span.muted", r.path === "/" ? "**" : "/**"))
    : h("span.muted", "(unknown)"))],
};

export function busiestCard({ top }, { tab }) {
  const latest = top.value?.tables.find((t) => t.by === tab).rows ?? [];
  const rows = steady(tab, latest, (r) => r[KEYS[tab]], (a, b) => load(a) > 2 * load(b) + 10);
  const most = Math.max(1, ...rows.map((r) => r.ops_per_s));
  const operations = (r) => Object.entries(r.by_op).sort((a, b) => b[1] - a[1]).map(([op, n]) => `${op} ${count(n)}`).join(", ");
  const columns = [
    NAMES[tab],
    ...Object.keys(NAMES).filter((key) => key !== tab && key !== "job").map((key) => NAMES[key]),
    ["Ops/s", "num", (r) => h("span.bar", { vars: { share: (r.ops_per_s / most).toFixed(2) }, title: operations(r) }, figure(r.ops_per_s, count))],
    ["Read/s", "num", (r) => figure(r.read_bytes_per_s, size)],
    ["Write/s", "num", (r) => figure(r.write_bytes_per_s, size)],
    ["Waiting", "num", (r) => figure(r.lock_waiting, count)],
  ];
  return [
    title("Busiest", h("div.tabs", Object.entries(TABS).map(([key, name]) => h("button", { "data-tab": key, "aria-pressed": key === tab }, name)))),
    failure(top),
    !top.error && top.value?.notes.map(problem),
    !top.error && (rows.length ? table(columns, rows) : empty(top.value ? "No requests and no I/O." : "Counting …")),
  ];
}

export function waitsCard({ waits }) {
  const { chains, more, notes, unavailable, more_unavailable: moreUnavailable } = (!waits.error && waits.value) || {};
  return [
    title("Waits", chains?.length > 0 && h("span.muted", `at ${clock(waits.at)}`)),
    failure(waits),
    notes?.map(problem),
    chains?.length > 0 && h("div.scroll.chains", chains.map((link) => h("ul", chain(link)))),
    more && advice("there are more: `capstan why` lists all"),
    unavailable?.length > 0 && [h("p.muted", "Unavailable"), h("div.scroll.chains", unavailable.map((link) => h("ul", chain(link))))],
    moreUnavailable > 0 && advice(`${moreUnavailable} more: \`capstan why\` lists all`),
    chains?.length === 0 && !unavailable?.length && empty(notes ? "Nothing waits long at the daemons that answer." : "Nothing has waited for longer than 250 ms."),
    !chains && !waits.error && empty("Asking …"),
  ];
}

// withoutIds leaves out the numbers of requests, and those of inodes that a path follows or precedes.
function withoutIds(text) {
  const plain = text.replace(/ \[request [^\]]*\]| tid \d+/g, "");
  return /(^|[ ("])\//.test(plain) ? plain.replace(/ (of )?ino 0x[0-9a-f]+/g, "") : plain;
}

function chain(link) {
  const on = link.on ?? [];
  return h("li", { class: on.length ? null : "cause" },
    h("b", link.at), " ", h("span", { title: link.what }, withoutIds(link.what)),
    link.since_ms > 0 && [" ", h("span.age", duration(link.since_ms))],
    link.deadline_ms > 0 && h("span.muted", ` at most ${duration(link.deadline_ms)} more`),
    link.do && advice(link.do),
    on.length > 0 && h("ul", on.slice(0, MAX_BRANCHES).map(chain), on.length > MAX_BRANCHES && h("li.muted", "and others")));
}
