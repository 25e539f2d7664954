// A service: details, update status, and the task history of each replica.

import { about } from "./about.js";
import { button } from "./changes.js";
import { age, h } from "./dom.js";
import { color, crashLink, ports, progress } from "./swarm.js";
import { countRestarts, figure } from "./usage.js";

/** The latest task history and details, valid until the swarm changes. */
let latest = { now: null, id: "", slots: [], details: {} };

export async function servicePage(now, id) {
  const place = now.services.findIndex((row) => row.id === id);
  if (place < 0) return { title: "Service not found", content: [h("h1", null, "Service not found")] };
  if (latest.now !== now || latest.id !== id) {
    const [slots, details] = await Promise.all([load("slots", id, []), load("details", id, {})]);
    latest = { now, id, slots, details };
  }
  const row = now.services[place];
  const { health, mounts, secrets, configs } = latest.details;
  const content = [
    h("nav", { "aria-label": "Breadcrumb" }, h("a", { href: "#/" }, "Swarm"), " / services"),
    h("h1", { class: `service ${color(row)}` }, row.name, row.update && h("span", { class: "label warn" }, row.update)),
    h("dl", { class: "facts" }, facts({
      Tasks: [progress(row), crashLink(now, row)], Image: row.image, Mode: row.mode, Ports: row.ports.length > 0 && ports(row),
      CPU: figure(id, "cpu"), Memory: figure(id, "memory"), Restarts: countRestarts(id),
      Update: row.update && row.message,
      Health: health, Mounts: mounts?.join(", "), Secrets: secrets?.join(", "), Configs: configs?.join(", "),
    })),
    h("p", { class: "actions" },
      h("a", { class: "button", href: `#/logs/${id}` }, "Logs"),
      about.probes && row.ports.some((port) => port.endsWith("/tcp")) && h("a", { class: "button", href: `#/probe/${id}` }, "Response times"),
      row.is_scaled && button("Scale up", { do: "scale", service: id, to: row.wanted + 1 }, `Scale ${row.name} to ${row.wanted + 1}?`),
      row.is_scaled && row.wanted > 0 && button("Scale down", { do: "scale", service: id, to: row.wanted - 1 }, `Scale ${row.name} to ${row.wanted - 1}?`),
      button("Restart", { do: "restart", service: id }, `Restart all tasks of ${row.name}?`),
      button("Roll back", { do: "roll-back", service: id }, `Roll ${row.name} back to its previous version?`)),
    h("h2", null, row.mode.startsWith("global") ? "Tasks by node" : "Tasks by replica"),
    h("p", { class: "quiet" }, "The current task first, then earlier ones."),
    h("ul", { class: "slots" }, latest.slots.map(slot)),
  ];
  return { title: row.name, content };
}

/** A part of the service, or the known one while the dashboard does not respond. */
async function load(part, id, empty) {
  try {
    const response = await fetch(`api/${part}/${encodeURIComponent(id)}`);
    if (response.ok) return await response.json();
  } catch {
    // The page says that the connection is lost.
  }
  return latest.id === id ? latest[part] : empty;
}

/** Entries of a description list, without the empty ones. */
export function facts(all) {
  return Object.entries(all).filter(([, value]) => value).map(([name, value]) =>
    h("div", null, h("dt", null, name), h("dd", null, value)));
}

function slot({ name, tasks }, place) {
  const failed = tasks.find((task) => task.error && task.state !== "running");
  // Nodes can have the same name.
  return h("li", { "data-key": `${place} ${name}`, "data-slot": name },
    h("h3", null, name),
    h("ol", null, tasks.map((task, place) => h("li", {
      class: `past ${task.state} ${task.is_old ? "old" : ""} ${place === 0 ? "latest" : ""}`, "data-key": task.id,
    },
    h("a", { href: `#/logs/${task.id}`, "aria-label": `Log of the task ${task.image} on ${task.node || "unknown node"}` },
      h("strong", null, task.image)),
    h("span", null, task.node || "not assigned"),
    h("span", { class: "quiet" }, `${task.state}${task.exit_code ? `, exit code ${task.exit_code}` : ""}, ${age(task.since)}`)))),
    failed && h("p", { class: "error" }, failed.error));
}
