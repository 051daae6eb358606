// Recognizes the attributes of a share's trial (lib/kv/trial.h), which the history ignores.  The rules are those of
// cmd/history/trial_attributes.c.
import { DENIED, facts, range } from "./api.js";
import { endOf, nameOf, shellWord } from "./bytes.js";
import { hasBursts } from "./changeset.js";
import { CTIME, GID, MODE, TIMES, UID, XATTRS, directoriesOf, fieldsOf, hasSameAttributes, trialOf, trialRecords, withTrialOf } from "./file.js";

const TAGS = [MODE, UID, GID, TIMES, XATTRS];

export const hasTrial = item => trialOf(item) !== "";

// True for a directory's marker that stores nothing but a trial, which creates the marker if there is none.
export const isOnlyForTrial = item => !!item?.key.endsWith("/") && (hasTrial(item) || fieldsOf(item).some(one => one.tag === CTIME)) &&
  !withTrialOf(fieldsOf(item), null).some(one => TAGS.includes(one.tag));

// Either version may be absent.
export const differOnlyInTrial = (a, b) => (!a || !b ? isOnlyForTrial(a ?? b)
  : a.key.endsWith("/") && [a, b].some(hasTrial) && ["size", "sum", "lease"].every(name => a[name] === b[name]) && hasSameAttributes(a, b, TAGS));

// True if any key was below the directory at that revision.
export const directoryExists = (key, revision) => range(key, endOf(key), { count_only: true, revision })
  .then(({ count }) => count > 0, error => (error.code === DENIED ? false : Promise.reject(error)));

// True if the event of live.js changed only a trial.  `lastEvents` is a Map in which it remembers earlier events.
export async function isTrialEvent(event, lastEvents) {
  const last = lastEvents.get(event.key);
  if (!event.key.endsWith("/") || (!last && !hasTrial(event))) {
    return false;
  }
  lastEvents.set(event.key, event);
  if (event.otherName || event.isAlong || event.what !== "attributes") {
    return event.what === "created" && !event.otherName && !event.isAlong && hasTrial(event) && isOnlyForTrial(event);
  }
  // Right after a compaction, only the author can show what was changed.
  return last?.created === event.created && last.version + 1 === event.version ? differOnlyInTrial(last, event)
    : facts(event.key, event.revision - 1).then(old => differOnlyInTrial(old, event), () => !hasBursts(event));
}

export async function isTrialRevision({ key, revision, isRemoved }) {
  return key.endsWith("/") && !isRemoved && differOnlyInTrial(await facts(key, revision - 1), await facts(key, revision));
}

const unescaped = word => word.replace(/%([\dA-F]{2})/g, (_, code) => String.fromCharCode(parseInt(code, 16)));
const shareName = word => (/^\w[\w.:@-]*$/.test(word ?? "") ? word : null);

function recordOf(machine, words) {
  const hasFailed = words[0] === "failed";
  const files = words.slice(hasFailed ? 2 : 0).map(word => word.match(/^(held|earlier|conflict|local):(.+)/s)).filter(Boolean)
    .map(([, kind, key]) => ({ kind, key: unescaped(key) }));
  return { machine, hasFailed, share: hasFailed ? shareName(words[1]) : null, files, hasMore: words.at(-1) === "more" };
}

// Reads the attributes of a directory's marker (cmd/share/README.md).  Returns the board of each share there: its
// newest verdict, the records of the machines, and its name and paths if they are known.
export function boardsOf(marker) {
  const boards = new Map();
  for (const [name, value] of trialRecords(marker)) {
    const [isKnown, scope = "", machine, serial] = name.match(/^(f[\da-f]{8}\.)?(?:on\.([^@]+)(?:@.*)?|([1-9]\d*)|paths)$/s) ?? [];
    if (!isKnown) {
      continue;
    }
    const board = boards.set(scope, boards.get(scope) ?? { records: [], paths: [marker.key] }).get(scope);
    const words = value.split(" ");
    if (machine) {
      board.records.push(recordOf(machine, name.includes("@") ? words : []));
    } else if (!serial) {
      Object.assign(board, { name: shareName(words[0]), paths: words.slice(1).map(unescaped) });
    } else if (BigInt(serial) > (board.verdict?.serial ?? 0n)) {
      const [outcome, judge = "", , , , revision] = words;
      board.verdict = { serial: BigInt(serial), outcome, machine: judge, revision, isEdit: words.length > 2 && words.at(-1) === "edit" };
    }
  }
  return [...boards.values()];
}

// Describes the unpublished edits that a directory's marker reports, like cmd/history/unpublished_edits.c.
function unpublishedEdits(marker) {
  const boards = boardsOf(marker);
  const [records, verdicts] = [boards.flatMap(board => board.records), boards.map(board => board.verdict).filter(Boolean)];
  const edit = machine => `An edit of the share in ${nameOf(marker.key)} on ${nameOf(machine)}`;
  return [...records.filter(record => record.hasFailed).map(({ machine, share }) =>
    `${edit(machine)} has failed, and is not in the history. Correct the file there, or run 'keelfs share ${shellWord(share ?? "NAME")} --reset' there.`),
  ...verdicts.filter(({ outcome, isEdit }) => outcome === "trying" && isEdit).map(({ machine }) => `${edit(machine)} is being tried, and is not in the history.`)];
}

// Warnings for an undo of these keys, from the directories above them.
export async function unpublishedWarnings(keys) {
  const read = key => facts(key).catch(error => (error.code === DENIED ? null : Promise.reject(error)));
  const directories = new Set(keys.flatMap(key => directoriesOf(key).filter(directory => key.startsWith(directory))));
  return (await Promise.all([...directories].map(read))).filter(Boolean).flatMap(unpublishedEdits);
}
