// Puts a key back with its mode, owner and kind, and with the directories above it that are gone,
// in one transaction.  The rules are those of cmd/ctl/commands/revert.c; the record's format is in fs/core/attr_record.h.
import { DENIED, call, facts, unchanged } from "./api.js";
import { encode, nameOf } from "./bytes.js";
import { GID, MODE, NUMBER, UID, fieldsFor, fieldsOf, recordOf } from "./file.js";

const field = (key, tag) => fieldsOf(key).find(one => one.tag === tag)?.number;
const modeOf = key => field(key, MODE) ?? 0o777; // the mount's default may be anything
const isPrivate = directory => (modeOf(directory) & 0o011) !== 0o011;

// Whether a private directory lets in users that it kept out then.
function hasOpened(old, after) {
  const mode = modeOf(after);
  const differs = tag => (field(old, tag) ?? 0) !== (field(after, tag) ?? 0);
  return isPrivate(old) && ((mode & ~modeOf(old) & 0o011) !== 0 || (differs(UID) && field(after, UID) > 0) ||
    (differs(GID) && (mode >> 3 & 1) !== (mode & 1)));
}

// The inode number is the present one, or a new one: the old one may belong to a file that was renamed.
function putOf(old, now, value) {
  const fields = [...fieldsOf(now).filter(one => one.tag === NUMBER), ...fieldsFor(old, value).filter(one => one.tag !== NUMBER)];
  const attrs = recordOf(fields);
  return {
    request_put_attrs: { key: encode(old.key), value: encode(value), ignore_lease: !!now, set_attrs: true, attrs: encode(attrs) },
  };
}

// The last one is the key with a slash: if that exists, the key is its %value.
function directoriesOf(key) {
  const path = key.endsWith("/") ? key.slice(0, -1) : key + "/";
  return [...path.matchAll(/\//g)].map(slash => path.slice(0, slash.index + 1));
}

// Gives the key that value and the attributes it had at that revision, if it is still as it was seen.
// Returns { revision, warning }; revision 0: somebody else was first.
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
  const answer = await call("kv/txn", { compare, success });
  return { revision: answer.succeeded ? Number(answer.header.revision) : 0, warning };
}
