// Restores a key with its mode, owner and kind, and with any parent directories that were deleted,
// in one transaction.  The rules are those of cmd/ctl/commands/revert.c; the record's format is in fs/core/attr_record.h.
import { DENIED, call, facts, unchanged } from "./api.js";
import { encode, nameOf } from "./bytes.js";
import { GID, MODE, NUMBER, UID, fieldsFor, fieldsOf, recordOf } from "./file.js";

const field = (key, tag) => fieldsOf(key).find(one => one.tag === tag)?.number;
const modeOf = key => field(key, MODE) ?? 0o777; // the mount's default is unknown, so assume the widest mode
const isPrivate = directory => (modeOf(directory) & 0o011) !== 0o011;

// True if a directory that was private at the old revision would admit users that it excluded then.
function hasOpened(old, after) {
  const mode = modeOf(after);
  const differs = tag => (field(old, tag) ?? 0) !== (field(after, tag) ?? 0);
  return isPrivate(old) && ((mode & ~modeOf(old) & 0o011) !== 0 || (differs(UID) && field(after, UID) > 0) ||
    (differs(GID) && (mode >> 3 & 1) !== (mode & 1)));
}

// Uses the current inode number, or a new one, because the old number may now belong to a renamed file.
function putOf(old, now, value) {
  const fields = [...fieldsOf(now).filter(one => one.tag === NUMBER), ...fieldsFor(old, value).filter(one => one.tag !== NUMBER)];
  const attrs = recordOf(fields);
  return {
    request_put_attrs: { key: encode(old.key), value: encode(value), ignore_lease: !!now, set_attrs: true, attrs: encode(attrs) },
  };
}

// Lists the key's parent directories.  For a file, the last is the key plus "/": if that exists, the key is its %value.
function directoriesOf(key) {
  const path = key.endsWith("/") ? key.slice(0, -1) : key + "/";
  return [...path.matchAll(/\//g)].map(slash => path.slice(0, slash.index + 1));
}

// Writes the value with the attributes that the key had at that revision, if the key's revision is still `seen`.
// Returns { revision, warning }; the revision is 0 if another client changed the key first.
export async function restore(key, revision, value, seen) {
  const [old, now] = await Promise.all([facts(key, revision), facts(key)]);
  const compare = [unchanged(key, seen)];
  const success = [putOf(old ?? { key, attrs: "", size: 0 }, now, value)];
  let isCovered = (modeOf(old) & (key.endsWith("/") ? 0o055 : 0o044)) === 0;
  let opened = null;
  let warning = "";
  for (const name of directoriesOf(key)) {
    let was, is;
    try {
      [was, is] = await Promise.all([facts(name, revision), facts(name)]);
    } catch (error) {
      if (error.code !== DENIED) {
        throw error;
      }
      if (name.length < key.length) {
        warning = ` You have no permission to read ${nameOf(name)}: if that is a directory, its mode was not restored or checked.`;
      }
      continue;
    }
    const returns = !is && [MODE, UID, GID].some(tag => field(was, tag) !== undefined);
    const after = returns ? was : is;
    if (returns) {
      success.push(putOf(was, is, ""));
    }
    if (returns || isPrivate(was) || isPrivate(after)) {
      compare.push(unchanged(name, is?.revision ?? 0));
    }
    opened = hasOpened(was, after) ? name : opened;
    isCovered ||= !hasOpened(was, after) && (modeOf(after) & 0o011) === 0;
  }
  if (opened !== null && !isCovered) {
    throw new Error(`This key was private at revision ${revision}, and its directory ${nameOf(opened)} is open to more ` +
      "users now. Restore the directory's mode and owner first.");
  }
  const response = await call("kv/txn", { compare, success });
  return { revision: response.succeeded ? Number(response.header.revision) : 0, warning };
}
