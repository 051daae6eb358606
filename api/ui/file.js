// A key as a mount shows it: kind, mode and owner.  The record's format is in docs/internals/FORMATS.md.
import { DENIED, call, facts, valueAt } from "./api.js";
import { decode, nameOf } from "./bytes.js";
import { mayRead } from "./session.js";

const FORMAT = "\x01";
const MODE = 2, UID = 3, GID = 4, KIND = 6, XATTRS = 8;
export const TIMES = 5, CTIME = 9, CALL = 10;
const HARD_LINK = 11;
const TRIAL = "user.keelfs-trial."; // lib/kv/trial.h
const LINK = 10;
const LINK_MAX = 4095;
const KINDS = new Map([[1, ["p", "named pipe"]], [2, ["c", "character device"]], [6, ["b", "block device"]],
  [LINK, ["l", "symbolic link"]], [12, ["s", "socket"]]]);

function varint(bytes, at) {
  let value = 0;
  for (let unit = 1; at < bytes.length; unit *= 128) {
    const byte = bytes.charCodeAt(at++);
    value += (byte & 127) * unit;
    if (byte < 128) {
      break;
    }
  }
  return [value, at];
}

// { tag, number, bytes } for each field of the key's record; none if the record is damaged.
function fieldsOf(item) {
  const record = item?.attrs.startsWith(FORMAT) ? item.attrs : "";
  const fields = [];
  for (let at = 1; at < record.length;) {
    const [tag, afterTag] = varint(record, at);
    const [size, begin] = varint(record, afterTag);
    if (!(begin + size <= record.length)) {
      return [];
    }
    fields.push({ tag, number: varint(record, begin)[0], bytes: record.slice(at, begin + size) });
    at = begin + size;
  }
  return fields;
}

export const hasLinks = item => fieldsOf(item).some(one => one.tag === HARD_LINK);
export const recordOf = fields => (fields.length > 0 ? FORMAT + fields.map(one => one.bytes).join("") : "");

// { name, value, encoded } for each extended attribute (lib/kv/xattr_codec.h).
function xattrsIn(fields) {
  const bytes = fields.find(one => one.tag === XATTRS)?.bytes ?? "";
  const xattrs = [];
  for (let at = varint(bytes, 1)[1]; at < bytes.length;) {
    const [nameSize, name] = varint(bytes, at);
    const [size, value] = varint(bytes, name + nameSize);
    const end = value + Math.max(0, size - 1);
    xattrs.push({ name: bytes.slice(name, name + nameSize), value: bytes.slice(value, end), encoded: bytes.slice(at, end) });
    at = end;
  }
  return xattrs;
}

export const trialOf = item => xattrsIn(fieldsOf(item)).filter(({ name }) => name.startsWith(TRIAL)).map(one => one.encoded).join("");

// The encoded extended attributes, without those of a share's trial.
export const xattrsOf = item => xattrsIn(fieldsOf(item)).filter(({ name }) => !name.startsWith(TRIAL)).map(one => one.encoded).join("");

const u32 = n => String.fromCharCode(n & 255, n >>> 8 & 255, n >>> 16 & 255, n >>> 24);

export function crc32c(bytes) {
  let sum = ~0;
  for (let i = 0; i < bytes.length; i++) {
    sum ^= bytes.charCodeAt(i);
    for (let bit = 0; bit < 8; bit++) {
      sum = sum >>> 1 ^ (sum & 1 ? 0x82f63b78 : 0);
    }
  }
  return ~sum >>> 0;
}

// { letter, kind, isLink, isSpecial, mode, uid, gid }; the last three are undefined where the mount's default applies.
export function fileOf(item) {
  let fields = fieldsOf(item);
  const isDirectory = item.key.endsWith("/") && (item.isFolder || item.size === 0);
  let kind = isDirectory ? undefined : fields.find(one => one.tag === KIND);
  // The kind belongs to one value.  With any other value the key is a regular file without attributes.
  if (kind && !(kind.bytes.endsWith(u32(item.sum)) && (kind.number === LINK) === (item.size > 0) && item.size <= LINK_MAX)) {
    [fields, kind] = [[], undefined];
  }
  const [mode, uid, gid] = [MODE, UID, GID].map(tag => fields.find(one => one.tag === tag)?.number);
  const [letter, name] = KINDS.get(kind?.number) ?? (isDirectory ? ["d", "directory"] : ["-", "file"]);
  const isLink = letter === "l";
  return { letter, kind: name, isLink, isSpecial: !"-dl".includes(letter), mode: isLink ? 0o777 : mode > 0o7777 ? undefined : mode, uid, gid };
}

// Lists the key's parent directories.  For a file, the last is the key plus "/": if that exists, the key is its %value.
export function directoriesOf(key) {
  const path = key.endsWith("/") ? key.slice(0, -1) : key + "/";
  return [...path.matchAll(/\//g)].map(slash => path.slice(0, slash.index + 1));
}

// Like valueAt().  Also sets isSecret if the mode of the file or of a directory above it admits only the owner.
export async function fileAt(key, revision = 0) {
  const lacks = (item, bits) => !!item && ((fileOf(item).mode ?? 0o777) & bits) === 0;
  const directoryAt = name => facts(name, revision).catch(error => {
    if (error.code !== DENIED) {
      throw error;
    }
  });
  const [item, ...directories] = await Promise.all([valueAt(key, revision),
    ...directoriesOf(key).filter(mayRead).map(directoryAt)]);
  return item && { ...item, isSecret: lacks(item, 0o044) || directories.some(one => lacks(one, 0o011)) };
}

// The fields of the item's record, adjusted so that a link is still a link with the new value.
export function fieldsFor(item, value) {
  if (!item || !fileOf(item).isLink || crc32c(value) === item.sum) {
    return fieldsOf(item);
  }
  if (value === "" || value.length > LINK_MAX || value.includes("\0")) {
    throw new Error(`A link target must have 1 to ${LINK_MAX} bytes and no NUL byte.`);
  }
  return fieldsOf(item).filter(one => ![TIMES, CTIME, CALL].includes(one.tag))
    .map(one => (one.tag === KIND ? { ...one, bytes: one.bytes.slice(0, -4) + u32(crc32c(value)) } : one));
}

// The mode as `ls -l` prints it.
export function modeText({ letter, mode }) {
  if (mode === undefined) {
    return "default";
  }
  return letter + [[6, 0o4000, "Ss"], [3, 0o2000, "Ss"], [0, 0o1000, "Tt"]].map(([shift, special, letters]) => {
    const bits = mode >> shift;
    return (bits & 4 ? "r" : "-") + (bits & 2 ? "w" : "-") + (mode & special ? letters : "-x")[bits & 1];
  }).join("");
}

// The member's accounts by name ID.  Names that share an ID identify nobody.
const names = { users: new Map(), groups: new Map() };
const [NAME_ID_FIRST, NAME_ID_COUNT] = [2010000000, 130000000];

// Only the role root may ask.  Without an answer, owners are shown as numbers.
export async function learnAccounts(attempts = 10) {
  const found = await call("maintenance/overview", { accounts: true }, { local: true, quiet: true }).catch(() => ({}));
  if (found.pending && attempts > 1) {
    await new Promise(resolve => setTimeout(resolve, 20));
    return learnAccounts(attempts - 1);
  }
  for (const [kind, byId] of Object.entries(names)) {
    for (const name of new Set((found[kind] ?? []).map(decode))) {
      const id = NAME_ID_FIRST + crc32c(name) % NAME_ID_COUNT;
      byId.set(id, byId.has(id) ? undefined : nameOf(name));
    }
  }
}

export const ownerText = ({ uid, gid }) => (uid === undefined && gid === undefined ? "default"
  : `${names.users.get(uid) ?? uid ?? "default"}:${names.groups.get(gid) ?? gid ?? "default"}`);

// For example "file, mode 0640 (-rw-r-----), owner 33:33".
export function describe(item) {
  const file = fileOf(item);
  const mode = file.mode === undefined ? "default mode" : `mode ${file.mode.toString(8).padStart(4, "0")} (${modeText(file)})`;
  const owner = ownerText(file) === "default" ? "default owner" : `owner ${ownerText(file)}`;
  return [file.kind, file.isLink ? null : mode, owner].filter(Boolean).join(", ");
}

// Appends " → target" to the element if the item is a link.
export function showTarget(element, item) {
  if (!item.isFolder && fileOf(item).isLink) {
    valueAt(item.key).then(now => now && fileOf(now).isLink && element.append(` → ${nameOf(now.value)}`),
      () => element.append(" → ?"));
  }
  return element;
}
