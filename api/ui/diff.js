// Shows the differences between two values, line by line.
import { textOf } from "./bytes.js";
import { concealed, count, el, size } from "./dom.js";
import { XATTRS, describe, hasSameAttributes } from "./file.js";

const TEXT_MAX = 1 << 20; // bytes
const CELLS_MAX = 4e6; // in the longest-common-subsequence table
const LINES_MAX = 1000; // shown
const AROUND = 3;

// Returns a list of ["=", "-" or "+", line].  The diff is minimal unless that would exceed CELLS_MAX.
export function compare(old, now) {
  let begin = 0;
  let end = 0;
  while (begin < old.length && begin < now.length && old[begin] === now[begin]) {
    begin++;
  }
  while (end < old.length - begin && end < now.length - begin && old.at(-1 - end) === now.at(-1 - end)) {
    end++;
  }
  const a = old.slice(begin, old.length - end);
  const b = now.slice(begin, now.length - end);
  const lines = old.slice(0, begin).map(line => ["=", line]);
  if (a.length * b.length > CELLS_MAX) {
    lines.push(...a.map(line => ["-", line]), ...b.map(line => ["+", line]));
  } else {
    const width = b.length + 1;
    const same = new Uint32Array((a.length + 1) * width); // lines that a[i..] and b[j..] have in common
    for (let i = a.length - 1; i >= 0; i--) {
      for (let j = b.length - 1; j >= 0; j--) {
        same[i * width + j] = a[i] === b[j] ? same[(i + 1) * width + j + 1] + 1
          : Math.max(same[(i + 1) * width + j], same[i * width + j + 1]);
      }
    }
    for (let i = 0, j = 0; i < a.length || j < b.length;) {
      if (i < a.length && j < b.length && a[i] === b[j]) {
        lines.push(["=", a[i++]]);
        j++;
      } else if (j === b.length || (i < a.length && same[(i + 1) * width + j] >= same[i * width + j + 1])) {
        lines.push(["-", a[i++]]);
      } else {
        lines.push(["+", b[j++]]);
      }
    }
  }
  return [...lines, ...old.slice(old.length - end).map(line => ["=", line])];
}

const linesOf = text => (text === "" ? [] : text.replace(/\n$/, "").split("\n"));

// Compares the attributes and values of two revisions of a key.  Either is null if the key did not exist.
export function difference(old, now) {
  const [a, b] = [old, now].map(item => item && describe(item));
  const values = () => valueDifference(old?.value ?? null, now?.value ?? null);
  return el("div", {}, a && b && a !== b ? el("p.attributes", {}, `Attributes changed from “${a}” to “${b}”.`) : null,
    a && b && !hasSameAttributes(old, now, [XATTRS]) ? el("p.attributes", {}, "Extended attributes changed.") : null,
    old?.value === null || now?.value === null ? el("p.empty", {}, "The values are too large to compare.")
      : (old?.isSecret || now?.isSecret) && old?.value !== now?.value ? concealed("difference", values) : values());
}

function valueDifference(old, now) {
  if (old === now) {
    return el("p.empty", {}, "The values are identical.");
  }
  const [a, b] = [old ?? "", now ?? ""].map(v => (v.length > TEXT_MAX ? null : textOf(v)));
  if (a === null || b === null) {
    return el("p.empty", {}, `The values are binary or too large to compare: ${
      old === null ? "none" : size(old.length)} before, ${now === null ? "none" : size(now.length)} after.`);
  }
  const all = compare(linesOf(a), linesOf(b));
  const near = new Set();
  all.forEach(([sign], i) => {
    for (let n = i - AROUND; sign !== "=" && n <= i + AROUND; n++) {
      near.add(n);
    }
  });
  const rows = [];
  let left = 0;
  const skipped = () => left > 0 && rows.push(el("div.skipped", {}, `${count(left, "unchanged line")}`));
  all.forEach(([sign, line], i) => {
    if (!near.has(i)) {
      left++;
      return;
    }
    skipped();
    left = 0;
    rows.push(el(`${{ "-": "del", "+": "ins", "=": "div" }[sign]}.line`, {},
      el("span.sign", {}, sign === "=" ? " " : sign), line.slice(0, 5000) || " "));
  });
  skipped();
  if (a.endsWith("\n") !== b.endsWith("\n") && old !== null && now !== null) {
    rows.push(el("div.skipped", {}, b.endsWith("\n") ? "final newline added" : "final newline removed"));
  }
  const more = rows.length - LINES_MAX;
  return el(".diff", { role: "group", "aria-label": "Difference" }, rows.slice(0, LINES_MAX),
    more > 0 ? el("div.skipped", {}, `${count(more, "more line")}`) : null);
}
