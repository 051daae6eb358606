// Lists the revisions of a key, compares two of them, and restores one.
import { COMPACTED, facts, stream } from "./api.js";
import { encode } from "./bytes.js";
import { difference } from "./diff.js";
import { author, button, el, fill, notice, redraw, size, time } from "./dom.js";
import { describe, fileAt } from "./file.js";
import { missesAim } from "./pointer.js";

const PAGE = 20;
const NO_OLDER = "No older revisions.";

// The deletions of a key, newest first.  The progress response follows the last one.
async function deletionsFrom(key, from) {
  const found = [];
  const create = { key: encode(key), start_revision: from, filters: ["NOPUT"], no_values: true, extended: true, authors: true };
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
async function* history(key, newest = 0) {
  let deleted = null;
  for (let at = newest; at >= 0;) {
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

// Appends a page of the source to `entries`, but none after the revision `last`.  Returns a text if the history has ended.
async function read(source, entries, last) {
  try {
    for await (const entry of source) {
      if (entries.push(entry) === PAGE || entry.revision === last) {
        return null;
      }
    }
    return NO_OLDER;
  } catch (error) {
    if (error.code !== COMPACTED) {
      throw error;
    }
    return "Older revisions have been compacted.";
  }
}

const whatOf = entry => (entry.isDeletion ? "deleted" : entry.version === 1 ? "created" : "changed");

// goBack(revision) restores a revision.
export class History {
  constructor(key, goBack) {
    this.key = key;
    this.goBack = goBack;
    this.entries = []; // newest first
    this.end = null; // why there are no older ones
    this.rows = el("ol.history");
    this.more = button("Older revisions", () => this.page().catch(error => notice(error.message)), { hidden: true });
    [this.from, this.to] = ["The older revision", "The newer revision"].map(label =>
      el("select", { "aria-label": label, onchange: () => this.compare() }));
    this.chooser = el("p.compare", { hidden: true }, "Revision ", this.from, " compared with ", this.to);
    this.result = el("div", { "aria-live": "polite" });
    this.element = el("section", { "aria-label": "History" }, el("h3", {}, "History"),
      this.rows, this.more, this.chooser, this.result);
  }

  // Adds the revisions that are newer than the listed ones.  After many, the list begins again.
  async refresh(mayRestore) {
    const [news, newest] = [[], this.entries[0]?.revision];
    const end = await read(history(this.key), news, newest);
    if (news.at(-1)?.revision === newest && newest !== undefined) {
      this.entries.unshift(...news.slice(0, -1));
    } else {
      Object.assign(this, { entries: news, end });
    }
    this.mayRestore = mayRestore;
    this.draw();
  }

  async page() {
    const [{ entries }, older] = [this, []];
    this.more.disabled = true;
    try {
      const end = await read(history(this.key, entries.at(-1).revision - 1), older);
      entries.push(...older);
      this.end = entries === this.entries ? end : this.end;
      this.draw();
    } finally {
      this.more.disabled = false;
    }
  }

  draw() {
    const { entries, end } = this;
    const chosen = [this.from, this.to].map(select => select.value);
    // A compared revision stays among the choices even if it is no longer listed.
    const revisions = [...new Set([...entries.map(entry => entry.revision), ...chosen.filter(Boolean).map(Number)])];
    [this.from, this.to].forEach((select, i) => {
      redraw(select, revisions.map(revision => el("option", { identity: revision, value: revision }, String(revision))));
      select.value = chosen[i];
    });
    redraw(this.rows, entries.map((entry, i) => this.row(entry, i === 0)),
      end === null ? null : el("li.empty", {}, entries.length === 0 && end === NO_OLDER ? "This key has no history." : end));
    this.more.hidden = end !== null;
  }

  row(entry, isNow) {
    const name = `Revision ${entry.revision}`;
    const restore = event => event.detail > 1 || missesAim(event) || this.goBack(entry.revision);
    return el("li", { identity: [entry.revision, isNow, this.mayRestore].join() },
      el("span.when", {}, time(entry.time, "full")),
      el("span.what", {}, `${name}${isNow ? " (current)" : ""}, ${whatOf(entry)}${entry.isDeletion ? "" : ", " + size(entry.size)}`,
        entry.isDeletion || !entry.attrs ? null : el("span.how", {}, describe(entry)), author(entry.author)),
      isNow ? null : el(".actions", {},
        button("Compare", () => this.compare(entry), { "aria-label": `Compare ${name} with the newest` }),
        entry.isDeletion || !this.mayRestore ? null : button("Restore", restore, { "aria-label": `Restore ${name}` })));
  }

  async compare(entry) {
    if (entry) {
      this.from.value = entry.revision;
      this.to.selectedIndex = 0;
    }
    this.chooser.hidden = false;
    // Each comparison has an element of its own, so that a slow one cannot replace a later one.
    const result = el("div", {}, el("p.state", {}, "Comparing…"));
    fill(this.result, result);
    try {
      const [old, now] = await Promise.all([this.from, this.to].map(s => fileAt(this.key, Number(s.value))));
      fill(result, difference(old, now));
    } catch (error) {
      fill(result, el("p.wrong", {}, error.message));
    }
    if (entry) {
      result.scrollIntoView({ block: "nearest" });
    }
  }
}
