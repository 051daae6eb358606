// The view of one key, which shows and edits its value.
import { cluster, put, range, remove, valueAt } from "./api.js";
import { arrayOf, bytesOf, dump, nameOf, textOf } from "./bytes.js";
import { difference } from "./diff.js";
import { ask, author, button, concealed, count, el, field, fill, notice, size, time } from "./dom.js";
import { confirmSyntax, openEditor } from "./editor.js";
import { describe, fieldsFor, fileAt, fileOf, recordOf } from "./file.js";
import { History } from "./history.js";
import { listen } from "./live.js";
import { restore } from "./restore.js";
import { mayWrite } from "./session.js";

const LOADED_MAX = 4 << 20; // bytes; larger values are only downloaded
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

// True if the value can be edited as text.
const isTyped = value => value.length <= TYPED_MAX && textOf(value) !== null;

function valueBox(value) {
  const text = textOf(value);
  const isCut = text === null ? value.length > DUMPED_MAX : text.length > SHOWN_MAX;
  return [
    value === "" ? el("p.empty", {}, "The value is empty.") : el("pre.value", { tabindex: "0", "aria-label": "Value" },
      text === null ? dump(value.slice(0, DUMPED_MAX)) : text.slice(0, SHOWN_MAX)),
    text === null ? el("p.state", {}, "The value is binary, and is shown in hexadecimal.") : null,
    isCut ? el("p.state", {}, `Only the beginning is shown. Download the value to get all ${size(value.length)}.`) : null,
  ];
}

// Loading, saving and conflict checks run one at a time (enqueue), and none of them replaces an open editor.
export class KeyView {
  constructor(key) {
    this.key = key;
    // The open editor.  base: the key when editing began, at store revision `at`; seen: the key that Save replaces.
    this.edit = null;
    this.head = el("div");
    this.body = el("div");
    this.past = el("div");
    this.element = el("article", {}, el("h2.key", { tabindex: "-1" }, el("bdi", {}, nameOf(key))), this.head, this.body, this.past);
    this.seenAt = 0; // the store's revision at the last read
    this.newest = 0; // the last revision known to have changed the key
    this.queue = Promise.resolve();
    const stop = listen(news => {
      this.newest = news.findLast(change => change.key === key)?.revision ?? this.newest;
      this.element.isConnected || this.isTyped ? this.catchUp() : stop();
    });
  }

  // True if the editor has unsaved input, which must survive a visit to another view.
  get isTyped() {
    return this.edit?.typed ?? false;
  }

  enqueue(task) {
    this.queue = this.queue.then(task).catch(error =>
      fill(this.edit ? this.trouble : this.body, el("p.wrong", {}, error.message)));
  }

  catchUp() {
    if (this.newest > this.seenAt && !this.isCatchingUp) {
      this.isCatchingUp = true;
      this.enqueue(() => {
        this.isCatchingUp = false;
        return this.newest > this.seenAt && this.refresh(this.history?.chooser.hidden === false);
      });
    }
  }

  load() {
    this.edit?.editor?.redraw(); // it loses its scroll position while another view is shown
    this.enqueue(() => this.refresh());
  }

  closeEditor() {
    this.edit = null;
    this.load();
  }

  // keepHistory: the user is comparing revisions.
  async refresh(keepHistory = false) {
    const { keys, revision } = await range(this.key, null, { keys_only: true });
    const now = keys[0]?.size <= LOADED_MAX ? await fileAt(this.key) : keys[0] ?? null;
    this.seenAt = revision;
    if (this.edit) {
      this.showConflict(now);
      return;
    }
    this.now = now;
    this.nowAt = Math.max(revision, now?.revision ?? 0);
    this.show();
    if (!keepHistory) {
      this.history = new History(this.key, mayWrite(this.key) ? old => this.goBack(old) : null);
      fill(this.past, this.history.element);
      this.history.page();
    }
  }

  show() {
    const { now, key } = this;
    const disabled = !mayWrite(key);
    const refusal = disabled && cluster.hasQuorum ? el("p.state", {}, "You have read-only access to this key.") : null;
    if (!now) {
      fill(this.head, el("p.facts", {}, "This key does not exist."));
      fill(this.body, el(".actions", {}, button("Create", () => this.begin(""), { disabled })), refusal);
      return;
    }
    const file = fileOf(now);
    fill(this.head, el("p.facts", {}, `Revision ${now.revision}, ${count(now.version, "version")}, ${size(now.size)}`,
      now.time ? [", written ", time(now.time)] : null,
      now.lease === "0" ? null : [", lease ", el("a", { href: "#/leases" }, BigInt(now.lease).toString(16))], author(now.author)),
    el("p.facts", {}, describe(now).replace(/^./, letter => letter.toUpperCase())));
    const hasValue = !file.isSpecial && file.kind !== "directory";
    const canType = now.value !== null && isTyped(now.value) && !(file.isLink && /[\r\n]/.test(now.value));
    const reveal = () => {
      this.isRevealed = true;
      return valueBox(now.value);
    };
    fill(this.body,
      !hasValue ? el("p.empty", {}, `A ${file.kind} has no value.`)
        : file.isLink ? el("pre.value", { "aria-label": "Link target" }, `→ ${nameOf(now.value)}`)
          : now.value === null ? el("p.empty", {}, "The value is too large to show. Download it instead.")
            : now.isSecret && !this.isRevealed ? concealed("value", reveal) : valueBox(now.value),
      el(".actions", {},
        hasValue ? button(canType ? "Edit" : "Replace", () => this.begin(canType ? now.value : null), { disabled }) : null,
        hasValue ? button("Download", async () => save(key, now.value ?? (await valueAt(key)).value)) : null,
        button("Delete", () => this.delete(), { disabled, class: "danger" })),
      refusal);
  }

  // --- editing ---

  // value: null if it cannot be edited as text.
  begin(value) {
    const isLink = this.now && fileOf(this.now).isLink && value !== null;
    const edit = this.edit = { base: this.now, at: this.nowAt, seen: this.now };
    const target = el("input", { spellcheck: "false", autocapitalize: "none", onkeydown: event => event.key === "Enter" && store() });
    const place = el("div.editor");
    const file = el("input", { type: "file", onchange: () => (place.inert = file.files.length > 0) });
    const store = () => {
      const { seen } = edit; // as of the click
      if (value === null && file.files.length === 0) {
        notice("Choose a file first.");
        return;
      }
      this.enqueue(async () => {
        const bytes = isLink ? bytesOf(target.value) : file.files.length > 0 ? await readFile(file.files[0]) : edit.editor.value();
        if (edit === this.edit && (isLink || await confirmSyntax(this.key, bytes, edit.base?.value))) {
          await this.store(edit, seen, bytes);
        }
      });
    };
    const onInput = this.body.oninput = () => (edit.typed = true);
    this.trouble = el("div", { role: "alert" });
    fill(this.body,
      value === null ? el("p.state", {}, "This value cannot be edited as text. Upload a file to replace it.")
        : isLink ? field("New link target", target) : el("div.field", {}, el("span", {}, "New value"), place),
      isLink ? null : field(value === null ? "File" : "Or upload a file", file), this.trouble,
      el(".actions", {}, button("Save", store, { class: "main" }), button("Cancel", () => this.closeEditor())));
    if (isLink) {
      target.value = textOf(value);
      target.focus();
    } else if (value === null) {
      file.focus();
    } else {
      edit.editor = openEditor(place, this.key, value, { label: "New value", onInput, onSave: store });
    }
  }

  async store(edit, seen, value) {
    const { base, at } = edit;
    let done;
    if (base && (!seen || fileOf(seen).kind !== fileOf(base).kind)) {
      // The file was deleted or replaced by another kind.  Restore its attributes, so that a private file stays private.
      done = await restore(this.key, at, value, seen?.revision ?? 0);
    } else {
      const attrs = base && fileOf(base).isLink ? recordOf(fieldsFor(seen, value)) : null;
      done = { revision: await put(this.key, value, seen?.revision ?? 0, attrs), warning: "" };
    }
    if (done.revision !== 0) {
      this.edit = this.edit === edit ? null : this.edit;
      notice(`Saved as revision ${done.revision}.${done.warning}`);
    }
    await this.refresh();
  }

  // Shows another client's change, which the user must acknowledge before Save can replace it.
  showConflict(theirs) {
    const { edit } = this;
    const revision = theirs?.revision ?? 0;
    // Redrawing the same conflict would replace its buttons during a click.
    const isShown = revision === edit.warned && this.trouble.querySelector(".conflict");
    if (revision === (edit.seen?.revision ?? 0) || isShown) {
      return;
    }
    edit.warned = revision;
    const replace = event => {
      edit.seen = theirs;
      fill(event.target.closest(".conflict"), el("p", {}, theirs ? `Save will overwrite revision ${revision}.` : "Save will recreate the key."));
    };
    fill(this.trouble, el(".conflict", {},
      el("p", {}, theirs ? `Another client changed this key in revision ${revision}. Your edit is not saved.`
        : "Another client deleted this key. Your edit is not saved."),
      author(theirs?.author), theirs ? difference(edit.seen, theirs) : null,
      el(".actions", {}, button("Discard mine", () => this.closeEditor()), button("Keep mine", replace))));
  }

  async delete() {
    const seen = this.now.revision;
    const revision = await ask("Delete this key?", [el("p.key", {}, nameOf(this.key)),
      el("p", {}, "You can restore it from its history until that is compacted.")], "Delete", async () => {
      const done = await remove(this.key, seen);
      if (done === 0) {
        throw new Error("Another client changed this key, so it was not deleted. Cancel and review the change.");
      }
      return done;
    }, { class: "danger" });
    if (revision) {
      notice(`Deleted in revision ${revision}.`);
    }
    this.load();
  }

  goBack(revision) {
    const seen = this.now?.revision ?? 0;
    this.enqueue(async () => {
      notice(await revert(this.key, revision, seen));
      await this.refresh();
    });
  }
}

// Restores a key's old value and attributes if its revision is still `seen`, and reports the result to the user.
// `at` is a later revision with the same value; the parent directories are restored from that revision.
export async function revert(key, revision, seen, at = revision) {
  try {
    const old = await valueAt(key, at);
    const done = await restore(key, at, old.value, seen);
    return done.revision ? `Restored revision ${revision} as revision ${done.revision}.${done.warning}`
      : "Another client changed this key, so nothing was restored. Review the change and retry.";
  } catch (error) {
    return error.message;
  }
}
