// Volumes and S3 buckets. The server sends those with a problem first.

import { h } from "./dom.js";
import { advice, count, failure, pathText, table, title } from "./format.js";

const chip = (kind, text) => h("span.chip", { class: kind }, text);
const amount = (n, noun) => n > 0 && chip("unknown", `${count(n)} ${noun}${n === 1 ? "" : "s"}`);

export const hasShares = ({ value }) => Boolean(value?.volumes || value?.removed || value?.uploads.unfinished || value?.shares?.length);

export function sharesCard({ shares }) {
  if (!hasShares(shares)) return [];
  const { volumes, removed, buckets, uploads, gateways, more, shares: rows } = shares.value;
  const columns = [
    ["Kind", null, (s) => s.kind],
    ["Name", "name", (s) => h("span", { title: s.name }, s.name)],
    ["Directory", "name", (s) => h("span", { title: s.path }, pathText(s.path))],
    ["State", null, (s) => (s.problem ? chip("warn", "problem") : chip("ok", "ok"))],
    ["Notes", "text", (s) => s.problem],
  ];
  return [
    title(rows?.some((s) => s.kind === "purge") ? "Volumes, buckets and purges" : "Volumes and buckets", h("div.chips", amount(volumes, "volume"), removed > 0 && chip("unknown", `${count(removed)} being deleted`),
      amount(buckets, "bucket"), amount(uploads.unfinished, "unfinished upload"))),
    failure(shares),
    buckets > 0 && h("p", gateways ? ["S3 gateways: ", gateways.map((g, i) => [i > 0 && ", ", h("bdi", g)])] : "No S3 gateway is running."),
    rows?.length > 0 && table(columns, rows),
    (more > 0 || !rows?.length) && advice("`capstan volume ls` and `capstan s3 bucket ls` list all"),
  ];
}
