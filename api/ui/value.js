// The view of one key, which shows and edits its value.
import { VALUE_MAX, cluster, facts, isInDoubt, put, range, remove, valueAt } from "./api.js";
import { arrayOf, bytesOf, dump, encode, endOf, nameOf, readableText, textOf } from "./bytes.js";
import { Follower } from "./current.js";
import { difference } from "./diff.js";
import { ask, author, button, concealed, count, el, field, fill, notice, redraw, size, time } from "./dom.js";
import { confirmSyntax, openEditor } from "./editor.js";
import { CALL, CTIME, TIMES, crc32c, describe, directoriesOf, fieldsFor, fileAt, fileOf, hasLinks, recordOf } from "./file.js";
import { History } from "./history.js";
import { mayRead, mayWrite } from "./session.js";
import { writingTask } from "./tasks.js";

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
  const text = readableText(value);
  const isCut = text === null ? value.length > DUMPED_MAX : text.length > SHOWN_MAX;
  return [
    value === "" ? el("p.empty", {}, "The value is empty.") : el("pre.value", { tabindex: "0", "aria-label": "Value" },
      text === null ? dump(value.slice(0, DUMPED_MAX)) : text.slice(0, SHOWN_MAX)),
    text === null ? el("p.state", {}, "The value is binary, and is shown in hexadecimal.")
      : textOf(value) === null ? el("p.state", {}, "The text is not UTF-8, so some bytes are shown as \\xNN, and it cannot be edited here.") : null,
    isCut ? el("p.state", {}, `Only the beginning is shown. Download the value to get all ${size(value.length)}.`) : null,
  ];
}

// Resolves to true if a mount would show the new key as an ordinary file, or if the user wants it anyway.
export async function confirmPlace(key) {
  const names = directoriesOf(key).map(name => name.slice(0, -1)).filter(name => name && name !== key && mayRead(name));
  const file = (await Promise.all(names.map(name => facts(name)))).find(Boolean)?.key;
  const isDirectory = !key.endsWith("/") && mayRead(key + "/") &&
    await range(key + "/", endOf(key + "/"), { keys_only: true, limit: 1, count_bounded: true }).then(({ keys }) => keys.length > 0, () => false);
  const name = nameOf(file ?? key);
  return (!file && !isDirectory) || !!await ask(`${name} is a ${file ? "file" : "directory"}`, [el("p", {}, file
    ? `Mounts will show ${name} as a directory, and its contents as ${name}/%value. Programs that read the file will fail.`
    : `Mounts will show the new key as ${name}/%value.`)], "Create anyway", () => true, { class: "danger" });
}

// Loading, saving and conflict checks run one at a time (enqueue), and none of them replaces an open editor.
export class KeyView {
  constructor(key) {
    this.key = key;
    // The open editor.  base: the key when editing began, at store revision `at`; seen: the key that Save replaces, at `seenAt`;
    // inputs: the number of changes by the user; sent: the saves that were tried.
    this.edit = null;
    this.head = el("div");
    this.body = el("div");
    this.history = new History(key, old => this.goBack(old));
    this.follower = new Follower([this.head, this.body, this.history.element], () => this.enqueue(() => this.refresh()),
      change => change.key === key);
    this.element = el("article", {}, el("h2.key", { tabindex: "-1" }, el("bdi", {}, nameOf(key))), this.follower.element);
    this.queue = Promise.resolve();
  }

  // True if the editor has unsaved input, which must survive a visit to another view.
  get isTyped() {
    return this.edit?.inputs > 0;
  }

  enqueue(task) {
    const result = this.queue.then(task);
    this.queue = result.catch(() => {});
    return result;
  }

  load() {
    this.edit?.editor?.redraw(); // it loses its scroll position while another view is shown
    return this.follower.refresh();
  }

  closeEditor() {
    const hasFocus = this.body.contains(document.activeElement) || document.activeElement === document.body;
    this.edit = null;
    fill(this.body);
    this.show();
    if (hasFocus) {
      this.body.querySelector(".actions button")?.focus();
    }
  }

  async cancel() {
    if (!this.isTyped || await ask("Discard your edit?", [el("p.key", {}, nameOf(this.key))], "Discard", () => true, { class: "danger" })) {
      this.closeEditor();
      this.load();
    }
  }

  async refresh() {
    const { keys, revision } = await range(this.key, null, { keys_only: true });
    const now = keys[0]?.size <= LOADED_MAX ? await fileAt(this.key) : keys[0] ?? null;
    this.now = now;
    this.nowAt = Math.max(revision, now?.revision ?? 0);
    this.noteSave(now);
    this.edit ? this.showConflict(now) : this.show();
    await this.history.refresh(mayWrite(this.key));
  }

  show() {
    const { now, key } = this;
    const disabled = !mayWrite(key);
    const refusal = disabled && cluster.hasQuorum ? el("p.state", {}, "You have read-only access to this key.") : null;
    if (!now) {
      redraw(this.head, el("p.facts", {}, "This key does not exist."));
      redraw(this.body, el(".actions", {}, button("Create", () => this.begin(""), { disabled })), refusal);
      return;
    }
    const file = fileOf(now);
    redraw(this.head, el("p.facts", {}, `Revision ${now.revision}, ${count(now.version, "version")}, ${size(now.size)}`,
      now.time ? [", written ", time(now.time)] : null,
      now.lease === "0" ? null : [", lease ", el("a", { href: "#/leases" }, BigInt(now.lease).toString(16))], author(now.author)),
    el("p.facts", {}, describe(now).replace(/^./, letter => letter.toUpperCase())));
    const hasValue = !file.isSpecial && file.kind !== "directory";
    const canType = now.value !== null && isTyped(now.value) && !(file.isLink && /[\r\n]/.test(now.value));
    const reveal = () => {
      this.isRevealed = true;
      this.show();
    };
    redraw(this.body,
      !hasValue ? el("p.empty", {}, `A ${file.kind} has no value.`)
        : file.isLink ? el("pre.value", { "aria-label": "Link target" }, `→ ${nameOf(now.value)}`)
          : now.value === null ? el("p.empty", {}, "The value is too large to show. Download it instead.")
            : now.isSecret && !this.isRevealed ? concealed("value", reveal) : valueBox(now.value),
      el(".actions", {},
        hasValue ? button(canType ? "Edit" : "Replace", () => this.begin(canType ? now.value : null), { disabled }) : null,
        hasValue ? button("Download", () => valueAt(key).then(({ value }) => save(key, value), error => notice(error.message))) : null,
        button("Delete", () => this.delete(), { disabled, class: "danger" })),
      refusal);
  }

  // --- editing ---

  // value: null if it cannot be edited as text.
  begin(value) {
    const isLink = this.now && fileOf(this.now).isLink && value !== null;
    const edit = this.edit = { base: this.now, at: this.nowAt, seen: this.now, seenAt: this.nowAt, inputs: 0, acknowledged: 0, sent: [] };
    const target = el("input", { spellcheck: "false", autocapitalize: "none", onkeydown: event => event.key === "Enter" && store() });
    const place = el("div.editor");
    const file = el("input", { type: "file", onchange: () => (place.inert = file.files.length > 0) });
    const store = () => {
      const { acknowledged } = edit; // as of the click
      if (value === null && file.files.length === 0) {
        notice("Choose a file first.");
        return;
      }
      if (file.files[0]?.size > VALUE_MAX) {
        fill(this.trouble, el("p.wrong", {}, `The page uploads at most ${size(VALUE_MAX)}. Copy this file to a mount instead.`));
        return;
      }
      this.enqueue(async () => {
        const { inputs } = edit;
        const bytes = isLink ? bytesOf(target.value) : file.files.length > 0 ? await readFile(file.files[0]) : edit.editor.value();
        const isWanted = edit === this.edit && acknowledged === edit.acknowledged;
        if (isWanted && (edit.base || await confirmPlace(this.key)) && (isLink || await confirmSyntax(this.key, bytes, edit.base?.value))) {
          await this.store(edit, bytes, inputs);
        }
      }).catch(error => {
        const isUnexplained = isInDoubt(error) && !error.message.startsWith("It is not known");
        fill(this.trouble, el("p.wrong", {}, isUnexplained ? "It is not known yet whether the edit was saved. " : null, error.message));
        isInDoubt(error) ? this.trouble.scrollIntoView({ block: "nearest" }) : this.revealTrouble();
      }).then(() => this.load()).then(() => {
        if (edit === this.edit && edit.isRefused) {
          edit.isRefused = false;
          this.revealTrouble();
        }
      });
    };
    const onInput = this.body.oninput = () => edit.inputs++;
    this.trouble = el("div.trouble", { role: "alert" });
    edit.cancel = button("Cancel", () => this.cancel());
    edit.status = el("span.state", { role: "status" });
    fill(this.body,
      value === null ? el("p.state", {}, "This value cannot be edited as text. Upload a file to replace it.")
        : isLink ? field("New link target", target) : el("div.field", {}, el("span", {}, "New value"), place),
      isLink ? null : field(value === null ? "File" : "Or upload a file", file), this.trouble,
      el(".actions", {}, button("Save", store, { class: "main" }), edit.cancel, edit.status));
    if (isLink) {
      target.value = textOf(value);
      target.focus();
    } else if (value === null) {
      file.focus();
    } else {
      edit.editor = openEditor(place, this.key, value, { label: "New value", onInput, onSave: store });
    }
  }

  // A save that is on its way cannot be taken back, so Cancel waits for it.
  showSaving(edit, text) {
    edit.cancel.disabled = text !== "";
    fill(edit.status, text ? [el("progress"), " ", text] : null);
  }

  // The editor can fill the window, and hide what is below it.
  revealTrouble() {
    this.trouble.scrollIntoView({ block: "nearest" });
    notice("Your edit is not saved. The reason is below the editor.");
  }

  // `inputs` is edit.inputs as of the value.
  async store(edit, value, inputs) {
    const { base, at, seen, seenAt } = edit;
    const sent = { inputs, size: value.length, sum: crc32c(value), revision: 0, warning: "" };
    let attrs = null;
    edit.sent.push(sent);
    this.trouble.querySelector(":scope > .wrong")?.remove();
    this.showSaving(edit, value.length > TYPED_MAX ? `Saving ${size(value.length)}…` : "Saving…");
    try {
      if (base && (!seen || fileOf(seen).kind !== fileOf(base).kind)) {
        // The file was deleted or replaced by another kind.  Restore its attributes, so that a private file stays private.
        fieldsFor(base, value); // throws if the value is no link target
        const done = await writingTask({ action: "RESTORE", to: at, compared: seenAt, has_value: true, value: encode(value) }, { from: this.key });
        Object.assign(sent, { revision: done.revision, warning: warningIn(done) });
      } else {
        // A put without the record would make a link a file, and split a hard link.
        if (base && (fileOf(base).isLink || hasLinks(seen))) {
          attrs = recordOf(fieldsFor(seen, value).filter(one => ![TIMES, CTIME, CALL].includes(one.tag)));
        }
        sent.revision = await put(this.key, value, seen?.revision ?? 0, attrs);
      }
    } catch (error) {
      sent.isInDoubt = isInDoubt(error);
      throw error;
    } finally {
      this.showSaving(edit, "");
    }
    edit.isRefused = sent.revision === 0;
    if (sent.revision !== 0) {
      // Until the key has been read again, this stands for it.
      this.now = { key: this.key, lease: "0", ...(seen ?? base), ...sent, value, attrs: attrs ?? (seen ?? base)?.attrs ?? "",
        version: (seen?.version ?? 0) + 1, author: "", time: null };
      this.nowAt = sent.revision;
      this.finishSave(sent, this.now);
    }
  }

  // Recognizes a save whose reply was lost.
  noteSave(now) {
    const isNew = this.edit && now && now.revision !== this.edit.seen?.revision;
    const sent = isNew && this.edit.sent.findLast(one => one.isInDoubt && one.size === now.size && one.sum === now.sum);
    if (sent) {
      this.finishSave(sent, now);
    }
  }

  // What was typed during the save stays in the editor, as an edit of the saved key.
  finishSave(sent, now) {
    const { edit } = this;
    const hasMore = edit?.sent.includes(sent) && edit.inputs > sent.inputs;
    notice(`Saved as revision ${now.revision}.${hasMore ? " What you typed meanwhile is not saved yet." : ""}${sent.warning}`);
    if (hasMore) {
      Object.assign(edit, { base: now, seen: now, at: this.nowAt, seenAt: this.nowAt, sent: [] });
      fill(this.trouble);
    } else if (edit?.sent.includes(sent)) {
      this.closeEditor();
    }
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
    const { nowAt } = this;
    const replace = event => {
      edit.seen = theirs;
      edit.seenAt = nowAt;
      edit.acknowledged++;
      fill(event.target.closest(".conflict"), el("p", {}, theirs ? `Save will overwrite revision ${revision}.` : "Save will recreate the key."));
    };
    fill(this.trouble, el(".conflict", {},
      el("p", {}, theirs ? `Another client changed this key in revision ${revision}. Your edit is not saved.`
        : "Another client deleted this key. Your edit is not saved."),
      author(theirs?.author), theirs ? difference(edit.seen, theirs) : null,
      el(".actions", {}, button("Discard mine", () => (this.closeEditor(), this.load())), button("Keep mine", replace))));
  }

  async delete() {
    const seen = this.now.revision;
    const revision = await ask("Delete this key?", [el("p.key", {}, nameOf(this.key)),
      el("p", {}, "You can restore it from its history until that is compacted.")], "Delete", async () => {
      const done = await remove(this.key, seen);
      if (done === 0 && await facts(this.key)) { // an earlier attempt may have lost its reply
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
    const [newest] = this.history.entries;
    this.restoring ??= this.enqueue(() => revert(this.key, revision, newest.revision))
      .then(() => this.load()).then(() => (this.restoring = null));
  }
}

const warningIn = ({ messages }) => messages.map(line => ` ${line}`).join("");

// Restores a key's old value and attributes unless the key was written after the revision `seenAt`, and reports the
// result to the user.  `at` is a later revision with the same value; the parent directories are restored from that
// revision.  Resolves to true if the key is restored.
export async function revert(key, revision, seenAt, at = revision) {
  notice(`Restoring revision ${revision}…`, { stays: true });
  try {
    const done = await writingTask({ action: "RESTORE", to: at, compared: seenAt }, { from: key });
    notice(done.revision ? `Restored revision ${revision} as revision ${done.revision}.${warningIn(done)}`
      : `The key is already as it was in revision ${revision}.`);
    return true;
  } catch (error) {
    notice(error.message, { stays: true });
    return false;
  }
}
