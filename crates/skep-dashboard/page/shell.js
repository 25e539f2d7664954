// A shell on a node or in a task. It runs in a pseudo-terminal of the dashboard; the page draws
// its screen and sends keys.

import { about, post } from "./about.js";
import { h, show } from "./dom.js";

/** Escape sequences of keys without a character. */
const KEYS = {
  Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: "\x1b", Delete: "\x1b[3~", Insert: "\x1b[2~",
  PageUp: "\x1b[5~", PageDown: "\x1b[6~",
};
const CURSOR_KEYS = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" };

/** On a Mac, Option is not a terminal's Alt key: it types characters such as `@` and `[`. */
const IS_MAC = navigator.platform.startsWith("Mac");

const none = () => ({ id: "", ending: null, screen: null, status: "", typed: "", sends: false });
let open = none();

export function closeShell() {
  open.ending?.abort();
  open = none();
}

export function shellPage(now, id) {
  const node = now.nodes.find((one) => one.id === id || one.tasks.some((task) => task.id === id));
  const task = node?.tasks.find((one) => one.id === id);
  const name = task?.name ?? node?.name ?? "unknown task";
  if (open.id !== id && about.proof) connect(id);
  const content = [
    h("nav", { "aria-label": "Breadcrumb" }, h("a", { href: "#/" }, "Swarm"),
      node && [" / ", h("a", { href: `#/node/${node.id}` }, node.name)], " / shell"),
    h("h1", null, `Shell ${task ? "in" : "on"} ${name}`),
    h("p", { class: "quiet", id: "keys" }, "Press Shift+Tab to leave the terminal. Closing the page ends the shell."),
    h("pre", {
      id: "shell", class: "log terminal", tabindex: "0", role: "textbox", "aria-multiline": "true",
      "aria-label": `Terminal of ${name}`, "aria-describedby": "keys", "data-kept": true, "data-key": `shell-${id}`,
    }),
    h("p", { id: "shell-end", role: "status", "data-kept": true, "data-key": `end-${id}` }),
  ];
  requestAnimationFrame(draw);
  return { title: `Shell: ${name}`, content };
}

async function connect(id) {
  closeShell();
  const mine = open = { ...none(), id, ending: new AbortController() };
  try {
    const answer = await post(`api/shell/${encodeURIComponent(id)}`, "", { signal: mine.ending.signal });
    if (!answer.ok) throw new Error(await answer.text());
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      const lines = (rest + part.value).split("\n");
      rest = lines.pop();
      if (lines.length === 0) continue;
      mine.screen = JSON.parse(lines.at(-1));
      draw();
    }
    mine.status = "Shell closed.";
  } catch (error) {
    mine.status = error.message;
  }
  draw();
}

/** Inserts the screen: `show` only draws its frame. */
function draw() {
  const place = document.getElementById("shell");
  if (!place) return;
  if (!place.onkeydown) {
    place.onkeydown = press;
    place.onpaste = (event) => type(event.clipboardData.getData("text").replace(/\r?\n/g, "\r"));
    place.focus();
  }
  document.getElementById("shell-end").textContent = open.status;
  if (open.screen) show(place, open.screen.rows.map((row) => h("div", null, row.map(span))));
}

const span = ({ text, look: { color, bold, inverse } }) =>
  h("span", { class: [color != null && `ansi${color % 8}`, bold && "bold", inverse && "inverse"].filter(Boolean).join(" ") }, text);

function press(event) {
  const { key, ctrlKey, altKey, metaKey, shiftKey } = event;
  const copies = ctrlKey && key === "c" && !getSelection().isCollapsed;
  if (metaKey || copies || (ctrlKey && (shiftKey || key === "v")) || (shiftKey && key === "Tab")) return;
  let text = KEYS[key] ?? (key.length === 1 ? key : "");
  if (CURSOR_KEYS[key]) text = `\x1b${open.screen?.application ? "O" : "["}${CURSOR_KEYS[key]}`;
  if (ctrlKey && /^[a-z@[\\\]^_ ]$/i.test(key)) text = String.fromCharCode(key.toUpperCase().charCodeAt(0) & 31);
  if (!text) return;
  event.preventDefault();
  type(altKey && !(IS_MAC && key.length === 1) ? `\x1b${text}` : text);
}

/** Sends keys one request at a time, which keeps their order. */
async function type(text) {
  const mine = open;
  mine.typed += text;
  if (mine.sends || !mine.screen) return;
  mine.sends = true;
  while (mine.typed) {
    const now = mine.typed;
    mine.typed = "";
    // If a request fails, later keys are still sent.
    await post(`api/keys/${mine.screen.shell}`, now).catch(() => {});
  }
  mine.sends = false;
}
