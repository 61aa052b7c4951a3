// Polls the server, and draws the cards from its answers and the user's choices.

import { busiestCard, waitsCard } from "./activity.js";
import { bytesCard, capacityCard, opsCard } from "./charts.js";
import { h, show } from "./dom.js";
import { clock } from "./format.js";
import { healthCard, summary, verdict } from "./health.js";
import { inodeCard } from "./locks.js";
import { hasShares, sharesCard } from "./shares.js";
import { disksCard, eventsCard, mirrorsCard, poolsCard, recoveryCard, schedulesCard, serversCard, usersCard } from "./storage.js";
import { subtreesCard } from "./subtrees.js";

const POLL_MS = 1000;
const CARDS = {
  health: healthCard, ops: opsCard, bytes: bytesCard, capacity: capacityCard, subtrees: subtreesCard, busiest: busiestCard, waits: waitsCard,
  servers: serversCard, disklist: disksCard, pools: poolsCard, recovery: recoveryCard, events: eventsCard, users: usersCard,
  schedules: schedulesCard, mirrors: mirrorsCard, shares: sharesCard,
};

const $ = (id) => document.getElementById(id);
const main = document.querySelector("main");
const data = { state: null, tables: null, inode: null, lost: null, refused: false };
const choices = { tab: "user", path: "/", ino: null, lock: null, pointer: {} };

// The token stays in this tab's session storage, and leaves the address bar and the tab's history.
function takeToken() {
  const token = /^#token=([!-~]+)$/.exec(location.hash)?.[1];
  if (token) {
    history.replaceState(null, "", location.pathname);
    useToken(token);
  }
}

function useToken(token) {
  sessionStorage.setItem("token", token);
  data.refused = false;
}

async function get(url, timeoutMs) {
  const token = sessionStorage.getItem("token");
  const response = await fetch(url, { headers: { Authorization: "Bearer " + token }, signal: AbortSignal.timeout(timeoutMs) });
  if (response.status === 401 && token === sessionStorage.getItem("token")) {
    sessionStorage.removeItem("token");
    Object.assign(data, { state: null, inode: null, refused: true });
  }
  if (!response.ok) throw new Error((await response.text()).trim());
  return response.json();
}

async function pollState() {
  try {
    data.tables ??= await get("api/tables", 5000);
    data.state = await get("api/state", 5000);
    data.lost = null;
  } catch (error) {
    data.lost = error.message;
  }
}

async function pollInode() {
  const path = choices.ino || choices.path;
  if (!data.state?.subtrees.value && !data.state?.subtrees.error) return; // no rank has been asked yet
  const answer = await get("api/inode?" + new URLSearchParams({ path }), 15000).catch((error) => ({ error: error.message }));
  if (path === (choices.ino || choices.path)) data.inode = answer;
}

async function repeat(poll) {
  for (;;) {
    if (sessionStorage.getItem("token")) await poll();
    draw();
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

function draw() {
  const { state, lost } = data;
  $("login").hidden = sessionStorage.getItem("token") !== null;
  $("refused").hidden = !data.refused;
  main.hidden = !state;
  main.classList.toggle("stale", lost !== null);
  show($("banner"), lost && $("login").hidden && h("p.problem", `capstan dashboard does not answer: ${lost}.`, state && ` This is the state at ${clock(state.now)}.`));
  show($("summary"), state && summary(state, !lost));
  if (!state) return;
  document.title = `Capstan: ${verdict(state, !lost)[1]}`;
  $("users").hidden = !state.users.value?.length;
  $("schedules").hidden = !state.schedules.value?.total;
  $("mirrors").hidden = !state.mirrors.value?.length;
  $("shares").hidden = !hasShares(state.shares);
  for (const [id, card] of Object.entries(CARDS)) {
    const width = Math.max(120, $(id).clientWidth - 2 * parseFloat(getComputedStyle($(id)).paddingLeft));
    show($(id), card(state, { width, tab: choices.tab, pointer: choices.pointer[id], search: $("search").value.trim() }));
  }
  show($("inode"), inodeCard(data.inode, data.tables, choices));
}

function choosePath(path, ino) {
  Object.assign(choices, { path, ino, lock: null });
  data.inode = null;
  pollInode().then(draw);
}

main.addEventListener("click", ({ target }) => {
  const { tab, lock, path, ino, host } = target.closest("button")?.dataset ?? {};
  choices.tab = tab ?? choices.tab;
  choices.lock = lock ?? choices.lock;
  if (host) $("search").value = host;
  if (path) {
    $("path").value = "";
    choosePath(path, ino);
    $("locks").scrollIntoView({ block: "nearest", behavior: "smooth" });
  }
  draw();
});

for (const id of ["ops", "bytes", "capacity"]) {
  for (const type of ["pointermove", "pointerleave"]) {
    $(id).addEventListener(type, ({ clientX }) => {
      choices.pointer = type === "pointermove" ? { [id]: clientX - $(id).querySelector("svg").getBoundingClientRect().left } : {};
      draw();
    });
  }
}

$("choose").addEventListener("submit", (event) => {
  event.preventDefault();
  choosePath($("path").value);
  draw();
});

$("login").addEventListener("submit", (event) => {
  event.preventDefault();
  useToken($("token").value.replace(/[^!-~]/g, "")); // a header holds nothing else
  $("token").value = "";
  pollState().then(draw);
});

$("search").addEventListener("input", draw);
addEventListener("hashchange", takeToken);
addEventListener("resize", draw);
takeToken();
repeat(pollState);
repeat(pollInode);
