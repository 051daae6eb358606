// Recent changes, followed by new ones as they happen.
import { DENIED, stream } from "./api.js";
import { INTERNAL, decode, encode } from "./bytes.js";
import { readableBelow } from "./session.js";

const KEPT = 1000; // changes, at first
const GROWTH = 5;
const KEPT_MAX = 125000;
const RETRY_MS = { disconnected: 500, denied: 2000 };
const WIDER = new DOMException("More history is wanted.", "AbortError");

const changeOf = (event, extra, author) => ({
  key: decode(event.kv.key),
  revision: Number(event.kv.mod_revision),
  what: event.type === "DELETE" ? "deleted" : extra?.attrs_only ? "attributes"
    : event.kv.version === "1" ? "created" : "changed",
  size: Number(extra?.value_size || 0),
  time: extra?.mtime_ns,
  author: author?.text ?? "",
  lease: event.kv.lease || "0",
});

// Agents rewrite their reports at every step of a deployment (cmd/deploy/README.md).
export const selectsReports = prefix => /^\/deploy\/[^/]+\/machines(\/|$)/.test(prefix);
const isReport = key => /^\/deploy\/[^/]+\/machines\/./s.test(key);
const isFromMount = ({ author }) => / program=(?!keelfs( |$))/.test(author);
// A list of the changes below a prefix has an agent's reports only if the prefix asks for them.
export const isListed = (change, prefix) => selectsReports(prefix) || !isReport(change.key) || isFromMount(change);

// One watch on the readable keys with a prefix.  It retains the last changes that isWanted() accepts.
// With a `limit` of 0, it reads no history, and only passes new changes to its listeners.
export class ChangeLog {
  constructor(prefix = "", isWanted = () => true, limit = KEPT) {
    this.limit = limit;
    this.prefix = prefix;
    this.isWanted = isWanted;
    this.changes = []; // oldest first
    this.state = "connecting";
    this.connections = 0;
    this.from = 0; // the first revision covered
    this.isCut = false; // older changes were dropped or not read
    this.listeners = new Set();
  }

  listen(listener) {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  notify(state, news = []) {
    if (this.state !== state || news.length > 0) {
      this.state = state;
      this.listeners.forEach(listener => listener(news));
    }
  }

  rewind(from) {
    this.from = from;
    this.changes = [];
    this.isCut = false;
    this.ranges = readableBelow(this.prefix).map(range => ({ ...range, next: from, count: 0 }));
  }

  get canWiden() {
    return this.isCut && this.limit < KEPT_MAX && this.state === "live";
  }

  // Reads the history again, and more of it.
  widen() {
    this.limit *= GROWTH;
    this.notify("loading");
    this.control.abort(WIDER);
  }

  add(news) {
    const all = this.changes.concat(news).sort((a, b) => a.revision - b.revision);
    this.changes = all.slice(Math.max(0, all.length - 2 * this.limit));
    if (this.changes.length < all.length) {
      this.cutAt(all.at(-this.changes.length - 1).revision);
    }
  }

  cutAt(revision) {
    this.isCut = true;
    this.from = Math.max(this.from, revision);
  }

  // Returns true if the watch must restart at once, because its range of revisions changed.
  async follow(signal) {
    const requests = this.ranges.map((r, i) => ({
      create_request: {
        key: encode(r.from), range_end: encode(r.end), start_revision: r.next, last: r.count === 0 ? this.limit : 0,
        watch_id: i + 1, extended: true, authors: true, no_values: true, splits: true,
      },
    }));
    for await (const message of stream("watch", [...requests, { progress_request: {} }], { signal, local: true, quiet: true })) {
      const events = message.events || [];
      if (message.compact_revision) {
        this.rewind(Number(message.compact_revision));
        return true;
      }
      if (message.canceled) {
        throw Object.assign(new Error(message.cancel_reason), { code: DENIED });
      }
      if (events.length === 0) {
        // The progress response follows the history.  A watch that starts in the future gets none.
        const isCurrent = !message.created || this.ranges.some(r => r.next > Number(message.header.revision));
        this.notify(isCurrent ? "live" : "loading");
        continue;
      }
      const range = this.ranges[message.watch_id - 1];
      range.first ??= Number(events[0].kv.mod_revision);
      range.next = Number(events.at(-1).kv.mod_revision) + 1;
      range.count += events.length;
      if (range.count >= this.limit && this.state !== "live") {
        this.cutAt(range.first);
      }
      const all = events.map((event, i) => changeOf(event, message.extras?.[i], message.authors?.[i]));
      const news = all.filter(change => !change.key.startsWith(INTERNAL) && this.isWanted(change));
      this.add(news);
      this.notify(this.state, news);
    }
    return false;
  }

  // start: the oldest revision of interest.
  async run(start = 0) {
    // Browsers allow few connections to a host, so a hidden page holds none.
    const interrupt = ({ type }) => (type === "member" || document.hidden) && this.control.abort();
    ["visibilitychange", "member"].forEach(type => addEventListener(type, interrupt));
    this.rewind(Math.max(1, start));
    while (!this.isStopped) {
      let failure = this.ranges.length === 0 ? "denied" : null;
      this.control = new AbortController();
      this.connections++;
      try {
        failure ??= await this.follow(this.control.signal) ? null : "disconnected";
      } catch (error) {
        failure = error.code === DENIED ? "denied" : "disconnected";
      }
      if (this.control.signal.reason === WIDER) {
        this.rewind(1);
        continue;
      }
      this.notify(failure ?? "loading");
      await new Promise(resolve => (document.hidden ? addEventListener("visibilitychange", resolve, { once: true })
        : setTimeout(resolve, RETRY_MS[failure] ?? 0)));
      if (this.limit === 0 || failure === "denied") {
        this.rewind(Math.min(1, this.limit)); // the user's rights may have changed
      }
    }
    ["visibilitychange", "member"].forEach(type => removeEventListener(type, interrupt));
  }

  stop() {
    this.isStopped = true;
    this.listeners.clear();
    this.control?.abort();
  }
}

// The log of all readable keys, for current.js.
export const live = new ChangeLog("", () => true, 0);
