// One key: its value, and changing it.
import { put, range, remove } from "./api.js";
import { arrayOf, bytesOf, dump, nameOf, textOf } from "./bytes.js";
import { difference } from "./diff.js";
import { ask, button, count, el, field, fill, notice, size, time } from "./dom.js";
import { History, valueAt } from "./history.js";
import { listen } from "./live.js";
import { restore } from "./restore.js";
import { mayWrite } from "./session.js";

const LOADED_MAX = 4 << 20; // bytes without being asked
const SHOWN_MAX = 64 << 10;
const DUMPED_MAX = 4 << 10;
const TYPED_MAX = 256 << 10;

function save(key, value) {
  const url = URL.createObjectURL(new Blob([arrayOf(value)]));
  el("a", { href: url, download: nameOf(key).split("/").pop() || "value" }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10000);
}

async function readFile(file) {
  const data = new Uint8Array(await file.arrayBuffer());
  const parts = [];
  for (let at = 0; at < data.length; at += 8192) {
    parts.push(String.fromCharCode(...data.subarray(at, at + 8192)));
  }
  return parts.join("");
}

// A text area knows one kind of line ends.
const isTyped = value => value.length <= TYPED_MAX && textOf(value) !== null &&
  (!value.includes("\r") || !/[\r\n]/.test(value.replaceAll("\r\n", "")));

function valueBox(value) {
  const text = textOf(value);
  const isCut = text === null ? value.length > DUMPED_MAX : text.length > SHOWN_MAX;
  return [
    value === "" ? el("p.empty", {}, "The value is empty.") : el("pre.value", { tabindex: "0", "aria-label": "Value" },
      text === null ? dump(value.slice(0, DUMPED_MAX)) : text.slice(0, SHOWN_MAX)),
    text === null ? el("p.state", {}, "The value is no text: these are its bytes in hexadecimal.") : null,
    isCut ? el("p.state", {}, `Only the beginning is shown. Download it to have all of its ${size(value.length)}.`) : null,
  ];
}

export class KeyView {
  constructor(key) {
    this.key = key;
    this.edit = null; // { seen, base, at }: what he began with, at which revision; typed: since then he has
    this.head = el("p.facts");
    this.body = el("div");
    this.past = el("div");
    this.element = el("article", {}, el("h2.key", { tabindex: "-1" }, el("bdi", {}, nameOf(key))), this.head, this.body, this.past);
    this.seenAt = 0; // the store's revision then
    this.newest = 0; // that changed the key
    const stop = listen(news => {
      this.newest = news.findLast(change => change.key === key)?.revision ?? this.newest;
      this.element.isConnected || this.isTyped ? this.catchUp() : stop();
    });
  }

  // Then it is worth keeping while something else is looked at.
  get isTyped() {
    return this.edit?.typed ?? false;
  }

  catchUp() {
    if (!this.isBusy && this.newest > this.seenAt) {
      this.edit ? this.warn() : this.load(!this.history?.chooser.hidden);
    }
  }

  // keepHistory: somebody is reading it.
  async load(keepHistory = false) {
    this.isBusy = true;
    this.edit = null;
    try {
      const { keys, revision } = await range(this.key, null, { keys_only: true });
      this.seenAt = revision;
      this.now = keys[0]?.size <= LOADED_MAX ? await valueAt(this.key) : keys[0] ?? null;
      this.show();
      if (!keepHistory) {
        this.history = new History(this.key, mayWrite(this.key) ? old => this.goBack(old) : null);
        fill(this.past, this.history.element);
        await this.history.page();
      }
    } catch (error) {
      fill(this.body, el("p.wrong", {}, error.message));
    }
    this.isBusy = false;
    this.catchUp();
  }

  show() {
    const { now, key } = this;
    const disabled = !mayWrite(key);
    const refusal = disabled ? el("p.state", {}, "Your user may read this key, and not change it.") : null;
    if (!now) {
      fill(this.head, "There is no such key now.");
      fill(this.body, el(".actions", {}, button("Create it", () => this.begin(""), { disabled })), refusal);
      return;
    }
    fill(this.head, `Revision ${now.revision}, ${count(now.version, "version")}, ${size(now.size)}`,
      now.time ? [", written ", time(now.time)] : null,
      now.lease === "0" ? null : [", with lease ", el("a", { href: "#/leases" }, BigInt(now.lease).toString(16))]);
    const canType = now.value !== null && isTyped(now.value);
    fill(this.body,
      now.value === null ? el("p.empty", {}, `${size(now.size)}: not loaded until you download it.`) : valueBox(now.value),
      el(".actions", {},
        button(canType ? "Edit" : "Replace", () => this.begin(canType ? now.value : null), { disabled }),
        button("Download", async () => save(key, now.value ?? (await valueAt(key)).value)),
        button("Delete", () => this.delete(), { disabled })),
      refusal);
  }

  // --- editing ---

  // value: null, it cannot be typed.
  begin(value) {
    const text = el("textarea", { spellcheck: "false", rows: "12", autocapitalize: "none" });
    const file = el("input", { type: "file", onchange: () => (text.disabled = file.files.length > 0) });
    const typed = () => bytesOf(value.includes("\r\n") ? text.value.replaceAll("\n", "\r\n") : text.value);
    const store = async () => {
      if (value === null && file.files.length === 0) {
        notice("Choose a file first.");
      } else {
        await this.store(file.files.length > 0 ? await readFile(file.files[0]) : typed());
      }
    };
    this.edit = { seen: this.now?.revision ?? 0, base: this.now?.value ?? null, at: this.now ? this.seenAt : 0 };
    this.trouble = el("div", { role: "alert" });
    text.value = value === null ? "" : textOf(value);
    this.body.oninput = () => this.edit && (this.edit.typed = true);
    text.addEventListener("keydown", event => event.key === "Enter" && (event.ctrlKey || event.metaKey) && store());
    fill(this.body,
      value === null ? el("p.state", {}, "This value cannot be typed. A file can replace it.") : field("New value", text),
      field(value === null ? "File" : "Or all bytes of a file", file), this.trouble,
      el(".actions", {}, button("Save", store, { class: "main" }), button("Cancel", () => this.load())));
    (value === null ? file : text).focus();
  }

  async store(value) {
    this.isBusy = true;
    try {
      const { seen, at } = this.edit;
      const { revision, warning = "" } = seen === 0 && at !== 0 // deleted meanwhile: a private file stays private
        ? await restore(this.key, at, value, seen) : { revision: await put(this.key, value, seen) };
      if (revision !== 0) {
        notice(`Saved in revision ${revision}.${warning}`);
        await this.load();
      } else {
        await this.warn();
      }
    } catch (error) {
      fill(this.trouble, el("p.wrong", {}, error.message));
    }
    this.isBusy = false;
  }

  // Somebody else was first: his change is shown before it can be replaced.
  async warn() {
    const { edit } = this;
    this.seenAt = Math.max(this.seenAt, this.newest);
    const theirs = await valueAt(this.key);
    const revision = theirs?.revision ?? 0;
    // Redrawing the same conflict would replace its buttons during a click.
    const isShown = revision === edit.warned && this.trouble.querySelector(".conflict");
    if (edit !== this.edit || revision === edit.seen || isShown) {
      return;
    }
    edit.warned = revision;
    const replace = event => {
      edit.seen = revision;
      edit.base = theirs?.value ?? null;
      fill(event.target.closest(".conflict"), el("p", {}, `“Save” replaces revision ${revision} now.`));
    };
    fill(this.trouble, el(".conflict", {},
      el("p", {}, theirs ? `Somebody else has changed this key meanwhile, in revision ${revision}. Nothing of yours is saved yet. The other change:`
        : "Somebody else has deleted this key meanwhile. Nothing of yours is saved yet."),
      theirs ? difference(edit.base, theirs.value) : null,
      el(".actions", {}, button("Take theirs", () => this.load()), button("Keep mine", replace))));
  }

  async delete() {
    const revision = await ask("Delete this key?", [el("p.key", {}, nameOf(this.key)),
      el("p", {}, "Its values stay in the history until they are compacted.")], "Delete", async () => {
      const done = await remove(this.key, this.now.revision);
      if (done === 0) {
        throw new Error("Somebody else has changed it meanwhile. Cancel, and look again.");
      }
      return done;
    });
    if (revision) {
      notice(`Deleted in revision ${revision}.`);
    }
    await this.load();
  }

  async goBack(revision) {
    this.isBusy = true;
    notice(await revert(this.key, revision, this.now?.revision ?? 0));
    await this.load();
  }
}

// Gives a key the value and the attributes it had, if it is still as it was seen; says how that went.
// at: a later revision that has the same value, whose directories count.
export async function revert(key, revision, seen, at = revision) {
  try {
    const old = await valueAt(key, at);
    const done = await restore(key, at, old.value, seen);
    return done.revision ? `The value is that of revision ${revision} again, in revision ${done.revision}.${done.warning}`
      : "Somebody else has changed it meanwhile. Look again.";
  } catch (error) {
    return error.message;
  }
}
