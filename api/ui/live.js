// Recent changes, followed by new ones as they happen.
import { DENIED, stream } from "./api.js";
import { INTERNAL, decode, encode } from "./bytes.js";
import { readableBelow } from "./session.js";

const KEPT = 1000; // changes
const LOOK_BACK = 500; // revisions
const LOOK_BACK_SIZE = 2 << 20; // bytes: a watch always delivers the values

const changeOf = (event, extra, author) => ({
  key: decode(event.kv.key),
  revision: Number(event.kv.mod_revision),
  what: event.type === "DELETE" ? "deleted" : extra?.attrs_only ? "attributes"
    : event.kv.version === "1" ? "created" : "changed",
  size: Number(extra?.value_size || 0),
  time: extra?.mtime_ns,
  author: author?.text ?? "",
  version: Number(event.kv.version ?? 0),
  created: Number(event.kv.create_revision ?? 0),
  lease: event.kv.lease || "0",
  sum: extra?.value_sum ?? 0,
  attrs: decode(extra?.attrs),
  otherName: decode(extra?.moved_from ?? extra?.moved_to),
  isAlong: !!extra?.along,
});

// Agents rewrite their reports at every step of a deployment (cmd/deploy/README.md).
export const selectsReports = prefix => /^\/deploy\/[^/]+\/machines(\/|$)/.test(prefix);
const isReport = key => /^\/deploy\/[^/]+\/machines\/./s.test(key);
// A list of the changes below a prefix has reports only if the prefix asks for them.
export const isListed = (change, prefix) => selectsReports(prefix) || !isReport(change.key);

// One watch on the readable keys with a prefix.  It retains the last changes that isWanted() accepts.
export class ChangeLog {
  constructor(prefix = "", isWanted = () => true, hasGaps = false) {
    this.prefix = prefix;
    this.isWanted = isWanted;
    this.hasGaps = hasGaps; // isWanted() accepts only some of a key's changes
    this.changes = []; // oldest first
    this.state = "connecting";
    this.start = 0; // the store's revision when the watch began
    this.from = 0; // the first revision covered
    this.isComplete = false; // there is no older history
    this.isCut = false; // older changes were dropped
    this.partial = 0; // the last revision of which changes were dropped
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

  rewind(from, isComplete = from === 1) {
    this.from = from;
    this.isComplete = isComplete;
    this.changes = [];
    this.isCut = false;
    this.partial = 0;
    this.ranges = readableBelow(this.prefix).map(range => ({ ...range, next: from }));
  }

  // Reports have a limit of their own, so that they do not displace other changes.
  add(news) {
    const byRevision = (a, b) => a.revision - b.revision;
    const all = this.changes.concat(news).sort(byRevision);
    const reports = all.filter(change => isReport(change.key));
    const others = all.filter(change => !isReport(change.key));
    this.isCut ||= others.length > KEPT || (reports.length > KEPT && selectsReports(this.prefix));
    this.partial = others.at(-KEPT - 1)?.revision ?? this.partial;
    this.changes = others.slice(-KEPT).concat(reports.slice(-KEPT)).sort(byRevision);
  }

  // Returns true if the watch must restart at once, because its range of revisions changed.
  async follow(budget, signal) {
    const requests = this.ranges.map((r, i) => ({
      create_request: {
        key: encode(r.from), range_end: encode(r.end), start_revision: r.next, watch_id: i + 1, extended: true, authors: true,
      },
    }));
    for await (const message of stream("watch", [...requests, { progress_request: {} }], signal)) {
      const events = message.events || [];
      if (message.compact_revision) {
        this.rewind(Number(message.compact_revision), true);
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
      const last = Number(events.at(-1).kv.mod_revision);
      this.ranges[message.watch_id - 1].next = last + 1;
      const news = events.map((event, i) => ({ ...changeOf(event, message.extras?.[i], message.authors?.[i]), mayFollowGap: this.hasGaps }))
        .filter(change => !change.key.startsWith(INTERNAL) && this.isWanted(change));
      this.add(news);
      this.notify(this.state, news);
      budget -= last < this.start ? events.reduce((sum, { kv }) => sum + 200 + (kv.value || "").length, 0) : 0;
      if (budget < 0) {
        this.rewind(this.start + 1 - Math.floor((this.start - this.from) / 8));
        return true;
      }
    }
    return false;
  }

  // start: the store's revision.  depth multiplies the limits on reading history.
  async run(start, depth = 1) {
    const onHidden = () => document.hidden && this.control.abort();
    document.addEventListener("visibilitychange", onHidden);
    this.start = start;
    this.rewind(Math.max(1, start - LOOK_BACK * depth));
    while (!this.isStopped) {
      let again = false;
      let isDenied = this.ranges.length === 0;
      this.control = new AbortController();
      try {
        again = !isDenied && await this.follow(LOOK_BACK_SIZE * depth, this.control.signal);
      } catch (error) {
        isDenied = error.code === DENIED;
      }
      if (isDenied) {
        this.notify("denied");
        break;
      }
      if (document.hidden) {
        // Browsers allow few connections to a host, so a hidden page holds none.
        await new Promise(resolve => document.addEventListener("visibilitychange", resolve, { once: true }));
      } else if (!again) {
        this.notify("disconnected");
        await new Promise(resolve => setTimeout(resolve, 500));
      }
    }
    document.removeEventListener("visibilitychange", onHidden);
  }

  stop() {
    this.isStopped = true;
    this.listeners.clear();
    this.control?.abort();
  }
}

// The log of all readable keys, which keeps the tree and the open key up to date.
export const live = new ChangeLog();
export const listen = listener => live.listen(listener);
