// The tree beside what is chosen in it.
import { facts, put } from "./api.js";
import { bytesOf, endOf, linkTo, nameOf, textOf } from "./bytes.js";
import { ask, button, el, field, fill, notice } from "./dom.js";
import { folderView } from "./folder.js";
import { listen, live } from "./live.js";
import { readable, user } from "./session.js";
import { Tree } from "./tree.js";
import { KeyView } from "./value.js";

const isNarrow = () => matchMedia("(max-width: 48rem)").matches;

// What he may read: all, or the ranges of his roles.
const roots = () => (user.isRoot ? [{ label: "All keys", prefix: "", from: "\0", end: "\0" }]
  : readable().map(({ from, end }) => {
    const isAll = from === "\0" && end === "\0";
    const prefix = isAll ? "" : end === endOf(from) ? from : from.slice(0, from.lastIndexOf("/") + 1);
    const isMore = end !== endOf(from) && end !== from + "\0";
    return { label: isAll ? "All keys" : nameOf(from) + (isMore ? " …" : ""), prefix, from, end };
  }));

export class KeysView {
  constructor() {
    this.detail = el("div.detail");
    this.typed = new Map(); // views of keys that were left in the middle of an edit
    this.place = el("div.place");
    const find = el("input", { type: "search", placeholder: "Find a key", "aria-label": "Go to a key", autocapitalize: "none", spellcheck: "false" });
    const form = el("form.find", { role: "search", onsubmit: event => {
      event.preventDefault();
      this.find(bytesOf(find.value));
    } }, find, el("button", { type: "submit" }, "Go"), button("New key", () => this.create("")));
    this.side = el("div.side", {}, form, this.place);
    this.element = el("div.keys", {}, this.side, this.detail);
    listen(news => news.forEach(change => change.revision > live.start && this.tree.onChange(change)));
    this.plant(roots());
  }

  plant(found) {
    this.tree = new Tree(found, (key, isFolder) => {
      if (!isFolder || !isNarrow()) {
        location.hash = linkTo(key, isFolder ? "folder" : "keys");
      }
    });
    fill(this.place, found.length > 0 ? this.tree.element : el("p.empty", {}, "Your user may read no keys."));
    if (found.length === 1) {
      const [root] = this.tree.roots;
      this.tree.open(root).then(() => {
        const top = root.children.find(child => child.key === "/"); // what mounts show
        return top && this.tree.open(top);
      });
    }
  }

  async find(text) {
    const one = text === "" ? null : await facts(text).catch(() => null);
    if (text === "") {
      this.plant(roots());
    } else if (one && !(text.endsWith("/") && one.size === 0)) { // no mount's directory
      location.hash = linkTo(text);
    } else {
      const prefix = text.slice(0, text.lastIndexOf("/") + 1);
      this.plant([{ label: `${nameOf(text)}…`, prefix, from: text, end: endOf(text) }]);
    }
  }

  async create(folder) {
    const name = el("input", { required: true, autocapitalize: "none", spellcheck: "false" });
    name.value = textOf(folder) ?? "";
    const value = el("textarea", { rows: "6", spellcheck: "false" });
    const key = await ask("New key", [field("Key", name), field("Value", value)], "Create", async () => {
      const bytes = bytesOf(name.value);
      if ((await put(bytes, bytesOf(value.value), 0)) === 0) {
        throw new Error("There is such a key already.");
      }
      return bytes;
    });
    if (key) {
      location.hash = linkTo(key);
    }
  }

  // kind: keys or folder, as in the address.
  async show(kind, key) {
    this.element.classList.toggle("chosen", kind === "folder" || key !== "");
    if (kind === "keys" && key === "") {
      fill(this.detail, el("p.empty", {}, "Choose a key to see its value and its history."));
      return;
    }
    const root = this.tree.roots.find(r => r.key === key);
    const left = this.view;
    if (left?.isTyped) {
      this.typed.set(left.key, left);
    }
    const kept = kind === "keys" && this.typed.get(key)?.isTyped ? this.typed.get(key) : null;
    this.typed.delete(kept?.key);
    const view = this.view = kind === "keys" ? kept ?? new KeyView(key) : null;
    if (left?.isTyped && left !== view) {
      notice(`What you typed for ${nameOf(left.key)} is not saved. It is there when you come back to it.`);
    }
    const element = view ? view.element : folderView({
      key, from: root?.from, end: root?.end, label: root?.label, create: () => this.create(key),
    });
    fill(this.detail, el("a.back", { href: "#/keys" }, "← All keys"), element);
    if (isNarrow()) {
      scrollTo(0, 0);
    }
    kept ?? view?.load();
    if (this.tree.selected?.key !== key) {
      await this.tree.reveal(key);
    }
  }
}
