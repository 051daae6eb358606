// Keys and values are byte strings: one character from 0 to 255 per byte, so they sort in byte order.

export const INTERNAL = "\0keelfs/"; // the prefix of the mounts' internal keys
export const encode = btoa;
export const decode = text => atob(text || "");
export const fromHex = text => text.replace(/../g, digits => String.fromCharCode(parseInt(digits, 16)));

export function bytesOf(text) {
  const data = new TextEncoder().encode(text);
  let bytes = "";
  for (let at = 0; at < data.length; at += 8192) {
    bytes += String.fromCharCode(...data.subarray(at, at + 8192));
  }
  return bytes;
}

export function arrayOf(bytes) {
  const data = new Uint8Array(bytes.length);
  for (let i = 0; i < bytes.length; i++) {
    data[i] = bytes.charCodeAt(i);
  }
  return data;
}

// Decodes the bytes as text, or returns null if they are binary.
export function textOf(bytes) {
  if (bytes.includes("\0")) {
    return null;
  }
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(arrayOf(bytes));
  } catch {
    return null;
  }
}

const escaped = byte => "\\x" + byte.charCodeAt(0).toString(16).padStart(2, "0");

// Like textOf(), but also accepts text in another encoding, such as Latin-1.  A byte that is not UTF-8 becomes "\xe4".
export function readableText(bytes) {
  const text = textOf(bytes);
  if (text !== null || /[\0-\x08\x0e-\x1a\x1c-\x1f]/.test(bytes)) {
    return text;
  }
  return bytes.replace(/[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[\x80-\xff]/g,
    part => (part.length > 1 && textOf(part)) || [...part].map(escaped).join(""));
}

// Formats a key for display, escaping characters that are invisible or would reorder the surrounding text.
// A space is invisible at the end of a name.
export function nameOf(bytes) {
  const text = textOf(bytes);
  if (text === null) {
    return bytes.replace(/[^\x20-\x7e]/g, escaped);
  }
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]|\p{Zs}(?=\/|$)/gu, c => "\\u{" + c.codePointAt(0).toString(16) + "}");
}

// Returns the range end that selects all keys with this prefix.
export function endOf(prefix) {
  const rest = prefix.replace(/\xff+$/, "");
  return rest === "" ? "\0" : rest.slice(0, -1) + String.fromCharCode(rest.charCodeAt(rest.length - 1) + 1);
}

export const isIn = (key, from, end) => key >= from && (end === "\0" || key < end);

// Convert a key to a URL fragment of this page, and back.
export const linkTo = (key, kind = "keys") =>
  `#/${kind}/` + key.replace(/[^\w\-.~/:@!$&'()*+,;=]/g, c => "%" + c.charCodeAt(0).toString(16).padStart(2, "0"));
export const fromLink = text =>
  text.replace(/%([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));

export function dump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const part = [...bytes.slice(at, at + 16)];
    const digits = part.map(c => c.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");
    const letters = part.map(c => (c >= " " && c <= "~" ? c : ".")).join("");
    lines.push(at.toString(16).padStart(6, "0") + "  " + digits.padEnd(49) + letters);
  }
  return lines.join("\n");
}
