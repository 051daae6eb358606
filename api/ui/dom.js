// Builds DOM elements.  Strings always become text nodes, never markup (api-U1).

export function el(name, properties = {}, ...children) {
  const [tag, ...classes] = name.split(".");
  const element = document.createElement(tag || "div");
  element.className = classes.join(" ");
  for (const [key, value] of Object.entries(properties)) {
    if (key.startsWith("on")) {
      element.addEventListener(key.slice(2), value);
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
  const at = new Date(Number(BigInt(ns) / 1000000n));
  const text = timeText(at);
  const today = form === "short" && at.toDateString() === new Date().toDateString();
  return el("time", { datetime: at.toISOString(), title: text }, today ? text.split(" ")[1] : text);
}

const machineNames = new Map();
const machineName = id => machineNames.get(id) || `machine ${id}`;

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

// The author of a revision, as `keelfs changes` shows it; null if it is not known.  A click shows the member's whole text.
export function author(text) {
  if (!text) {
    return null;
  }
  const { member, user, cause, address, host, uid, login, program, person } = authorFields(text);
  const machine = member === "default" ? host : member;
  const id = user?.match(/^keelfs\.machine\.(.+)/)?.[1];
  const verified = id ? el("span", { "data-machine": id }, machineName(id)) : user ?? address ?? cause ?? "unknown";
  const name = person ?? login ?? (uid && `uid ${uid}`);
  const place = !name ? [] : address ? [" via ", verified] : [machine && ` on ${machine}`];
  // A machine chooses its name, which alone would look like a user's.
  const who = id && !name ? [el("strong", {}, "unknown"), " via ", verified] : [el("strong", {}, name ?? verified), ...place];
  const short = [...who, program && `, ${program.match(/^keelfs-(undo|revert)-/)?.[1] ?? program}`];
  const whole = el("span", { hidden: true }, " ", text);
  const toggle = event => (event.currentTarget.ariaExpanded = !whole.toggleAttribute("hidden"));
  return el("span.author", {}, "by ", button(short, toggle, { title: "Show all fields", "aria-expanded": "false" }), whole);
}

let timer;
export function notice(text) {
  const place = document.getElementById("notice");
  clearTimeout(timer);
  fill(place, text ? [el("span", {}, text), button("×", () => notice(""), { "aria-label": "Close this message" })] : []);
  if (text) {
    timer = setTimeout(() => notice(""), 8000);
  }
}

// Opens a dialog with a form.  If submit() throws, the error is shown and the dialog stays open.
// Resolves to what submit() returned, or to undefined when it was cancelled.
export function ask(title, fields, action, submit, properties = {}) {
  return new Promise(resolve => {
    const why = el("p.wrong", { role: "alert" });
    const go = el("button.main", { type: "submit" }, action);
    const form = el("form", { method: "dialog" }, el("h2", {}, title), ...fields, why,
      el(".actions", {}, button("Cancel", () => dialog.close()), go));
    const dialog = el("dialog", { "aria-label": title, ...properties }, form);
    let result;
    form.addEventListener("submit", async event => {
      event.preventDefault();
      go.disabled = true;
      try {
        result = await submit(form);
        dialog.close();
      } catch (error) {
        why.textContent = error.message;
      }
      go.disabled = false;
    });
    dialog.addEventListener("close", () => {
      dialog.remove();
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
  const element = el("div", {}, el(".concealed", {}, el("span", {}, "Only its owner may read this file."),
    button(`Show the ${what}`, () => fill(element, reveal()))));
  return element;
}
