// Figures, and small pieces that several cards use.

import { h } from "./dom.js";

export function count(x) {
  if (x >= 1e6) return (x / 1e6).toFixed(1) + " M";
  if (x >= 1e4) return (x / 1e3).toFixed(x < 1e5 ? 1 : 0) + " k";
  return x >= 0.05 && x < 9.95 ? String(+x.toFixed(1)) : x.toFixed(0);
}

export function size(x) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  for (; x >= 1024 && units.length > 1; x /= 1024) units.shift();
  return `${+x.toFixed(x < 100 && units[0] !== "B" ? 1 : 0)} ${units[0]}`;
}

export function duration(ms) {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  if (ms < 1e4) return `${(ms / 1e3).toFixed(1)} s`;
  if (ms < 12e4) return `${Math.round(ms / 1e3)} s`;
  return ms < 72e5 ? `${Math.round(ms / 6e4)} min` : `${Math.round(ms / 36e5)} h`;
}

export const percent = (share) => `${count(100 * share)} %`;
export const clock = (ms) => new Date(ms).toLocaleTimeString([], { hourCycle: "h23" });

// pathText isolates each name, so that right-to-left names do not change places.
export const pathText = (path) => path.split("/").map((name, i) => [i > 0 && "/", name && h("bdi", name)]);

// choice is the attribute that makes a click show a directory's locks. A name that is not UTF-8
// cannot be sent back, so its inode number is.
export const choice = (path, ino) => ({ "data-path": path, "data-ino": /\\x|\ufffd/.test(path) ? ino : null, title: path });

// advice shows the `commands` in a text as code.
export const advice = (text) => h("div.advice", text.split("`").map((part, i) => (i % 2 ? h("code", part) : part)));

export const problem = (text) => text.split("\n").map((line) => h("p.problem", line));
export const empty = (text) => h("p.empty", text);
export const title = (text, ...more) => h("div.title", h("h2", text), more);

// failure says that a section's latest poll has failed, and how old its value is.
export function failure(section) {
  if (!section.error) return null;
  return problem(section.error + (section.at ? `; last answer at ${clock(section.at)}` : ""));
}

// table makes one from [heading, class, cell(row)] columns.
export function table(columns, rows) {
  return h("div.scroll", h("table",
    h("thead", h("tr", columns.map(([heading, kind]) => h("th", { class: kind }, heading)))),
    h("tbody", rows.map((row) => h("tr", columns.map(([, kind, cell]) => h("td", { class: kind }, cell(row))))))));
}
