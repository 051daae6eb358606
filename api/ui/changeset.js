// Groups the events of live.js into changesets, and describes them.  The rules and names are those of
// cmd/history/changeset.c and changeset_text.c.
import { INTERNAL, isInStage } from "./bytes.js";
import { CALL, GID, UID, XATTRS, fieldsOf, fileOf, hasSameAttributes } from "./file.js";

export const PAUSE = 1e9; // ns
export const STALL = 60e9;
export const UNDO_PROGRAM = "keelfs-undo-";
const ATTRIBUTES_VERB = "changed the attributes of";
const NAMES_MAX = 3;
const EDITORS_FILE = /(^|\/)(\.[^/]*\.sw([g-px]|px)|\.#[^/]*|#[^/]*#)$/;
const INCOMPLETE = /(^|\/)\.#keelfs-incomplete[^/]*$/; // exists while a share publishes a large edit in parts

export const hasBursts = event => / program=(?!keelfs( |$))/.test(event.author);
export const isDeletion = event => event.what === "deleted";
export const creates = event => event.version === 1 && !event.replaces;
// True if a rename brought a file, and the event alone does not show whether the name was free.
const mayReplace = event => creates(event) && !!(event.otherName || event.isStaged) && !event.key.endsWith("/");
// For an undo, the number of the change that it took back, or the two ends of a range.
export const undoneNumbers = set => set.last.author.match(/ program=keelfs-undo-(\d+(\.\.\d+)?)( |$)/)?.[1].split("..").map(Number);
// For a revert in batches, the revision at which it began.  Otherwise 0.
export const revertStart = ({ author }) => Number(author.match(/ program=keelfs-revert-\d+\.\.(\d+)( |$)/)?.[1] ?? 0);
// A client stays the same writer when it turns to another member.
export const writerOf = ({ author = "" }) => (author.includes(" address=") ? author.replace(/^member=\S* /, "") : author);
// The bits are FS_RAISES_NOTHING and FS_RAISES_CLOSE_WRITE of lib/kv/attr_record.h.
const leavesOpen = event => !event.otherName && !event.isStaged && (fieldsOf(event).find(one => one.tag === CALL)?.number >> 1 & 24) === 16;

function continuesBurst(last, event) {
  const { previous } = event;
  const isSaving = previous?.burst === last.burst && leavesOpen(previous) && !EDITORS_FILE.test(event.key) &&
    (previous.size === 0 || !leavesOpen(event));
  const pause = event.time - last.time;
  const isPublishing = last.burst.openStages > 0;
  const mayContinue = hasBursts(event) || isPublishing || (last.isStaged && event.isStaged);
  return event.revision === last.revision || last.burst.isRevert ||
    (mayContinue && pause > -PAUSE && pause < (isSaving || isPublishing ? STALL : PAUSE));
}

function beginBurst(first, horizon) {
  const start = revertStart(first);
  const mayBeginEarlier = !!horizon && (start ? start + 1 < horizon.revision : first.time - horizon.time < PAUSE);
  return { first, isRevert: start > 0, isCut: hasBursts(first) && mayBeginEarlier, openStages: 0 };
}

// `other` is the last event of the rename's other name.
function linkRename(event, other) {
  if (other?.revision === event.revision && other.otherName === event.key) {
    [event.partner, other.partner] = [other, event];
  }
  if (event.partner && !isDeletion(event) && !isDeletion(other)) {
    event.replaces = other.replaces = true;
  } else if (mayReplace(event)) {
    event.replaces = event.previous ? !isDeletion(event.previous) : !!event.source.before;
  }
}

function noteInBurst(burst, event) {
  const isDirectory = event.key.endsWith("/");
  if (event.isAlong || !(isDirectory ? isInStage(event.key) : INCOMPLETE.test(event.key))) {
    burst.removesDirectory ||= isDirectory && isDeletion(event);
  } else if (creates(event)) {
    burst.isPublication = true;
    burst.openStages++;
  } else if (isDeletion(event) && burst.openStages > 0) {
    burst.openStages--;
  }
}

// Marks the events of files that a burst created, and had removed by its end.  `event` is the last one of its key.
function markTemporary(event) {
  while (event) {
    const last = event;
    for (let unmarked = last; event?.burst === last.burst; event = event.previous) {
      const isTemporary = isDeletion(last) && creates(event) && !(event.otherName && last.otherName);
      for (; isTemporary && unmarked !== event.previous; unmarked = unmarked.previous) {
        unmarked.isTemporary = true;
      }
    }
  }
}

function isLeftOut(event) {
  const { lease } = isDeletion(event) ? event.previous ?? event : event;
  const isCarried = event.otherName || event.isStaged || (isDeletion(event) && event.burst.removesDirectory);
  return event.isTemporary || (!event.isAlong && (lease !== "0" || isInStage(event.key) || (!isCarried && EDITORS_FILE.test(event.key))));
}

function mayJoin(set, event, interruption = 0) {
  const { previous } = event;
  const file = set.files.get(event.key);
  return !(previous && previous.burst !== event.burst && previous.revision >= set.first.revision) &&
    (event.burst.isRevert || (file ? file.progress !== "saved" || event.what === "attributes"
      : event.burst.isPublication || interruption <= set.last.revision));
}

function addEvent(set, event) {
  const file = set.files.get(event.key) ?? { key: event.key, first: event, progress: "unwritten" };
  set.files.set(event.key, file);
  event.set = set;
  set.events.push(event);
  set.last = file.last = event;
  if (!isDeletion(event) && event.what !== "attributes" && !(creates(event) && event.size === 0 && !event.otherName && !event.isStaged)) {
    file.progress = "written";
  }
  if (file.progress === "written" && !leavesOpen(event)) {
    file.progress = "saved";
  }
}

// Returns the changesets { first, last, events, files, isCut }, oldest first.  The key `named` is never left out.
// `horizon` is an event that follows all missing ones, if any are missing.
export function fold(sources, named, horizon) {
  const events = sources.map(source => ({ ...source, source,
    ...(!source.isAlong && isInStage(source.otherName) ? { otherName: "", isStaged: true } : {}) }));
  const [byKey, byAuthor, revisions, interruptions] = [new Map(), new Map(), new Map(), new Map()];
  const sets = [];
  for (const event of events) {
    const author = revertStart(event) ? writerOf(event) : event.author;
    const last = byAuthor.get(author);
    event.previous = byKey.get(event.key);
    linkRename(event, byKey.get(event.otherName));
    event.burst = last && continuesBurst(last, event) ? last.burst : beginBurst(event, horizon);
    noteInBurst(event.burst, event);
    byKey.set(event.key, event);
    byAuthor.set(author, event);
  }
  byKey.forEach(markTemporary);
  for (const event of events.filter(one => one.key === named || !isLeftOut(one))) {
    revisions.set(event.revision, revisions.get(event.revision) ?? []).get(event.revision).push(event);
  }
  for (const group of revisions.values()) {
    const [{ burst, author, previous, revision }] = group;
    const [user] = author.split(" program=");
    if (!burst.set || !group.every(event => mayJoin(burst.set, event, interruptions.get(user)))) {
      if (previous?.burst !== burst) {
        interruptions.set(user, revision);
      }
      burst.isCut &&= !burst.set || burst.set.files.size > 1;
      burst.set = { first: group[0], events: [], files: new Map(), isCut: burst.isCut };
      sets.push(burst.set);
    }
    group.forEach(event => addEvent(burst.set, event));
  }
  return sets.sort((a, b) => a.last.revision - b.last.revision);
}

// The version that a changeset replaced: null if there was none, and undefined until `source.before` has been read.
export const versionBefore = ({ first }) => (creates(first) ? null : first.previous || first.source.before);

// True if only `source.before` can tell a new name from an exchange.
export const mayHideExchange = ({ first }) => mayReplace(first) && !first.isAlong && !first.partner && !first.previous;

// True if a rename brought the file from outside the list.  That counts even with equal contents, unless its author
// had also written the source, as a program does that saves through a temporary file.
export const isMovedIn = ({ last }, prefix) => !isDeletion(last) && !!last.otherName && !last.otherName.startsWith(prefix);

// The files on which the changeset had a net effect, in key order.
export const netFiles = (set, prefix, named) => [...set.files.values()].filter(file => {
  const [old, now] = [versionBefore(file), file.last];
  return isDeletion(now) ? old !== null && (!old || old.lease === "0" || now.isAlong || file.key === named)
    : (file.progress !== "unwritten" && !hasBursts(now)) || (isMovedIn(file, prefix) && !now.source.renamesOwnFile) ||
      !old || old.size !== now.size || old.sum !== now.sum || !hasSameAttributes(old, now);
}).sort((a, b) => (a.key < b.key ? -1 : 1));

function itemOf({ key, first, last, progress }, keys) {
  if (isDeletion(first) && keys.has(first.otherName) && !isDeletion(last) && keys.has(last.otherName)) {
    return { key, verb: "renamed", target: first.otherName }; // and another file was renamed into its place
  }
  if (isDeletion(last)) {
    const isRenamed = last.otherName && !last.otherName.startsWith(INTERNAL) && !last.partner?.isTemporary;
    return isRenamed ? { key, verb: "renamed", target: last.otherName } : { key, verb: "deleted" };
  }
  const keepsValue = progress === "unwritten" && last.created < first.revision;
  return { key, verb: creates(first) ? "created" : keepsValue ? ATTRIBUTES_VERB : "changed" };
}

function summary(files, show) {
  const keys = new Set(files.map(file => file.key));
  const targets = new Map(files.map(file => [file.key, itemOf(file, keys).target]));
  const groups = new Map();
  for (const item of files.filter(({ key, first }) => !creates(first) || targets.get(first.otherName) !== key).map(file => itemOf(file, keys))) {
    const names = groups.set(item.verb, groups.get(item.verb) ?? []).get(item.verb);
    const last = names.at(-1);
    if (names.length <= NAMES_MAX && last?.key.endsWith("/") && item.key.startsWith(last.key)) {
      last.below += item.key.endsWith("/") ? 0 : 1;
    } else {
      names.push({ ...item, below: 0 });
    }
  }
  return [...groups].flatMap(([verb, names], group) => [group > 0 ? "; " : "", verb,
    ...names.slice(0, NAMES_MAX).flatMap(({ key, target, below }, i) => [i > 0 ? ", " : " ", show(key),
      ...(target ? [" to ", show(target)] : []), below > 0 ? ` (${below} file${below > 1 ? "s" : ""})` : ""]),
    names.length > NAMES_MAX ? ` and ${names.length - NAMES_MAX} more` : ""]);
}

function modeChange(file, show) {
  const versions = [versionBefore(file), file.last];
  if (!versions[0] || itemOf(file, new Set()).verb !== ATTRIBUTES_VERB || !hasSameAttributes(...versions, [UID, GID, XATTRS])) {
    return null;
  }
  const [old, now] = versions.map(version => fileOf(version).mode?.toString(8).padStart(3, "0"));
  return old && now && ["changed the mode of ", show(file.key), ` (${old} to ${now})`];
}

// Returns the parts of a text such as "deleted sites/ (80 files); changed a".  show(key) renders a name.
export function description({ set, files }, show) {
  const undone = undoneNumbers(set);
  return [undone ? `undid ${undone.join("..")}: ` : "", ...(files.length === 1 && modeChange(files[0], show)) || summary(files, show)];
}
