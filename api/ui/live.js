// One watch for the whole page: the last changes, and each new one.
import { COMPACTED, DENIED, stream } from "./api.js";
import { INTERNAL, decode, encode } from "./bytes.js";
import { readable } from "./session.js";

const KEPT = 1000; // changes
const LOOK_BACK = 500; // revisions
const LOOK_BACK_SIZE = 2 << 20; // bytes: values come along, wanted or not

export const changes = []; // the oldest first
// start: the store's revision when the page was opened; from: no change since then is missing.
export const live = { state: "connecting", start: 0, from: 0 };
const listeners = new Set();

export function listen(listener) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

function tell(state, news) {
  if (live.state !== state || news.length > 0) {
    live.state = state;
    listeners.forEach(listener => listener(news));
  }
}

const changeOf = (event, extra) => ({
  key: decode(event.kv.key),
  revision: Number(event.kv.mod_revision),
  what: event.type === "DELETE" ? "deleted" : extra?.attrs_only ? "attributes"
    : event.kv.version === "1" ? "created" : "changed",
  size: Number(extra?.value_size || 0),
  time: extra?.mtime_ns,
});

// Returns from where to go on.
async function follow(from, signal) {
  const requests = readable().map(r => ({
    create_request: { key: encode(r.from), range_end: encode(r.end), start_revision: from, extended: true },
  }));
  let past = 0;
  if (requests.length === 0) {
    throw Object.assign(new Error("nothing may be read"), { code: DENIED });
  }
  for await (const message of stream("watch", requests, signal)) {
    const events = message.events || [];
    if (message.compact_revision) {
      live.from = Number(message.compact_revision) + 1;
      return live.from;
    }
    if (message.canceled) {
      throw Object.assign(new Error(message.cancel_reason), { code: DENIED });
    }
    const news = events.map((event, i) => changeOf(event, message.extras?.[i]))
      .filter(change => !change.key.startsWith(INTERNAL));
    changes.push(...news);
    changes.splice(0, changes.length - KEPT);
    tell("live", news);
    if (events.length > 0 && Number(events.at(-1).kv.mod_revision) < live.start) {
      past += events.reduce((sum, { kv }) => sum + 200 + (kv.value || "").length, 0);
      if (past > LOOK_BACK_SIZE) { // less of it, then
        changes.length = 0;
        live.from = live.start + 1 - Math.floor((live.start - from) / 8);
        return live.from;
      }
    }
  }
  return 0;
}

let control = new AbortController();
document.addEventListener("visibilitychange", () => document.hidden && control.abort());

export async function run(start) {
  let from = Math.max(1, start - LOOK_BACK);
  live.start = start;
  live.from = from;
  for (;;) {
    let next = 0;
    control = new AbortController();
    try {
      next = await follow(from, control.signal);
    } catch (error) {
      if (error.code === DENIED || error.code === COMPACTED) {
        tell("denied", []);
        return;
      }
    }
    from = next || Math.max(from, (changes.at(-1)?.revision || 0) + 1);
    if (document.hidden) {
      // Browsers open few connections to a host: a page that nobody sees holds none.
      await new Promise(resolve => document.addEventListener("visibilitychange", resolve, { once: true }));
    } else if (!next) {
      tell("connecting", []);
      await new Promise(resolve => setTimeout(resolve, 500));
    }
  }
}
