// A node: details, reports and tasks.

import { about } from "./about.js";
import { button } from "./changes.js";
import { age, h } from "./dom.js";
import { REPORTS } from "./report.js";
import { facts } from "./service.js";
import { color, labels } from "./swarm.js";
import { countRestarts, figure, taskFigure } from "./usage.js";

export function nodePage(now, id) {
  const node = now.nodes.find((one) => one.id === id);
  if (!node) return { title: "Node not found", content: [h("h1", null, "Node not found")] };
  const content = [
    h("nav", { "aria-label": "Breadcrumb" }, h("a", { href: "#/" }, "Swarm"), " / nodes"),
    h("h1", null, node.name, " ", labels(node)),
    h("dl", { class: "facts" }, facts({
      Role: node.rank, State: [node.state, node.message].filter(Boolean).join(": "), Availability: node.availability,
      Address: node.address, Engine: node.engine, Platform: node.platform,
      CPUs: node.cpu_millis && `${node.cpu_millis / 1000}`,
      Memory: node.memory && `${(node.memory / 2 ** 30).toFixed(1)} GiB`,
      "CPU in use": figure(id, "cpu"), "Memory in use": figure(id, "memory"), Disk: figure(id, "disk"), Restarts: countRestarts(id),
      Labels: Object.entries(node.labels).map(([name, value]) => `${name}=${value}`).join(", "),
    })),
    h("p", { class: "actions" },
      about.programs && Object.entries(REPORTS).map(([report, title]) => h("a", { class: "button", href: `#/report/${id}/${report}` }, title)),
      about.programs && about.proof && h("a", { class: "button", href: `#/shell/${id}` }, "Shell"),
      node.availability !== "active" && button("Activate", { do: "activate", node: id }, `Activate ${node.name}? It becomes available for new tasks.`),
      node.availability !== "drain" && button("Drain", { do: "drain", node: id }, `Drain ${node.name}? Its tasks move to other nodes.`)),
    h("h2", null, "Tasks"),
    node.tasks.length === 0 ? h("p", { class: "quiet" }, "No tasks.") : h("table", { class: "services" },
      h("thead", null, h("tr", null, ["Task", "State", "CPU", "Memory", "Image", "Actions"].map((name) => h("th", { scope: "col" }, name)))),
      h("tbody", null, node.tasks.map((task) => h("tr", { "data-key": task.id },
        h("th", { scope: "row" }, h("a", { href: `#/service/${now.services[task.service].id}`, class: `service ${color(now.services[task.service])}` }, task.name)),
        h("td", null, `${task.state}, ${age(task.since)}`, task.error && h("p", { class: "error" }, task.error)),
        ["cpu", "memory"].map((kind) => h("td", null, task.phase === "runs" && taskFigure(task.id, kind))),
        h("td", { class: "image" }, task.image, task.is_old && h("span", { class: "label" }, "old")),
        h("td", null, h("a", { href: `#/logs/${task.id}`, "aria-label": `Log of ${task.name}` }, "Logs"),
          about.programs && about.proof && task.phase === "runs" &&
            [" ", h("a", { href: `#/shell/${task.id}`, "aria-label": `Shell in ${task.name}` }, "Shell")]))))),
  ];
  return { title: node.name, content };
}
