// Buttons that change the swarm, each with a confirmation. Only for dashboards with
// `--allow-changes`.

import { about, post } from "./about.js";
import { h } from "./dom.js";

/** A button for a change, if changes are allowed. */
export function button(text, change, question) {
  return about.proof && h("button", { type: "button", "data-change": JSON.stringify(change), "data-question": question }, text);
}

/** Handles all of these buttons. Calls `report` with the error of each change; empty if it succeeded. */
export function prepare(report) {
  document.addEventListener("click", async ({ target }) => {
    const button = target.closest?.("[data-change]");
    if (!button) return;
    const { change, question } = button.dataset;
    if (!(await confirmed(question, button.textContent))) return;
    try {
      let response = await post("api/change?ask", change);
      // The change has warnings, and has not begun.
      if (response.status === 428) {
        if (!(await confirmed(await response.text(), button.textContent))) return;
        response = await post("api/change", change);
      }
      report(response.ok ? "" : await response.text());
    } catch (error) {
      report(`No response to the change: ${error.message}`);
    }
  });
}

function confirmed(question, action) {
  const dialog = document.getElementById("question");
  document.getElementById("question-text").textContent = question;
  document.getElementById("question-yes").textContent = action;
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true });
  });
}
