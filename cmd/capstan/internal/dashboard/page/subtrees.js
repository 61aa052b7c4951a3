// The subtree map: a colour for each rank, and a size and strength for each subtree's load.

import { h } from "./dom.js";
import { choice, count, empty, failure, pathText, percent, size, title } from "./format.js";

const HEIGHT = 256;
const ASPECT = 2.2; // wide boxes suit paths
const COLOURS = 8;
const FULL_LOAD = 0.5; // of a CPU, at which a colour has its full strength

const sum = (list, of) => list.reduce((total, item) => total + of(item), 0);

// split cuts a box into one for each item, by weight and in order, so that items keep their places.
function split(items, weight, box) {
  if (items.length < 2) return items.map((item) => [item, box]);
  const middle = items.length >> 1;
  const share = sum(items.slice(0, middle), weight) / sum(items, weight);
  const smaller = Math.min(share, 1 - share);
  const besideFits = Math.min(smaller * box.w, ASPECT * box.h) > Math.min(box.w, ASPECT * smaller * box.h);
  const [start, length] = besideFits ? ["x", "w"] : ["y", "h"];
  const cut = box[length] * share;
  return [
    ...split(items.slice(0, middle), weight, { ...box, [length]: cut }),
    ...split(items.slice(middle), weight, { ...box, [start]: box[start] + cut, [length]: box[length] - cut }),
  ];
}

export function subtreesCard({ subtrees }, { width }) {
  const ranks = subtrees.value ?? [];
  const tiles = ranks.flatMap((rank) => rank.tiles.map((tile) => ({ ...tile, rank })));
  const least = Math.max(0.01, (1.5 * sum(tiles, (t) => t.load)) / tiles.length); // idle subtrees stay visible
  const weight = (tile) => least + tile.load;
  const groups = ranks.map((rank) => tiles.filter((t) => t.rank === rank)).filter((group) => group.length);
  const boxes = split(groups, (group) => sum(group, weight), { x: 0, y: 0, w: width + 4, h: HEIGHT + 4 })
    .flatMap(([group, box]) => split(group, weight, box));
  return [
    title("Subtrees", h("div.chips", ranks.map(legend))),
    failure(subtrees),
    boxes.length ? h("div.map", { vars: { h: HEIGHT + "px" } }, boxes.map(tile)) : !subtrees.error && empty("Asking …"),
  ];
}

const colour = (rank) => (rank.silent ? "silent" : "c" + (rank.rank % COLOURS));

function legend(rank) {
  const load = rank.silent ? "does not answer" : percent(rank.load);
  return h("span.chip", { class: colour(rank), title: `${rank.daemon}; load as a share of one CPU` },
    `rank ${rank.rank}: ${load}`, rank.omitted > 0 && ` (${rank.omitted} quieter subtrees not shown)`);
}

function tile([t, box]) {
  const px = (n) => Math.round(n) + "px";
  const strength = 12 + 46 * Math.sqrt(Math.min(1, t.load / FULL_LOAD));
  const vars = { x: px(box.x), y: px(box.y), w: px(box.w - 4), h: px(box.h - 4), strength: Math.round(strength) + "%" };
  const room = box.w < 130 ? 0 : Math.max(0, Math.floor((box.h - 56) / 21));
  return h("div.tile", { class: colour(t.rank), vars },
    h("button.link.root", choice(t.path, t.ino), pathText(t.path)),
    h("div.detail", `rank ${t.rank.rank}, `, t.rank.silent ? "no answer" : percent(t.load), t.fragments > 0 && `, fragments: ${t.fragments}`),
    t.hot?.slice(0, room).map((dir) => h("div.hot",
      h("button.link", choice(dir.path, dir.ino), pathText(dir.path.slice(t.path.length).replace(/^\//, "") || ".")),
      h("span", rate(dir)))));
}

// rate names the figure that makes a directory busy.
function rate(dir) {
  const bytes = dir.read_bytes_per_s + dir.write_bytes_per_s;
  if (dir.lock_waiting > dir.ops_per_s + bytes / 65536) return `${count(dir.lock_waiting)} waiting`;
  return bytes / 65536 > dir.ops_per_s ? `${size(bytes)}/s` : `${count(dir.ops_per_s)} ops/s`;
}
