// The three charts over time.

import { h } from "./dom.js";
import { clock, count, duration, percent, size, title } from "./format.js";

const HEIGHT = 116;
const LEFT = 58;
const TOP = 8;
const BASE = HEIGHT - 20;
const SPANS = [1, 2, 5, 15, 30, 60, 360, 1440].map((minutes) => minutes * 6e4);

// A point covers the seconds before it. A longer distance to the previous one is a gap.
const trafficGap = (before, p) => p.at - before.at > 1500 * p.seconds + 2000;
const perSecond = (x) => size(x) + "/s";

export const opsCard = (state, view) => chart("Metadata", state.traffic, state, view, {
  series: [{ key: "ops", name: "ops/s", colour: 0 }], format: count, axis: count, least: 10, gap: trafficGap, current: !state.top.error,
});

export const bytesCard = (state, view) => chart("Data", state.traffic, state, view, {
  series: [{ key: "read", name: "read", colour: 2 }, { key: "write", name: "write", colour: 1 }],
  format: perSecond, axis: size, least: 1 << 20, binary: true, gap: trafficGap, current: !state.top.error,
});

export function capacityCard(state, view) {
  const { used = 0, total = 0 } = state.capacity?.at(-1) ?? {};
  return chart("Raw capacity", state.capacity, state, view, {
    series: [{ key: "used", name: total ? `of ${size(total)} (${percent(used / total)})` : "", colour: 3 }],
    format: size, axis: size, least: 1 << 20, most: total, binary: true, gap: (a, b) => b.at - a.at > Math.max(15e4, (b.at - state.capacity[0].at) / 50),
    current: !state.status.error,
  });
}

// ceiling rounds the top of an axis up.
function ceiling(x, binary) {
  if (binary) return 2 ** Math.ceil(Math.log2(x));
  const unit = 10 ** Math.floor(Math.log10(x));
  return unit * [1, 2, 4, 6, 8, 10].find((step) => step * unit >= x);
}

// chart draws the points. The legend shows the one under the pointer, or else the latest.
function chart(name, all, { now }, { width, pointer }, spec) {
  const points = all ?? [];
  const age = now - (points[0]?.at ?? now);
  const span = SPANS.find((s) => s >= age) ?? age;
  let top = ceiling(Math.max(spec.least, ...points.flatMap((p) => spec.series.map((s) => p[s.key]))), spec.binary);
  if (spec.most) top = Math.min(2 * top, spec.most);
  const x = (p) => +(LEFT + (width - LEFT - 4) * (1 - (now - p.at) / span)).toFixed(1);
  const y = (value) => +(BASE - (BASE - TOP) * Math.min(1, value / top)).toFixed(1);
  const runs = [];
  points.forEach((p, i) => (i > 0 && !spec.gap(points[i - 1], p) ? runs.at(-1).push(p) : runs.push([p])));
  const pointed = pointer > LEFT && points.toSorted((a, b) => Math.abs(x(a) - pointer) - Math.abs(x(b) - pointer))[0];
  const shown = pointed || (spec.current && points.at(-1));
  return [
    title(name, pointed && h("span.muted", clock(pointed.at))),
    h("div.legend", spec.series.map((s) => h("span", { class: "c" + s.colour },
      h("b", shown ? spec.format(shown[s.key]) : "–"), " ", s.name))),
    h("svg.chart", { width, height: HEIGHT, role: "img", "aria-label": `${name} in the last ${duration(span)}` },
      [0, top / 2, top].map((value) => [
        h("line", { x1: LEFT, x2: width, y1: y(value), y2: y(value) }),
        h("text.end", { x: LEFT - 6, y: y(value) + 4 }, spec.axis(value))]),
      h("text", { x: LEFT, y: HEIGHT - 3 }, `${duration(span)} ago`),
      h("text.end", { x: width, y: HEIGHT - 3 }, "now"),
      spec.series.map((s) => h("g", { class: "c" + s.colour }, runs.map((run) => {
        const line = "M" + run.map((p) => `${x(p)} ${y(p[s.key])}`).join("L");
        return [h("path.area", { d: `${line}V${BASE}H${x(run[0])}Z` }), h("path.line", { d: line })];
      }), shown && h("circle", { cx: x(shown), cy: y(shown[s.key]), r: 3 })))),
  ];
}
