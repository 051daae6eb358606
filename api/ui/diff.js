// Shows the differences between two values, line by line.
import { readableText } from "./bytes.js";
import { concealed, count, el, size } from "./dom.js";
import { describe, xattrsOf } from "./file.js";
import { diffArrays } from "./index.mjs"; // jsdiff

const TEXT_MAX = 1 << 20; // bytes
const SEARCH_MS = 3000; // after which a comparison gives up
const MISMATCHES_FREE = 20000; // a comparison with fewer never gives up, however slow the machine is
const LINES_MAX = 1000; // shown
const LONG_LINE = 200; // characters
const AROUND = 3;

// Returns a list of ["=", "-" or "+", line], or null if that takes too long.  The lines include their endings.
function compare(old, now) {
  const [a, b] = [old, now].map(text => text.match(/[^\n]*\n|[^\n]+/g) ?? []);
  if (a.length === 0 || b.length === 0) {
    return [...a.map(line => ["-", line]), ...b.map(line => ["+", line])];
  }
  // Debian 12's jsdiff has no limit of its own.
  const [deadline, tooSlow] = [performance.now() + SEARCH_MS, new Error()];
  let mismatches = 0;
  const comparator = (x, y) => {
    if (x !== y && ++mismatches + Math.abs(a.length - b.length) > MISMATCHES_FREE && performance.now() > deadline) {
      throw tooSlow;
    }
    return x === y;
  };
  try {
    return diffArrays(a, b, { comparator }).flatMap(({ added, removed, value }) => value.map(line => [added ? "+" : removed ? "-" : "=", line]));
  } catch (error) {
    if (error !== tooSlow) {
      throw error;
    }
    return null;
  }
}

// A changed line shows its ending if that is unusual.  A long one begins shortly before it differs from `other`.
function lineText(sign, line, other = "") {
  let same = 0;
  while (same < line.length && line[same] === other[same]) {
    same++;
  }
  const text = (same > LONG_LINE ? "…" + line.slice(same - LONG_LINE / 4) : line).replace(/\n$/, "");
  return sign === "=" ? text.slice(0, LONG_LINE).replace(/\r$/, "") + (text.length > LONG_LINE ? "…" : "")
    : text.replaceAll("\r", "␍") + (line.endsWith("\n") ? "" : " (no final newline)");
}

// Compares the attributes and values of two revisions of a key.  Either is null if the key did not exist.
export function difference(old, now) {
  const [a, b] = [old, now].map(item => item && describe(item));
  const values = () => valueDifference(old?.value ?? null, now?.value ?? null);
  return el("div", {}, a && b && a !== b ? el("p.attributes", {}, `Attributes changed from “${a}” to “${b}”.`) : null,
    a && b && xattrsOf(old) !== xattrsOf(now) ? el("p.attributes", {}, "Extended attributes changed.") : null,
    old?.value === null || now?.value === null ? el("p.empty", {}, "The values are too large to compare.")
      : (old?.isSecret || now?.isSecret) && old?.value !== now?.value ? concealed("difference", values) : values());
}

function valueDifference(old, now) {
  if (old === now) {
    return el("p.empty", {}, "The values are identical.");
  }
  const [a, b] = [old ?? "", now ?? ""].map(v => (v.length > TEXT_MAX ? null : readableText(v)));
  if (a === null || b === null) {
    return el("p.empty", {}, `The values are binary or too large to compare: ${
      old === null ? "none" : size(old.length)} before, ${now === null ? "none" : size(now.length)} after.`);
  }
  const all = compare(a, b);
  if (!all) {
    return el("p.wrong", {}, "The comparison gave up, because the values differ in too many lines. Use 'keelfs diff'.");
  }
  const endsDiffer = old !== null && now !== null && a.endsWith("\n") !== b.endsWith("\n");
  const near = new Set();
  all.forEach(([sign], i) => {
    for (let n = i - AROUND; sign !== "=" && n <= i + AROUND; n++) {
      near.add(n);
    }
  });
  const rows = [];
  let [left, isCut] = [0, false];
  const skipped = () => left > 0 && rows.push(el("div.skipped", {}, `${count(left, "unchanged line")}`));
  let [oldNumber, newNumber] = [0, 0];
  all.forEach(([sign, line], i) => {
    const numbers = { "data-old": sign === "+" ? "" : ++oldNumber, "data-new": sign === "-" ? "" : ++newNumber };
    if (!near.has(i) || rows.length >= LINES_MAX) {
      left++;
      isCut ||= sign !== "=";
      return;
    }
    skipped();
    left = 0;
    const [otherSign, other] = all[sign === "-" ? i + 1 : i - 1] ?? [];
    const text = lineText(sign, endsDiffer ? line : line.replace(/\n?$/, "\n"), sign !== "=" && otherSign === (sign === "-" ? "+" : "-") ? other : "");
    rows.push(el(`${{ "-": "del", "+": "ins", "=": "div" }[sign]}.line`, numbers,
      el("span.sign", {}, sign === "=" ? " " : sign), text || " "));
  });
  const [removed, added] = ["-", "+"].map(wanted => all.filter(([sign]) => sign === wanted).length);
  isCut || skipped();
  const element = el(".diff", { role: "group", "aria-label": "Difference" }, isCut
    ? el("div.skipped", {}, `${count(removed, "line")} removed and ${added.toLocaleString("en")} added. Only the first are shown; 'keelfs diff' prints all.`)
    : null, rows);
  element.style.setProperty("--digits", String(Math.max(oldNumber, newNumber)).length);
  return element;
}
