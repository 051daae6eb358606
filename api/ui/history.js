// Lists the revisions of a key, compares two of them, and restores one.
import { COMPACTED, facts, stream } from "./api.js";
import { encode } from "./bytes.js";
import { difference } from "./diff.js";
import { author, button, el, fill, size, time } from "./dom.js";
import { describe, fileAt } from "./file.js";

const PAGE = 20;

// The deletions of a key, newest first.  The progress response follows the last one.
async function deletionsFrom(key, from) {
  const found = [];
  const create = { key: encode(key), start_revision: from, filters: ["NOPUT"], extended: true, authors: true };
  for await (const message of stream("watch", [{ create_request: create }, { progress_request: {} }])) {
    if (message.compact_revision) {
      return deletionsFrom(key, Number(message.compact_revision));
    }
    if (message.canceled) {
      throw new Error(`The history cannot be read: ${message.cancel_reason}`);
    }
    if (!message.created && !message.events) {
      break;
    }
    found.push(...(message.events || []).map((event, i) => ({
      revision: Number(event.kv.mod_revision), isDeletion: true, time: message.extras?.[i]?.mtime_ns, author: message.authors?.[i]?.text,
    })));
  }
  return found.reverse();
}

// The revisions of a key, newest first.  Range requests lead from each value to the previous one;
// only a watch reports when the key was deleted.
async function* history(key) {
  let deleted = null;
  for (let at = 0; at >= 0;) {
    let one = await facts(key, at);
    if (!one) {
      deleted ??= await deletionsFrom(key, 1);
      one = deleted.find(d => at === 0 || d.revision <= at);
    }
    if (!one) {
      return;
    }
    yield one;
    at = one.revision > 1 ? one.revision - 1 : -1;
  }
}

const whatOf = entry => (entry.isDeletion ? "deleted" : entry.version === 1 ? "created" : "changed");

// goBack(revision) restores a revision; it is null if the user may not write the key.
export class History {
  constructor(key, goBack) {
    this.key = key;
    this.goBack = goBack;
    this.source = history(key);
    this.rows = el("ol.history");
    this.more = button("Older revisions", () => this.page());
    [this.from, this.to] = ["The older revision", "The newer revision"].map(label =>
      el("select", { "aria-label": label, onchange: () => this.compare() }));
    this.chooser = el("p.compare", { hidden: true }, "Revision ", this.from, " compared with ", this.to);
    this.result = el("div", { "aria-live": "polite" });
    this.element = el("section", { "aria-label": "History" }, el("h3", {}, "History"),
      this.rows, this.more, this.chooser, this.result);
  }

  async page() {
    this.more.disabled = true;
    let end = null;
    try {
      for (let i = 0; i < PAGE && end === null; i++) {
        const { value, done } = await this.source.next();
        if (done) {
          end = this.rows.childElementCount > 0 ? "No older revisions." : "This key has no history.";
        } else {
          this.add(value);
        }
      }
    } catch (error) {
      end = error.code === COMPACTED ? "Older revisions have been compacted." : error.message;
    }
    this.more.disabled = false;
    if (end !== null) {
      this.more.remove();
      this.rows.append(el("li.empty", {}, end));
    }
  }

  add(entry) {
    const isNow = this.rows.childElementCount === 0;
    const name = `Revision ${entry.revision}`;
    for (const select of [this.from, this.to]) {
      select.append(el("option", { value: entry.revision }, String(entry.revision)));
    }
    this.rows.append(el("li", {},
      el("span.when", {}, time(entry.time, "full")),
      el("span.what", {}, `${name}${isNow ? " (current)" : ""}, ${whatOf(entry)}${entry.isDeletion ? "" : ", " + size(entry.size)}`,
        entry.isDeletion || !entry.attrs ? null : el("span.how", {}, describe(entry)), author(entry.author)),
      isNow ? null : el(".actions", {},
        button("Compare", () => this.compare(entry), { "aria-label": `Compare ${name} with the newest` }),
        entry.isDeletion || !this.goBack ? null
          : button("Restore", () => this.goBack(entry.revision), { "aria-label": `Restore ${name}` }))));
  }

  async compare(entry) {
    if (entry) {
      this.from.value = entry.revision;
      this.to.selectedIndex = 0;
    }
    this.chooser.hidden = false;
    try {
      const [old, now] = await Promise.all([this.from, this.to].map(s => fileAt(this.key, Number(s.value))));
      fill(this.result, difference(old, now));
    } catch (error) {
      fill(this.result, el("p.wrong", {}, error.message));
    }
    if (entry) {
      this.result.scrollIntoView({ block: "nearest" });
    }
  }
}
