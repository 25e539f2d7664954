// Receives the swarm's state, and shows the page that the URL's fragment names.

import { about } from "./about.js";
import { prepare } from "./changes.js";
import { checksPage } from "./checks.js";
import { count, h, show } from "./dom.js";
import { closeLog, logPage } from "./logs.js";
import { nodePage } from "./node.js";
import { closeProbe, probePage } from "./probe.js";
import { reportPage } from "./report.js";
import { servicePage } from "./service.js";
import { closeShell, shellPage } from "./shell.js";
import { stackPage } from "./stack.js";
import { swarmPage } from "./swarm.js";
import { addSample } from "./usage.js";

const place = (id) => document.getElementById(id);
const PAGES = { "": swarmPage, service: servicePage, stack: stackPage, node: nodePage, logs: logPage, probe: probePage, report: reportPage, shell: shellPage, checks: checksPage };

/** After this time without a timer, the computer was suspended, and connections may be dead. */
const SUSPENDED = 5 * 60_000;

/** A pressed link delays a draw by up to this time. */
const PRESS_TIMEOUT = 10_000;

let now = null;
let source = null;
/** Why no updates arrive. */
let disconnected = "";
/** Why the last change failed. */
let failure = "";
/** The numbers of the latest draw, and of the one that the page shows. */
let drawn = 0;
let shown = 0;

async function draw({ is_new_page = false } = {}) {
  // A swarm has at least one node: without any, no manager has responded yet.
  if (!now?.nodes.length) return showTrouble();
  const { hash } = location;
  const [, kind = "", id = "", part = ""] = hash.split("/");
  const page = PAGES[kind] ?? swarmPage;
  if (page !== logPage) closeLog();
  if (page !== probePage) closeProbe();
  if (page !== shellPage) closeShell();
  const mine = ++drawn;
  const { title, content } = await page(now, decodeURIComponent(id), part);
  if (!is_new_page) await awaitRelease();
  // A page that fetches data may be ready after a newer one, or after another page was opened.
  if (mine < shown || hash !== location.hash) return;
  shown = mine;
  document.title = [title, about.title].filter(Boolean).join(" · ");
  place("title").textContent = about.title;
  show(place("summary"), summary(now));
  showTrouble();
  show(place("main"), content);
  holdHeights(now.crash_loops.length > 0 || now.nodes.some((node) => node.tasks.some((task) => task.is_old)));
}

/** Waits while a link or a button is pressed, because the browser drops a click whose target has moved away. */
async function awaitRelease() {
  const deadline = performance.now() + PRESS_TIMEOUT;
  while (document.querySelector("a:active, button:active") && performance.now() < deadline) {
    await new Promise(requestAnimationFrame);
  }
}

/** Keeps the top of the page from shrinking while tasks are replaced, so that the links below it do not bounce. */
function holdHeights(is_held) {
  const { style } = document.body;
  for (const id of ["header", "placement"]) {
    if (!is_held) style.removeProperty(`--${id}-height`);
    else if (place(id)) style.setProperty(`--${id}-height`, `${place(id).getBoundingClientRect().height}px`);
  }
}

function showTrouble() {
  const text = [disconnected || now?.trouble, failure].filter(Boolean).join(" · ");
  // Screen readers read a text again when it is replaced, even by the same one.
  if (place("trouble").textContent !== text) place("trouble").textContent = text;
}

function summary({ nodes, services, waiting, managers, manager, crash_loops, checks }) {
  const problems = checks.filter((one) => one.problem).length;
  const ready = nodes.filter((node) => node.state === "ready").length;
  const tasks = services.reduce((sum, row) => sum + row.running, 0);
  const lost = managers.reachable < managers.needed;
  const quorum = lost
    ? `no quorum: ${managers.reachable} of ${count(managers.members, "manager")} reachable, ${managers.needed} needed`
    : `${count(managers.members, "manager")} (${managers.spare ? `tolerates ${count(managers.spare, "failure")}` : "no fault tolerance"})`;
  const item = (text, kind = "") => h("li", { class: kind }, text);
  return [
    item(`${ready} of ${count(nodes.length, "node")} ready`, ready < nodes.length ? "bad" : "good"),
    item(quorum, lost ? "bad" : managers.spare ? "good" : ""),
    item(`${count(tasks, "running task")}`),
    crash_loops.length > 0 && item(`${count(crash_loops.length, "service")} failing`, "bad"),
    waiting.length > 0 && item(`${count(waiting.length, "pending task")}`, "warn"),
    checks.length > 0 && h("li", { class: problems ? "bad" : "good", "data-key": "checks" },
      h("a", { href: "#/checks" }, problems ? `${count(problems, "check")} failed` : "checks passed")),
    manager && item(`data from ${manager}`, "quiet"),
  ];
}

function listen() {
  source?.close();
  source = new EventSource("api/live");
  source.onmessage = ({ data }) => {
    now = JSON.parse(data);
    disconnected = "";
    draw();
  };
  source.addEventListener("usage", ({ data }) => {
    addSample(JSON.parse(data));
    if (["", "service", "stack", "node"].includes(location.hash.split("/")[1] ?? "")) draw();
  });
  source.onerror = () => {
    disconnected = source.readyState === EventSource.CLOSED
      ? "Session expired: open the latest address that `skep dashboard` printed."
      : "Connection lost: check that `skep dashboard` is still running.";
    showTrouble();
  };
}

// Hidden pages need no updates.
document.addEventListener("visibilitychange", () => {
  if (document.hidden) source?.close();
  else listen();
});
addEventListener("online", () => document.hidden || listen());
addEventListener("resize", () => holdHeights(false));
addEventListener("hashchange", async () => {
  failure = "";
  await draw({ is_new_page: true });
  place("main").focus({ preventScroll: true });
  scrollTo(0, 0);
});

document.querySelector(".skip").addEventListener("click", (event) => {
  // As a fragment, it would open the start page.
  event.preventDefault();
  place("main").focus();
});

let checked = Date.now();
setInterval(() => {
  const suspended = Date.now() - checked > SUSPENDED;
  checked = Date.now();
  if (suspended) {
    closeLog();
    closeProbe();
  }
  if (document.hidden) return;
  if (suspended) listen();
  // Updates relative times.
  draw();
}, 10_000);

prepare((text) => {
  failure = text;
  showTrouble();
});
listen();
