// Restores any number of keys: in one revision if they fit, and otherwise in the order of cmd/history/revert_commit.c.
import { KEYS_MAX, REQUEST_BYTES, VALUE_MAX, isInDoubt, mapInGroups, range } from "./api.js";
import { endOf, nameOf } from "./bytes.js";
import { count, size } from "./dom.js";
import { Plan, hasLinks, hasOpened, inodeOf, restoreAtOnce } from "./restore.js";

const isDirectory = ({ key }) => key.endsWith("/");
const sizeOf = ({ old }) => old?.size ?? 0;

export const fitsOneRevision = changes => changes.length <= KEYS_MAX &&
  changes.reduce((sum, change) => sum + sizeOf(change), 0) - Math.max(...changes.map(sizeOf)) <= REQUEST_BYTES;

// A directory precedes its files if it is missing, or if its current mode would expose their old contents.
const goesFirst = ({ old, now }) => !!old && (!now || hasOpened(old, now));

// Returns why only a command can restore these changes, or null.
export function obstacleIn(changes) {
  const large = changes.find(change => sizeOf(change) > VALUE_MAX);
  // The command admits only root to such a directory while its files change.
  const crossed = !fitsOneRevision(changes) && changes.find(one => isDirectory(one) && one.now && goesFirst(one) && hasOpened(one.now, one.old));
  return large ? `The page cannot restore ${nameOf(large.key)}, which has more than ${size(VALUE_MAX)}.`
    : crossed ? `The page cannot restore so many keys while the private directory ${nameOf(crossed.key)} changes its users.` : null;
}

// Joins the groups, which must not be split, into transactions.
function batchesOf(groups) {
  const batches = [];
  for (const group of groups) {
    const joined = [...batches.at(-1) ?? [], ...group];
    const fits = fitsOneRevision(joined) && joined.reduce((sum, change) => sum + sizeOf(change), 0) <= REQUEST_BYTES;
    batches.splice(batches.length - (fits && batches.length > 0 ? 1 : 0), 1, fits ? joined : group);
  }
  return batches;
}

// Creations come first and deletions last, so that an undo of a rename that stops halfway has lost no file.
// Writing a file changes the revisions of all its names, so those stay together.
function fileGroups(changes) {
  const phase = ({ old, now }) => (!now ? 0 : old || hasLinks(now) ? 1 : 2);
  const groups = new Map();
  for (const change of changes.filter(one => !isDirectory(one)).sort((a, b) => phase(a) - phase(b))) {
    groups.set(inodeOf(change), groups.get(inodeOf(change)) ?? []).get(inodeOf(change)).push(change);
  }
  return [...groups.values()];
}

// True if a key below one of the directories was written after `compared`, and not in one of the revisions `own`.
async function hasForeignKey(directories, compared, own) {
  const found = await Promise.all(directories.map(({ key }) => range(key + "\0", endOf(key), { keys_only: true, min_mod_revision: compared + 1 })));
  return found.some(({ keys }) => keys.some(item => !own.has(item.revision)));
}

// Undoes the differences { key, old, now } between `revision` and `compared`, which are in key order.  Returns
// { revision, warning }, with the last revision that it wrote.  Otherwise it throws, and names `command` if that would help.
export async function restoreAll(changes, revision, compared, { command, program, showProgress }) {
  const directories = changes.filter(isDirectory);
  const isAtomic = fitsOneRevision(changes);
  const [first, last] = [true, false].map(isFirst => directories.filter(one => goesFirst(one) === isFirst).map(one => [one]));
  const stages = isAtomic ? [[], [], [changes]] : [first, fileGroups(changes), last.reverse()].map(batchesOf);
  const [own, warnings] = [new Set(), new Set()];
  let [done, newest] = [0, compared];
  try {
    if (!isAtomic) {
      const whole = new Plan(changes, revision);
      await mapInGroups(changes.filter(change => change.old), change => whole.checkDirectories(change));
      program ??= `keelfs-revert-${revision}..${compared}`;
    }
    for (const [batch, isLast] of stages.flatMap((batches, i) => batches.map(one => [one, i === 2]))) {
      showProgress(`Restored ${done.toLocaleString("en")} of ${count(changes.length, "key")}…`);
      const isDisturbed = isLast && done > 0 && await hasForeignKey(batch, compared, own);
      const result = !isDisturbed && await restoreAtOnce(batch, revision, isLast ? newest : 0, program);
      if (!result?.revision) {
        throw new Error(`Another client changed these keys${done === 0 ? ", so nothing was restored" : ""}. Cancel and compare again.`);
      }
      own.add(newest = result.revision);
      warnings.add(result.warning.trim());
      done += batch.length;
    }
  } catch (error) {
    const state = isInDoubt(error) ? `The last request may have succeeded; ${done} of ${count(changes.length, "key")} are restored for certain. `
      : done > 0 ? `Only ${done} of ${count(changes.length, "key")} were restored. ` : "";
    throw new Error(state + error.message + (state || error.isTooLarge ? ` To finish, run: ${command}` : ""));
  }
  return { revision: newest, warning: [...warnings].filter(Boolean).map(text => " " + text).join("") };
}
