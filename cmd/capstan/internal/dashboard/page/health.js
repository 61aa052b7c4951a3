// The header, and the card with the warnings and daemons.

import { h } from "./dom.js";
import { advice, clock, empty, failure, title } from "./format.js";

const MAX_WARNINGS = 8;
const MAX_CHIPS = 12;
const LATE_MS = 14000; // two polls, and the time for which a silent daemon is waited for

// verdict returns the class and the text of the cluster's state. It is never "ok" on old news.
export function verdict(state, connected) {
  const { health, status } = state;
  if (!connected) return ["unknown", "Disconnected"];
  if (status.error) return ["error", "No answer"];
  if (!health.value) return ["unknown", "Asking …"];
  if (state.now - health.at > LATE_MS) return ["unknown", "Waiting for an answer"];
  return { ok: ["ok", "Healthy"], warn: ["warn", "Warning"], error: ["error", "Error"] }[health.value.status];
}

export function summary(state, connected) {
  const [kind, text] = verdict(state, connected);
  return [
    h("span.pill", { class: kind }, text),
    h("span.muted.id", state.status.value?.cluster),
    h("span.muted.clock", clock(state.now)),
  ];
}

// mergeSlowOps keeps the first warning about slow operations, since one cause slows many daemons.
function mergeSlowOps(warnings) {
  const [first, ...others] = warnings.filter((w) => w.code === "SLOW_OPS");
  if (!others.length) return warnings;
  const merged = { ...first, what: `${first.what}; ${others.length} more daemons or mounts were slow` };
  return warnings.filter((w) => !others.includes(w)).map((w) => (w === first ? merged : w));
}

export function healthCard({ health, status }) {
  if (status.error) {
    return [title("Health"), failure(status), advice("start a majority of the monitors; `capstan health` reports when they answer")];
  }
  const warnings = mergeSlowOps(health.value?.warnings ?? []); // causes come first
  return [
    title("Health", status.value && daemons(status.value, health.value?.encryption)),
    warnings.slice(0, MAX_WARNINGS).map((w) => h("div.warning", { class: w.severity },
      h("span.code", w.code), h("div", h("b", w.subject), w.what.startsWith(w.subject + " ") ? w.what.slice(w.subject.length) : [": ", w.what], advice(w.do)))),
    warnings.length > MAX_WARNINGS && advice(`${warnings.length - MAX_WARNINGS} more: \`capstan health\` lists all`),
    !health.value && empty("Asking …"),
  ];
}

function daemons({ mons, osds, ranks, standbys, pgs }, encryption) {
  const chip = (kind, text, detail) => h("span.chip", { class: kind, title: detail }, text);
  const tally = (good, all, what) => chip(good === all ? "ok" : good > 0 ? "warn" : "error", `${good}/${all} ${what}`);
  const active = (rank) => rank.state === "active";
  const shown = ranks.length > 4 ? ranks.filter((rank) => !active(rank)).slice(0, MAX_CHIPS) : ranks;
  return h("div.chips",
    tally(mons.filter((m) => m.state === "leads" || m.state === "follows").length, mons.length, "monitors"),
    tally(osds.filter((o) => o.up).length, osds.length, "OSDs up"),
    tally(pgs.clean, pgs.total, "PGs clean"),
    encryption && tally(encryption.encrypted, encryption.total, "places encrypted"),
    ranks.length > 4 && tally(ranks.filter(active).length, ranks.length, "ranks active"),
    shown.map((rank) => chip(active(rank) ? "ok" : "error", `rank ${rank.rank} ${rank.state}`, rank.name)),
    chip(standbys.length ? "ok" : "unknown", `${standbys.length} standby`, standbys.join(", ")));
}
