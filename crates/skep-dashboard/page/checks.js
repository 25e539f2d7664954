// The readings of `skep status --check`.

import { h } from "./dom.js";

/** @param {{checks: {check: string, machine: string, text: string, problem: boolean}[]}} now */
export function checksPage({ checks }) {
  const content = [
    h("nav", { "aria-label": "Breadcrumb" }, h("a", { href: "#/" }, "Swarm"), " / checks"),
    h("h1", null, "Checks"),
    h("table", null,
      h("thead", null, h("tr", null, ["Check", "Machine", "Found"].map((name) => h("th", { scope: "col" }, name)))),
      h("tbody", null, checks.map(({ check, machine, text, problem }) => h("tr", null,
        h("td", null, check),
        h("td", null, machine),
        h("td", null, text, " ", problem && h("span", { class: "label bad" }, "problem")))))),
  ];
  return { title: "Checks", content };
}
