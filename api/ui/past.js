// Reads when the keys of a range have changed, and who changed them.
import { stream } from "./api.js";
import { decode, encode } from "./bytes.js";
import { timeText } from "./dom.js";
import { checkStatus } from "./status.js";

const EVENTS_MAX = 50000; // read for their authors

// Yields the changes in the range, oldest first, from revision `start` up to the present.
async function* eventsFrom(from, end, start, sinceNs = 0n) {
  const create = { key: encode(from), range_end: encode(end), start_revision: start, since_ns: String(sinceNs),
    no_values: true, splits: true, extended: true, authors: true };
  for await (const message of stream("watch", [{ create_request: create }, { progress_request: {} }])) {
    if (message.compact_revision) {
      yield* eventsFrom(from, end, Number(message.compact_revision), sinceNs);
      return;
    }
    if (message.canceled) {
      throw new Error(`The history cannot be read: ${message.cancel_reason}`);
    }
    if (!message.created && !message.events) {
      return;
    }
    yield* (message.events || []).map(({ kv }, i) => ({
      key: decode(kv.key), revision: Number(kv.mod_revision), time: message.extras?.[i]?.mtime_ns, author: message.authors?.[i]?.text,
    }));
  }
  throw new Error("The connection ended while the history was read. Retry.");
}

// Returns a revision at which the range was as it was at that time, or null if it has not changed since.
export async function revisionAt(from, end, date) {
  const ns = BigInt(date.getTime()) * 1000000n;
  // The oldest revision's time is rounded down to a second.
  const oldest = new Date(Number((await checkStatus()).historySince ?? 0) * 1000);
  const tooOld = new Error(`The history reaches back only to ${timeText(new Date(oldest.getTime() + 1000))}. ` +
    "For an earlier state, mount a backup with 'keelfs mount'.");
  if (date <= oldest) {
    throw tooOld;
  }
  for await (const event of eventsFrom(from, end, 1, ns)) {
    if (BigInt(event.time ?? 0) > ns) {
      return event.revision - 1;
    }
  }
  return null;
}

// Maps each key that changed after revision `before`, up to `after`, to its authors, and those to the time of their
// last change.  isWhole is false if there were too many changes to read.
export async function authorsBetween(from, end, before, after) {
  const authors = new Map();
  let left = EVENTS_MAX;
  // A watch that starts in the future would get no progress response, so this one starts a revision early.
  for await (const { key, revision, author, time } of eventsFrom(from, end, before)) {
    if (revision > after || --left < 0) {
      break;
    }
    if (revision > before && author) {
      authors.set(key, (authors.get(key) ?? new Map()).set(author, time));
    }
  }
  return { authors, isWhole: left >= 0 };
}
