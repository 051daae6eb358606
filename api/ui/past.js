// Reads what has changed in a range of keys since a time or a revision, and who changed it.
import { scan, stream, valueAt } from "./api.js";
import { INTERNAL, decode, encode, isInStage } from "./bytes.js";
import { timeText } from "./dom.js";
import { hasSameRecord } from "./restore.js";
import { checkStatus } from "./status.js";
import { directoryExists, isOnlyForTrial } from "./trial.js";

const PAGE = 1000; // keys per request
export const EVENTS_MAX = 50000; // read for their authors
const COMPARED_MAX = 1 << 20; // bytes; a larger value that was rewritten counts as changed

// Yields the changes in the range, oldest first, from revision `start` up to the present.
export async function* eventsFrom(from, end, start, sinceNs = 0n) {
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
    yield* (message.events || []).map(({ kv, type }, i) => ({
      key: decode(kv.key), revision: Number(kv.mod_revision), isRemoved: type === "DELETE", isMoved: !!message.extras?.[i]?.moved_to,
      time: message.extras?.[i]?.mtime_ns, author: message.authors?.[i]?.text,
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

async function* keysAt(from, end, revision) {
  for (let more = true; more;) {
    const part = await scan(from, end, { limit: PAGE, revision });
    yield* part.keys;
    more = part.more;
    from = part.next;
  }
}

async function isSame(old, now, before, after) {
  if (old.revision === now.revision && old.attrs === now.attrs) {
    return true;
  }
  if (old.size !== now.size || old.sum !== now.sum || old.size > COMPARED_MAX || !hasSameRecord(old, now)) {
    return false;
  }
  const [a, b] = await Promise.all([valueAt(old.key, before), valueAt(old.key, after)]);
  return a.value === b.value;
}

// Yields { key, old, now } for each key that differs.  `old` or `now` is undefined if the key did not exist then.
export async function* differences(from, end, before, after) {
  const sides = [keysAt(from, end, before), keysAt(from, end, after)];
  let [old, now] = await Promise.all(sides.map(side => side.next()));
  while (!old.done || !now.done) {
    const way = old.done ? 1 : now.done || old.value.key < now.value.key ? -1 : old.value.key > now.value.key ? 1 : 0;
    const { key } = (way > 0 ? now : old).value;
    const isTrial = way !== 0 && isOnlyForTrial((way > 0 ? now : old).value) && await directoryExists(key, way > 0 ? before : after);
    const isHidden = key.startsWith(INTERNAL) || (isInStage(key) && !isInStage(from));
    if (!isHidden && !isTrial && (way !== 0 || !await isSame(old.value, now.value, before, after))) {
      yield { key, old: way > 0 ? undefined : old.value, now: way < 0 ? undefined : now.value };
    }
    old = way <= 0 ? await sides[0].next() : old;
    now = way >= 0 ? await sides[1].next() : now;
  }
}
