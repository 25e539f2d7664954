// Creates elements, and updates a page in place, so that focus, selection and scroll position
// survive.

const SVG = new Set(["svg", "rect", "path", "line", "polyline", "circle", "text", "g"]);

/** An element. Strings among the children become text nodes, never markup. */
export function h(tag, attributes, ...children) {
  const is_drawn = SVG.has(tag);
  const element = is_drawn
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value !== false && value != null) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat(3).filter((child) => child != null && child !== false));
  return element;
}

/** Replaces the children of `place`. */
export function show(place, ...children) {
  match(place, h("div", null, ...children));
}

/** Old nodes are reused, in their order, for fresh nodes of the same kind. */
const kindOf = (node) => `${node.nodeName} ${node.dataset?.key ?? ""}`;

function match(old, fresh) {
  const unused = new Map([...old.childNodes].map((child) => [kindOf(child), []]));
  for (const child of old.childNodes) unused.get(kindOf(child)).push(child);
  const pairs = [...fresh.childNodes].map((child) => [unused.get(kindOf(child))?.shift(), child]);
  for (const gone of [...unused.values()].flat()) gone.remove();
  let next = old.firstChild;
  for (const [same, child] of pairs) {
    // A node that moves loses the focus, so its siblings move around it instead.
    if (same === next || same?.contains(document.activeElement)) next = same.nextSibling;
    else old.insertBefore(same ?? child, next);
    if (same) update(same, child);
  }
}

function update(old, fresh) {
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const { name } of [...old.attributes]) {
    // The user may have opened it.
    if (!fresh.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  if (!fresh.hasAttribute("data-kept")) match(old, fresh);
}

/** Time since then: `3 min`. */
export function age(time) {
  if (!time) return "";
  const seconds = Math.max(0, Math.round((Date.now() - Date.parse(time)) / 1000));
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/** `1 task`, `3 tasks` */
export const count = (number, word) => `${number} ${word}${number === 1 ? "" : "s"}`;

/** A progress bar. Hidden from screen readers, since the text beside it says the same. */
export function bar(part, whole, kind = "") {
  const width = whole > 0 ? Math.min(100, (100 * part) / whole) : 0;
  return h("svg", { class: `bar ${kind}`, viewBox: "0 0 100 6", preserveAspectRatio: "none", "aria-hidden": "true" },
    h("rect", { class: "room", width: 100, height: 6 }),
    h("rect", { class: "part", width, height: 6 }));
}
