// Keys and values are strings of bytes: one character each, 0 to 255, in their order.

export const INTERNAL = "\0keelfs/"; // what mounts keep beside the files
export const encode = btoa;
export const decode = text => atob(text || "");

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

// The text, or null: it is none.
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

// A name for people: what could not be seen, or would move its neighbours, is written out.
export function nameOf(bytes) {
  const text = textOf(bytes);
  if (text === null) {
    return bytes.replace(/[^\x20-\x7e]/g, c => "\\x" + c.charCodeAt(0).toString(16).padStart(2, "0"));
  }
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, c => "\\u{" + c.codePointAt(0).toString(16) + "}");
}

// The end of all keys that begin with it.
export function endOf(prefix) {
  const rest = prefix.replace(/\xff+$/, "");
  return rest === "" ? "\0" : rest.slice(0, -1) + String.fromCharCode(rest.charCodeAt(rest.length - 1) + 1);
}

export const isIn = (key, from, end) => key >= from && (end === "\0" || key < end);

// The address of a key on this page, and back.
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
