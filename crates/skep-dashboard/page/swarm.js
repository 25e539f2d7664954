// Nodes with their tasks, services, and events.

import { about } from "./about.js";
import { age, bar, count, h } from "./dom.js";
import { countRestarts, figure, routes } from "./usage.js";

/** Above this number, tasks are drawn as small squares. */
const MANY = 240;

const SIGNS = { begins: "starting", runs: "running", ends: "stopping", failed: "failed" };

export function swarmPage(now) {
  const tasks = now.nodes.reduce((sum, node) => sum + node.tasks.length, 0);
  const content = [
    h("h1", { class: "hidden" }, "Swarm"),
    h("div", { id: "placement" },
      h("section", { "aria-labelledby": "nodes" },
        h("h2", { id: "nodes", class: "hidden" }, "Nodes"),
        h("ul", { class: `nodes ${tasks > MANY ? "dense" : ""}` }, now.nodes.map((node) => column(node, now)))),
      now.waiting.length > 0 && h("section", { "aria-labelledby": "waiting", class: "waiting" },
        h("h2", { id: "waiting" }, "Pending tasks"),
        h("ul", { class: "tasks" }, now.waiting.map((task) => box(task, now))),
        h("p", { class: "quiet" }, [...new Set(now.waiting.map((task) => task.error))].join(" ")))),
    h("div", { class: "below" },
      h("div", null,
        h("section", { "aria-labelledby": "services" },
          h("h2", { id: "services" }, "Services"), stacks(now), services(now)),
        routes()),
      h("section", { "aria-labelledby": "news" },
        h("h2", { id: "news" }, "Events"), news(now))),
  ];
  return { title: "", content };
}

/** Status labels: `leader`, `drained`. */
export function labels(node) {
  const trouble = node.state !== "ready" ? node.state
    : { drain: "drained", pause: "paused" }[node.availability];
  return [
    node.rank !== "worker" && h("span", { class: "label" }, node.rank),
    node.rank !== "worker" && !node.is_heard && h("span", { class: "label bad" }, "unreachable"),
    trouble && h("span", { class: `label ${node.state === "ready" ? "warn" : "bad"}` }, trouble),
  ];
}

function column(node, now) {
  const kind = node.state !== "ready" ? "down" : node.availability !== "active" ? "drained" : "";
  return h("li", { class: `node ${kind}`, "data-key": node.id, "data-node": node.name },
    h("h3", null, h("a", { href: `#/node/${node.id}` }, node.name), " ", labels(node)),
    h("p", { class: "quiet address" }, h("span", null, node.address), " ",
      node.engine && h("span", null, `engine ${node.engine.split("+")[0]}`)),
    h("dl", { class: "figures" }, Object.entries({ CPU: "cpu", Memory: "memory", Disk: "disk" }).map(([name, kind]) =>
      h("div", null, h("dt", null, name), h("dd", null, figure(node.id, kind))))),
    node.tasks.length > 0
      ? h("ul", { class: "tasks", "aria-label": `Tasks on ${node.name}` }, node.tasks.map((task) => box(task, now)))
      : h("p", { class: "quiet empty" }, "no tasks"));
}

/** The class for a service's color. It depends only on the name, so it stays when other services come and go. */
export const color = ({ name }) => `c${[...name].reduce((hash, letter) => (hash * 31 + letter.codePointAt(0)) % 1021, 0) % 8}`;

/** A task: the color is its service, the sign its state; hatching marks an old version. */
export function box(task, now) {
  const service = now.services[task.service];
  const state = SIGNS[task.phase];
  const about = [task.name, state, task.is_old && "old", task.image, task.error].filter(Boolean).join(", ");
  return h("li", { "data-key": task.id, "data-task": task.name },
    h("a", {
      class: `task ${color(service)} ${task.phase} ${task.is_old ? "old" : ""}`,
      href: `#/service/${service.id}`, title: about, "aria-label": about,
    }, h("span", { class: "sign" }), h("span", { class: "name" }, task.name),
    task.is_old && h("span", { class: "version" }, "old")));
}

/** Links to the stacks. */
function stacks(now) {
  const names = [...new Set(now.services.map((row) => row.stack).filter(Boolean))].sort();
  return names.length > 0 && h("p", { class: "stacks" }, names.length > 1 ? "Stacks:" : "Stack:",
    names.map((name) => [" ", h("a", { href: `#/stack/${encodeURIComponent(name)}` }, name)]));
}

/** A table of services. */
export function services(now, is_shown = () => true) {
  if (now.services.length === 0) {
    return h("p", { class: "quiet" }, "No services yet. Create one with ", h("code", null, "skep service create"), ".");
  }
  return h("table", { class: "services" },
    h("thead", null, h("tr", null, ["Service", "Tasks", "CPU", "Memory", "Image", "Ports"].map((name) => h("th", { scope: "col" }, name)))),
    h("tbody", null, now.services.map((row) => is_shown(row) && h("tr", { class: crash(now, row) && "failing", "data-key": row.id, "data-service": row.name },
      h("th", { scope: "row" }, h("a", { href: `#/service/${row.id}`, class: `service ${color(row)}` }, row.name)),
      h("td", { class: "progress" }, progress(row), crashLink(now, row), restarts(row)),
      h("td", null, figure(row.id, "cpu")),
      h("td", null, figure(row.id, "memory")),
      h("td", { class: "image" }, row.image, row.update && h("span", { class: "label warn" }, row.update)),
      h("td", { class: "quiet ports" }, ports(row))))));
}

const restarts = ({ id }) => countRestarts(id) > 0 && h("span", { class: "quiet" }, count(countRestarts(id), "restart"));

const crash = (now, row) => now.crash_loops.find((one) => one.service === row.id);

/** For a service whose tasks fail repeatedly: the error, with a link to the log of the last failed task. */
export function crashLink(now, row) {
  const found = crash(now, row);
  return found && h("a", { class: "error", href: `#/logs/${found.task}`, title: `Log of the last failed task of ${row.name}` },
    `Crash loop: ${found.error || "no error message"}`);
}

/** Published ports. TCP ports are links. */
export function ports(row) {
  return row.ports.map((port, place) => {
    const [published] = port.split("→");
    const is_link = about.probes && published !== "0" && port.endsWith("/tcp");
    const link = () => h("a", { href: `api/open/${row.id}/${published}`, target: "_blank", rel: "noopener", title: `Open port ${published} of ${row.name}` }, port);
    return [place > 0 && ", ", is_link ? link() : port];
  });
}

/** Running tasks, or updated tasks during an update. */
export function progress(row) {
  const updating = row.update !== "" && row.update !== "rollback completed";
  const part = updating ? row.updated : row.running;
  const text = updating ? `${row.updated} of ${row.wanted} updated` : `${row.running} of ${row.wanted}`;
  return [h("span", null, text), bar(part, row.wanted, updating || part < row.wanted ? "going" : "")];
}

function news(now) {
  if (now.news.length === 0) return h("p", { class: "quiet" }, "No events yet.");
  return h("ol", { class: "news" }, now.news.slice(0, 30).map((one) =>
    h("li", null, h("time", { datetime: one.at }, age(one.at)), h("span", null, one.text))));
}

