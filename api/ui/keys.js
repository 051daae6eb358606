// The Keys view: the tree of keys, next to the selected key or folder.
import { put, valueAt } from "./api.js";
import { bytesOf, endOf, linkTo, nameOf, textOf } from "./bytes.js";
import { ask, button, el, field, fill, notice } from "./dom.js";
import { confirmSyntax } from "./editor.js";
import { folderView } from "./folder.js";
import { Search } from "./search.js";
import { mayRead, readable, user } from "./session.js";
import { Tree } from "./tree.js";
import { KeyView, confirmPlace } from "./value.js";

const isNarrow = () => matchMedia("(max-width: 48rem)").matches;

// The top rows of the tree: all keys, or the ranges that the user's roles may read.
const roots = () => (user.isRoot ? [{ label: "All keys", prefix: "", from: "\0", end: "\0" }]
  : readable().map(({ from, end }) => {
    const isAll = from === "\0" && end === "\0";
    const prefix = isAll ? "" : end === endOf(from) ? from : from.slice(0, from.lastIndexOf("/") + 1);
    const isMore = end !== endOf(from) && end !== from + "\0";
    return { label: isAll ? "All keys" : nameOf(from) + (isMore ? " …" : ""), prefix, from, end };
  }));

// Links to the folders above a key or folder.
function breadcrumbs(key) {
  const folders = [...key.slice(0, -1).matchAll(/[^/]*\//g)].map(({ 0: name, index }) => {
    const folder = key.slice(0, index) + name;
    return el(mayRead(folder) ? "a.key" : "span.key", { href: mayRead(folder) && linkTo(folder, "folder") }, el("bdi", {}, nameOf(name)));
  });
  return el("p.breadcrumbs", { role: "navigation", "aria-label": "Folders above" }, el("a.back", { href: "#/keys" }, "← All keys"), folders);
}

export class KeysView {
  constructor() {
    this.detail = el("div.detail");
    this.typed = new Map(); // views that the user left with an unsaved edit
    this.place = el("div.place");
    const find = el("input", { type: "search", placeholder: "Part of a name", "aria-label": "Search keys", autocapitalize: "none", spellcheck: "false" });
    find.addEventListener("input", () => find.value === "" && this.find(""));
    const form = el("form.find", { role: "search", onsubmit: event => {
      event.preventDefault();
      this.find(bytesOf(find.value.trim() || find.value));
    } }, find, el("button", { type: "submit" }, "Search"), button("New key", () => this.create("")));
    this.side = el("div.side", {}, form, this.place);
    this.element = el("div.keys", {}, this.side, this.detail);
    addEventListener("beforeunload", event => [this.view, ...this.typed.values()].some(view => view?.isTyped) && event.preventDefault());
    this.plant(roots());
  }

  plant(found) {
    this.tree = new Tree(found, (key, isFolder) => {
      if (!isFolder || !isNarrow()) {
        location.hash = linkTo(key, isFolder ? "folder" : "keys");
      }
    });
    this.find("");
    if (found.length === 1) {
      const [root] = this.tree.roots;
      this.tree.open(root).then(() => {
        const top = root.children.find(child => child.key === "/"); // the root of a default mount
        return top && this.tree.open(top);
      });
    }
  }

  // Shows search results in place of the tree, or the tree if the text is empty.
  find(text) {
    this.search?.stop();
    this.search = text === "" ? null : new Search(text);
    fill(this.place, this.search?.element ??
      (this.tree.roots.length > 0 ? this.tree.follower.element : el("p.empty", {}, "You have no permission to read any key.")));
  }

  async create(folder) {
    const name = el("input", { required: true, autocapitalize: "none", spellcheck: "false" });
    name.value = textOf(folder) || "/";
    // A key that is typed or pasted with its own slash replaces the proposed one.
    name.addEventListener("input", () => folder === "" && (name.value = name.value.replace(/^\/\//, "/")), { once: true });
    const value = el("textarea", { rows: "6", spellcheck: "false" }, this.draft);
    const key = await ask("New key", [field("Key", name), field("Value", value)], "Create", async () => {
      const bytes = bytesOf(name.value);
      if (!await confirmPlace(bytes)) {
        throw new Error("The key was not created. Choose another name.");
      }
      if (!await confirmSyntax(bytes, bytesOf(value.value))) {
        throw new Error("The key was not created. Correct the value.");
      }
      // An earlier attempt may have lost its reply.
      if ((await put(bytes, bytesOf(value.value), 0)) === 0 && (await valueAt(bytes))?.value !== bytesOf(value.value)) {
        throw new Error("This key already exists. Choose another name.");
      }
      return bytes;
    });
    this.draft = key ? "" : value.value; // Cancel or Escape loses no text
    if (key) {
      location.hash = linkTo(key);
    }
  }

  // `kind` is "keys" or "folder", as in the URL fragment.
  async show(kind, key) {
    this.element.classList.toggle("chosen", kind === "folder" || key !== "");
    if (kind === "keys" && key === "") {
      fill(this.detail, el("p.empty", {}, "Select a key to see its value and history."));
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
      notice(`Your edit of ${nameOf(left.key)} is not saved. Return to the key to continue it.`);
    }
    const element = view ? view.element : folderView({
      key, from: root?.from, end: root?.end, label: root?.label, create: () => this.create(key),
    });
    fill(this.detail, breadcrumbs(key), element);
    if (isNarrow()) {
      scrollTo(0, 0);
    }
    view?.load();
    if (this.tree.selected?.key !== key) {
      await this.tree.reveal(key);
    }
  }
}
