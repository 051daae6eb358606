// The revisions of a key: comparing two, and going back to one.
import { COMPACTED, facts, range, stream } from "./api.js";
import { encode } from "./bytes.js";
import { difference } from "./diff.js";
import { button, el, fill, size, time } from "./dom.js";

const PAGE = 20;
const SILENCE = 400; // ms

export const valueAt = async (key, revision = 0) => (await range(key, null, { revision })).keys[0] ?? null;

async function deletionsFrom(key, from) {
  const found = [];
  const control = new AbortController();
  const create = { key: encode(key), start_revision: from, filters: ["NOPUT"], extended: true };
  const stop = () => control.abort();
  let timer = setTimeout(stop, SILENCE);
  addEventListener("pagehide", stop); // browsers keep pages that were left, and stop their clocks
  try {
    for await (const message of stream("watch", [{ create_request: create }], control.signal)) {
      clearTimeout(timer);
      if (message.compact_revision) {
        control.abort();
        return deletionsFrom(key, Number(message.compact_revision) + 1);
      }
      found.push(...(message.events || []).map((event, i) =>
        ({ revision: Number(event.kv.mod_revision), isDeletion: true, time: message.extras?.[i]?.mtime_ns })));
      timer = setTimeout(stop, SILENCE);
    }
  } catch (error) {
    if (error.name !== "AbortError") {
      throw error;
    }
  } finally {
    removeEventListener("pagehide", stop);
  }
  return found.reverse();
}

// What happened to it, from the newest on.  Ranges lead from each value to the
// one before; only a watch knows where an earlier life of the key ended.  It does
// not say when it has told all, so silence has to do.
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

// goBack(revision); null: he may not.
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
          end = this.rows.childElementCount > 0 ? "That is all." : "There was never such a key.";
        } else {
          this.add(value);
        }
      }
    } catch (error) {
      end = error.code === COMPACTED ? "What was before is compacted." : error.message;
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
      el("span.when", {}, time(entry.time)),
      el("span.what", {}, `${name}${isNow ? " (now)" : ""}, ${whatOf(entry)}${entry.isDeletion ? "" : ", " + size(entry.size)}`),
      isNow ? null : el(".actions", {},
        button("Compare", () => this.compare(entry), { "aria-label": `Compare ${name} with the newest` }),
        entry.isDeletion || !this.goBack ? null
          : button("Go back", () => this.goBack(entry.revision), { "aria-label": `Go back to ${name}` }))));
  }

  async compare(entry) {
    if (entry) {
      this.from.value = entry.revision;
      this.to.selectedIndex = 0;
    }
    this.chooser.hidden = false;
    try {
      const [old, now] = await Promise.all([this.from, this.to].map(s => valueAt(this.key, Number(s.value))));
      fill(this.result, difference(old && old.value, now && now.value));
    } catch (error) {
      fill(this.result, el("p.wrong", {}, error.message));
    }
    if (entry) {
      this.result.scrollIntoView({ block: "nearest" });
    }
  }
}
