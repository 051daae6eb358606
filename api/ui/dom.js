// Builds DOM elements.  Strings always become text nodes, never markup (api-U1).

export function el(name, properties = {}, ...children) {
  const [tag, ...classes] = name.split(".");
  const element = document.createElement(tag || "div");
  element.className = classes.join(" ");
  for (const [key, value] of Object.entries(properties)) {
    if (key === "identity") {
      element.identity = value;
    } else if (key.startsWith("on")) {
      element[key] = event => void value?.(event); // a result of false would cancel the event
    } else if (value !== null && value !== false && value !== undefined) {
      element.setAttribute(key, value === true ? "" : value);
    }
  }
  fill(element, ...children);
  return element;
}

// Replaces the element's children, skipping those that are null.
export const fill = (element, ...children) =>
  element.replaceChildren(...children.flat().filter(child => child !== null && child !== undefined));

const isAlike = (old, node) => old?.nodeName === node.nodeName && !node.isConnected;

// Makes `old` equal to `node`, and returns the one that is to be on the page.
function merge(old, node) {
  if (!isAlike(old, node)) {
    return node;
  }
  if (node instanceof Text) {
    return old.data === node.data ? old : Object.assign(old, { data: node.data });
  }
  for (const name of new Set([...old.getAttributeNames(), ...node.getAttributeNames()])) {
    if (old.getAttribute(name) !== node.getAttribute(name)) {
      node.hasAttribute(name) ? old.setAttribute(name, node.getAttribute(name)) : old.removeAttribute(name);
    }
  }
  old.onclick = node.onclick;
  redraw(old, [...node.childNodes]);
  return old;
}

// Like fill(), but changes only what differs, so that the focus, a selection and scroll positions stay.  An element
// with the property `identity` is not looked into: the one that has the same identity stays as it is.
export function redraw(element, ...children) {
  const olds = [...element.childNodes];
  const known = new Map(olds.map(old => [old.identity, old]));
  const others = olds.filter(old => old.identity === undefined).reverse();
  const nodes = children.flat(2).filter(child => child !== null && child !== undefined).map(child => {
    const node = child instanceof Node ? child : new Text(child);
    const same = node.identity === undefined ? merge(others.pop(), node) : known.get(node.identity);
    known.delete(node.identity);
    return same ?? node;
  });
  const staying = new Set(nodes);
  olds.filter(old => !staying.has(old)).forEach(old => old.remove());
  let next = element.firstChild;
  for (const node of nodes) {
    node === next ? (next = next.nextSibling) : element.insertBefore(node, next);
  }
}

export const button = (text, onclick, properties = {}) =>
  el("button", { type: "button", onclick, ...properties }, text);

const units = ["bytes", "KiB", "MiB", "GiB", "TiB"];
export function size(bytes) {
  let unit = 0;
  while (bytes >= 1024 && unit < units.length - 1) {
    bytes /= 1024;
    unit++;
  }
  const text = unit === 0 || bytes >= 100 ? String(Math.round(bytes)) : bytes.toFixed(1);
  return `${text} ${text === "1" && unit === 0 ? "byte" : units[unit]}`;
}

export const count = (n, one, many = one + "s") => `${Number(n).toLocaleString("en")} ${Number(n) === 1 ? one : many}`;

// Formats a date in the browser's zone, such as "2026-12-29 14:00:05".
export function timeText(at) {
  const two = n => String(n).padStart(2, "0");
  return `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())} ${
    two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;
}

// Formats a time that the server sent as nanoseconds since 1970.  Returns null if it is unknown.
// The form "full", for columns, has the date even if that is today.
export function time(ns, form = "short") {
  if (!ns) {
    return null;
  }
  const at = new Date(Math.floor(Number(ns) / 1e6));
  const text = timeText(at);
  const today = form === "short" && at.toDateString() === new Date().toDateString();
  return el("time", { datetime: at.toISOString(), title: text }, today ? text.split(" ")[1] : text);
}

const machineNames = new Map();
const machineName = id => machineNames.get(id) || `machine ${id}`;

// Puts the names of the machines into a message that has their IDs.
export const withMachineNames = text => text.replace(/\bmachine (\w+)/g, (_, id) => machineName(id));

// Names these machines in all authors, including those that are already shown.
export function nameMachines(machines) {
  const renamed = new Set();
  for (const { id, name } of machines.filter(one => one.id && machineNames.get(one.id) !== one.name)) {
    machineNames.set(id, name);
    renamed.add(id);
  }
  [...document.querySelectorAll("[data-machine]")].filter(element => renamed.has(element.dataset.machine))
    .forEach(element => fill(element, machineName(element.dataset.machine)));
}

const authorFields = text => Object.fromEntries(text.split(" ").map(one => one.split("=")));

// The machine on which an author ran, as `keelfs locks` shows it; undefined if it is not known.
export function machineOf(text) {
  const { member, user, address, host } = authorFields(text ?? "");
  return machineNames.get(user?.match(/^keelfs\.machine\.(.+)/)?.[1]) ?? (address ? host ?? address : member);
}

// The parts of an author as `keelfs changes` shows it.  machineWith(id) and strong(part) render those parts.
function shortAuthor(text, machineWith, strong) {
  const { member, user, cause, address, host, uid, login, program, person } = authorFields(text);
  const machine = member === "default" ? host : member;
  const id = user?.match(/^keelfs\.machine\.(.+)/)?.[1];
  const verified = id ? machineWith(id) : user ?? address ?? cause ?? "unknown";
  const name = person ?? login ?? (uid && `uid ${uid}`);
  const place = !name ? [] : address ? [" via ", verified] : [machine && ` on ${machine}`];
  // A machine chooses its name, which alone would look like a user's.
  const who = id && !name ? [strong("unknown"), " via ", verified] : [strong(name ?? verified), ...place];
  return [...who, program && `, ${program.match(/^keelfs-(undo|revert)-/)?.[1] ?? program}`];
}

export const authorText = text => shortAuthor(text, machineName, part => part).join("");

// The author of a revision; null if it is not known.  A click shows the member's whole text.
export function author(text) {
  if (!text) {
    return null;
  }
  const short = shortAuthor(text, id => el("span", { "data-machine": id }, machineName(id)), part => el("strong", {}, part));
  const whole = el("span", { hidden: true }, " ", text);
  const toggle = event => (event.currentTarget.ariaExpanded = !whole.toggleAttribute("hidden"));
  return el("span.author", { identity: text }, "by ", button(short, toggle, { title: "Show all fields", "aria-expanded": "false" }), whole);
}

let timer;
// The notice goes after a while, unless it `stays` until the next one or a click.
export function notice(text, { stays = false } = {}) {
  const place = document.getElementById("notice");
  clearTimeout(timer);
  fill(place, text ? [el("span", {}, text), button("×", () => notice(""), { "aria-label": "Close this message" })] : []);
  if (text && !stays) {
    timer = setTimeout(() => notice(""), 8000);
  }
}

// Opens a dialog with a form.  If submit() throws, the error is shown and the dialog stays open.
// Resolves to what submit() returned, or to undefined when it was cancelled, which is impossible while submit() runs.
// submit() gets a function that shows its progress.
export function ask(title, fields, action, submit, properties = {}) {
  return new Promise(resolve => {
    const why = el("p.wrong", { role: "alert" });
    const go = el("button.main", { type: "submit" }, action);
    const [progress, cancel] = [el("p.state", { role: "status" }), button("Cancel", () => dialog.close())];
    const form = el("form", { method: "dialog" }, el("h2", {}, title), ...fields, why, progress, el(".actions", {}, cancel, go));
    const stay = event => go.disabled && event.preventDefault();
    const dialog = el("dialog", { "aria-label": title, oncancel: stay, ...properties }, form);
    addEventListener("beforeunload", stay);
    let result;
    form.addEventListener("submit", async event => {
      event.preventDefault();
      go.disabled = cancel.disabled = true;
      fill(why);
      try {
        result = await submit(text => fill(progress, text));
        dialog.close();
      } catch (error) {
        fill(why, error.details ?? error.message);
      }
      go.disabled = cancel.disabled = false;
      fill(progress);
    });
    dialog.addEventListener("close", () => {
      dialog.remove();
      removeEventListener("beforeunload", stay);
      resolve(result);
    });
    document.body.append(dialog);
    dialog.showModal();
  });
}

export const field = (label, input) => el("label.field", {}, el("span", {}, label), input);

// On a phone the head is hidden, and each cell shows the name of its column (style.css).
export function table(label, names, rows) {
  rows.forEach(row => [...row.cells].forEach((cell, i) => (cell.dataset.label = names[i])));
  return el(".scroll", {}, el("table", { "aria-label": label },
    el("thead", {}, el("tr", {}, names.map(name => el("th", { scope: "col" }, name)))), el("tbody", {}, rows)));
}

// Stands in for private contents, which are not put on the page until the user asks for them.
export function concealed(what, reveal) {
  const element = el("div", { identity: what }, el(".concealed", {}, el("span", {}, "Only its owner may read this file."),
    button(`Show the ${what}`, () => fill(element, reveal()))));
  return element;
}
