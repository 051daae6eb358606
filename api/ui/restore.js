// Restores keys with their modes, owners and kinds, and with any parent directories that were deleted, in one
// transaction.  The rules are those of cmd/history/revert_plan.c; the record's format is in lib/kv/attr_record.h.
import { DENIED, bytesAt, facts, transact, unchanged } from "./api.js";
import { encode, endOf, nameOf, shellWord } from "./bytes.js";
import { CALL, CTIME, GID, MODE, NUMBER, TIMES, UID, XATTRS, directoriesOf, fieldsFor, fieldsOf, recordOf, withTimesFor, withTrialOf } from "./file.js";
import { differOnlyInTrial, directoryExists, hasTrial, isOnlyForTrial } from "./trial.js";

const LINK = 11; // the field that marks a hard link
const SMALL = 16 << 10; // bytes of a value that is read together with others
const VERSIONS_MAX = 100;
const TRIAL_RETRIES_MAX = 10;

const field = (key, tag) => fieldsOf(key).find(one => one.tag === tag)?.number;
const modeOf = key => field(key, MODE) ?? 0o777; // the mount's default is unknown, so assume the widest mode
const isPrivate = directory => (modeOf(directory) & 0o011) !== 0o011;

// True if a directory that was private at the old revision would admit users that it excluded then.
export function hasOpened(old, after) {
  const mode = modeOf(after);
  const differs = tag => (field(old, tag) ?? 0) !== (field(after, tag) ?? 0);
  return isPrivate(old) && ((mode & ~modeOf(old) & 0o011) !== 0 || (differs(UID) && field(after, UID) > 0) ||
    (differs(GID) && (mode >> 3 & 1) !== (mode & 1)));
}

// True if the key has kept its inode, mode and owner since the old revision, and has had no other name if that matters.
async function isUnchanged(old, now, namesMatter) {
  for (let left = VERSIONS_MAX; now && left > 0; left--) {
    if (now.created !== old.created || (namesMatter && field(now, LINK) !== undefined) ||
        [NUMBER, MODE, UID, GID].some(tag => field(now, tag) !== field(old, tag))) {
      return false;
    }
    if (now.revision <= old.revision) {
      return true;
    }
    now = await facts(old.key, now.revision - 1);
  }
  return false;
}

// A field with a random inode number from 2^52 to 2^53, which is a varint of 8 bytes.
function newNumber() {
  const bytes = [...crypto.getRandomValues(new Uint8Array(8))].map((byte, i) => (i < 7 ? byte | 128 : byte & 7 | 8));
  return { bytes: String.fromCharCode(NUMBER, bytes.length, ...bytes) };
}

// The fields that a restore brings back.  It is itself a write, so it does not restore the time of an earlier one.
function restoredFields(item, fields = fieldsOf(item)) {
  const dropped = [NUMBER, CTIME, CALL, ...(field(item, CALL) % 2 === 1 ? [TIMES] : [])];
  return fields.filter(one => !dropped.includes(one.tag));
}

export function hasSameRecord(old, now) {
  const [a, b] = [old, now].map(item => recordOf(withTimesFor(withTrialOf(restoredFields(item), null), 0).filter(one => one.tag !== LINK)));
  return a === b;
}

// Uses the current inode number, or a new one, because the old number may now belong to a renamed file.
function putOf(old, now, value, isNewInode = false) {
  const number = isNewInode ? [newNumber()] : fieldsOf(now).filter(one => one.tag === NUMBER);
  // A share's attribute of a file belongs to its contents and rights, and returns with them.
  const fields = withTrialOf(restoredFields(old, fieldsFor(old, value)), old.key.endsWith("/") ? now : old);
  // Other contents get the current time, as in renew_times() of revert_plan.c.
  const isRewritten = now && (now.sum !== old.sum || now.size !== old.size);
  const attrs = recordOf([...number, ...(isRewritten ? withTimesFor(fields, ~old.sum) : fields)]);
  return {
    request_put_attrs: { key: encode(old.key), value: encode(value), ignore_lease: !!now, set_attrs: true, attrs: encode(attrs) },
  };
}

// Whoever has opened the current inode, or has another name for it, would read what is restored into it.
// `closed` has the old and current versions of the directories that were private.
async function needsNewInode({ key, old, now }, closed) {
  if (!old || !now || key.endsWith("/")) {
    return false;
  }
  if (field(now, LINK) !== undefined && [LINK, NUMBER].some(tag => field(now, tag) !== field(old, tag))) {
    return true; // the other names were never meant
  }
  const isPublic = (modeOf(old) & 0o044) === 0o044 && closed.length === 0 && field(old, UID) === field(now, UID);
  // A file's own mode protects all its names, but a directory protects only the names in it.
  const needed = (modeOf(old) & 0o044) === 0 ? [] : closed;
  return !isPublic && (await Promise.all([[old, now], ...needed].map(pair => isUnchanged(...pair, needed.length > 0)))).includes(false);
}

// Returns a warning for each of these changes that switches the release of a service (cmd/deploy/README.md).
export const releaseWarnings = changes => changes.filter(({ key, old, now }) => /^\/deploy\/[^/]+\/stable$/.test(key) && old && old.sum !== now?.sum)
  .map(({ key }) => `This changes the stable release of ${nameOf(key.split("/")[2])}, so its machines switch to the restored release at once, without stages.`);

// The transaction that takes some keys back to a revision.  A change is { key, old, now, seen }.
export class Plan {
  constructor(changes, revision) {
    this.revision = revision;
    this.selected = new Set(changes.map(change => change.key));
    this.seen = new Map(changes.map(change => [change.key, change.seen])); // the revisions that the keys must still have
    this.operations = new Map();
    this.directories = new Map();
    this.warning = "";
    this.releaseWarnings = releaseWarnings(changes);
  }

  // Resolves to a directory's old and current versions, or to null if the user may not read it.
  directory(name) {
    if (!this.directories.has(name)) {
      this.directories.set(name, Promise.all([facts(name, this.revision), facts(name)])
        .catch(error => (error.code === DENIED ? null : Promise.reject(error))));
    }
    return this.directories.get(name);
  }

  delete(key) {
    this.operations.set(key, { request_delete_range: { key: encode(key) } });
  }

  // Throws if the key's directories would expose it to more users than they did then.  Returns the old and current
  // versions of those that were private.
  async checkDirectories({ key, old }) {
    const closed = [];
    let isCovered = (modeOf(old) & (key.endsWith("/") ? 0o055 : 0o044)) === 0;
    let opened = null;
    for (const name of directoriesOf(key)) {
      const versions = await this.directory(name);
      if (!versions) {
        if (name !== "/" && name.length < key.length) {
          this.warning = ` You have no permission to read ${nameOf(name)}: if that is a directory, its mode was not restored or checked.`;
        }
        continue;
      }
      const [was, is] = versions;
      this.warning = is ? "" : this.warning; // the directories above this one still exist
      const returns = !this.selected.has(name) && (!is || isOnlyForTrial(is)) && [MODE, UID, GID].some(tag => field(was, tag) !== undefined);
      const after = returns || this.selected.has(name) ? was : is;
      if (returns) {
        this.operations.set(name, putOf(was, is, ""));
      }
      if (!this.seen.has(name) && (returns || isPrivate(was) || isPrivate(after))) {
        this.seen.set(name, is?.revision ?? 0);
      }
      if (isPrivate(was)) {
        closed.push(versions);
      }
      opened = hasOpened(was, after) ? name : opened;
      isCovered ||= !hasOpened(was, after) && (modeOf(after) & 0o011) === 0;
    }
    if (opened !== null && !isCovered) {
      throw new Error(`${nameOf(key)} was private at revision ${this.revision}, and its directory ${nameOf(opened)} is open to more ` +
        "users now. Restore the directory's mode and owner first.");
    }
    return closed;
  }

  async put(change, value) {
    const { key, old, now } = change;
    const closed = await this.checkDirectories(change);
    this.operations.set(key, putOf(old ?? { key, attrs: "", size: 0 }, now, value, await needsNewInode(change, closed)));
  }

  // Returns { revision, warning }; the revision is 0 if another client changed a key first.
  async commit(conditions = [], program = "") {
    const compare = [...conditions, ...[...this.seen].map(([key, seen]) => unchanged(key, seen))];
    const response = await transact(compare, [...this.operations.values()], { program });
    return { revision: response.succeeded ? Number(response.header.revision) : 0, warning: [this.warning, ...this.releaseWarnings].join(" ") };
  }

  // True if a share's trial may be why the commit failed.
  async hasTrial() {
    const directories = await Promise.all([...this.seen.keys()].filter(key => key.endsWith("/")).map(key => facts(key)));
    return directories.some(one => hasTrial(one) && one.revision !== this.seen.get(one.key));
  }
}

// Calls fill(plan, change) for each change, and commits the plan.  A share's trial is no conflict.
async function carryOut(changes, revision, fill, conditions, program) {
  for (let retries = 0; ; retries++) {
    const current = await Promise.all(changes.map(async change => {
      const now = change.key.endsWith("/") && (change.now?.revision ?? 0) === change.seen && await facts(change.key);
      return now && differOnlyInTrial(change.now, now) ? { ...change, now, seen: now.revision } : change;
    }));
    const plan = new Plan(current, revision);
    await Promise.all(current.map(change => fill(plan, change)));
    const done = await plan.commit(conditions, program);
    if (done.revision !== 0 || retries === TRIAL_RETRIES_MAX || !await plan.hasTrial()) {
      return done;
    }
  }
}

// Writes the value with the attributes that the key had at that revision, if the key's revision is still `seen`.
// Returns the result of Plan.commit().
export async function restore(key, revision, value, seen) {
  const [old, now] = await Promise.all([facts(key, revision), facts(key)]);
  return carryOut([{ key, old, now, seen }], revision, (plan, change) => plan.put(change, value));
}

export const revertCommand = (key, revision, flags = "") =>
  `keelfs revert ${flags}--to ${revision} ${key.startsWith("-") ? "-- " : ""}${shellWord(key || "/")}`;

export const hasLinks = item => field(item, LINK) !== undefined;
// The same for all names of a file.
export const inodeOf = ({ key, now }) => (hasLinks(now) ? field(now, NUMBER) ?? field(now, LINK) : key);
export const isRegistration = ({ old, now }) => (now ?? old).lease !== "0";

// Leaves out the keys that the restore of a folder spares, and the directories that they need.
export function withoutSpared(changes, isSpared) {
  const hasTTL = item => fieldsOf(item).some(one => one.tag === XATTRS && one.bytes.includes("user.keelfs.default_ttl"));
  const needed = new Set(changes.filter(change => change.now && isSpared(change)).flatMap(change => directoriesOf(change.key)));
  return changes.filter(change => !isSpared(change) &&
    !(needed.has(change.key) && (!change.old || (hasTTL(change.now) && !hasTTL(change.old)))));
}

// Undoes the differences { key, old, now } between `revision` and the present in one transaction, and returns the
// result of Plan.commit().  No key below a changed directory may be newer than `newest`, unless that is 0.
export function restoreAtOnce(differences, revision, newest, program) {
  const changes = differences.map(change => ({ ...change, seen: change.now?.revision ?? 0 }));
  const keepsTrial = async ({ key, now }) => key.endsWith("/") && hasTrial(now) && directoryExists(key, revision);
  const fill = async (plan, change) => (change.old ? plan.put(change, await bytesAt(change.key, revision, change.old.size <= SMALL))
    : await keepsTrial(change) ? plan.put(change, "") : plan.delete(change.key));
  // A file that was written after the comparison may rely on the mode of a directory that this deletes or changes.
  const conditions = changes.filter(({ key, now }) => newest > 0 && now && key.endsWith("/")).map(({ key }) =>
    ({ key: encode(key + "\0"), range_end: encode(endOf(key)), result: "LESS", target: "MOD", mod_revision: newest + 1 }));
  return carryOut(changes, revision, fill, conditions, program);
}
