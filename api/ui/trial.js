// Recognizes the attributes of a share's trial (lib/kv/trial.h), which the history ignores.  The rules are those of
// cmd/history/trial_attributes.c.
import { DENIED, facts, range } from "./api.js";
import { endOf } from "./bytes.js";
import { hasBursts } from "./changeset.js";
import { CTIME, GID, MODE, TIMES, UID, XATTRS, fieldsOf, hasSameAttributes, trialOf, withTrialOf } from "./file.js";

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
