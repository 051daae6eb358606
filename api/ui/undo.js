// Compares a folder with its past, and restores it.
import { decode, nameOf } from "./bytes.js";
import { snapshot } from "./current.js";
import { difference } from "./diff.js";
import { ask, author, button, count, el, field, fill, notice, time, timeText } from "./dom.js";
import { fileAt } from "./file.js";
import { authorsBetween, revisionAt } from "./past.js";
import { mayWrite } from "./session.js";
import { messageElements, readingTask, writingTask } from "./tasks.js";
import { revert } from "./value.js";

const AUTHORS_SHOWN = 5; // for each key
const HOUR = 3600000; // ms
const SHORTCUTS = [["An hour ago", HOUR], ["A day ago", 24 * HOUR], ["A week ago", 7 * 24 * HOUR]];

// `old` and `now` are the key's revisions, or 0 where it did not exist.
// `past` has the compared revisions `before` and `after`, and isCurrent if `after` was the newest.
function row(change, past, authors = new Map()) {
  const { key, old, now } = change;
  const what = !old ? "created" : !now ? "deleted" : "changed";
  const body = el("div");
  const show = async () => {
    const [a, b] = await Promise.all([old && fileAt(key, past.before), now && fileAt(key, past.after)]);
    fill(body, difference(a || null, b || null), old && past.isCurrent && mayWrite(key)
      ? el(".actions", {}, button("Restore", async event => {
        event.target.disabled = true;
        event.target.disabled = await revert(key, old, past.after, past.before);
      }, { "aria-label": `Restore ${nameOf(key)} to revision ${old}` })) : null);
  };
  const ontoggle = () => {
    body.hidden = !details.open;
    if (details.open && body.childElementCount === 0) {
      show().catch(error => notice(error.message));
    }
  };
  const details = el("details", { ontoggle },
    el("summary", {}, el(`span.what.${what}`, {}, what), " ", el("bdi.key", {}, nameOf(key)),
      change.has_lease ? el("span.how", {}, " (has a lease)") : null));
  const newest = [...authors].sort((a, b) => Number(b[1]) - Number(a[1]));
  return el("li", {}, details, newest.slice(0, AUTHORS_SHOWN).map(([text, ns]) => el(".by", {}, el("span.when", {}, time(ns, "full")), author(text))),
    newest.length > AUTHORS_SHOWN ? el("span.author", {}, `and ${count(newest.length - AUTHORS_SHOWN, "earlier author")}`) : null, body);
}

async function confirmRestore(folder, range, found, past, result) {
  const done = await ask("Restore this folder?", [el("p.key", {}, nameOf(folder) || "All keys"),
    el("p", {}, `This restores ${count(found.restored, "key")} and deletes ${count(found.deleted, "key")}, in ${
      found.is_atomic ? "one revision" : "several revisions, which other clients see one by one"}.`),
    el("p.wrong", {}, messageElements(found.messages))],
  "Restore", showProgress => {
    showProgress("Restoring…");
    return writingTask({ action: "RESTORE", to: past.before, compared: past.after }, range, showProgress);
  });
  if (done) {
    // Nothing is left to write if an earlier attempt has only lost its response.
    const outcome = done.revision ? `Restored ${count(done.keys, "key")} as revision ${done.revision}.` : "The keys are restored already.";
    const isWhole = done.keys >= found.restored + found.deleted;
    fill(result, el("p", {}, `${outcome} To undo that, restore revision ${isWhole ? done.began_at : past.after}.`),
      el("p.wrong", {}, messageElements(done.messages)));
  }
}

// The button that restores all the differences, or the reason why there is none.
function restoreControl(found, restore) {
  const { spared, reports, restored, deleted } = found;
  return [
    spared > 0 ? el("p.state", {}, `A restore leaves ${count(spared, "key")} with a lease alone, because running programs own such keys.`) : null,
    reports > 0 ? el("p.state", {}, `A restore leaves ${count(reports, "report of an agent", "reports of agents")} alone.`) : null,
    !found.differences.every(({ key, has_lease: hasLease }) => hasLease || mayWrite(key)) ? el("p.state", {}, "You cannot write all of these keys.")
      : restored + deleted === 0 ? null : el(".actions", {}, button(`Restore ${count(restored + deleted, "key")}`, restore, { class: "main" })),
  ];
}

// Returns the section's element, and a function that proposes a revision until the user chooses.
export function undoSection(folder, from, end) {
  const when = el("input", { type: "datetime-local", step: "1", oninput: () => (before.value = "") });
  const before = el("input", { type: "number", min: "1", inputmode: "numeric", oninput: () => (when.value = "") });
  const after = el("input", { type: "number", min: "1", inputmode: "numeric", placeholder: "current" });
  const results = el("div", { "aria-live": "polite" });

  const compareInto = async result => {
    if (!when.value && !before.value) {
      throw new Error("Choose a time or a revision.");
    }
    const first = when.value ? await revisionAt(from, end, new Date(when.value)) : Number(before.value);
    if (first === null) {
      fill(result, el("p.state", {}, "Nothing has changed since then."));
      return;
    }
    before.value = first;
    const found = await readingTask({ action: "COMPARE", to: first, compared: Number(after.value) }, { from, end });
    const past = { before: first, after: found.compared, isCurrent: !Number(after.value) };
    const differences = found.differences = found.differences.map(change => ({ ...change, key: decode(change.key) }));
    const { authors, isWhole } = await authorsBetween(from, end, Math.min(first, past.after), Math.max(first, past.after));
    const parts = [el("p.state", {}, found.count === 0 ? "No differences."
      : found.count > differences.length ? `The first ${differences.length} of ${count(found.count, "key")} that differ:`
        : `${count(found.count, "key")} ${found.count === 1 ? "differs" : "differ"} from revision ${first}:`),
    el("ol.differences", {}, differences.map(change => row(change, past, authors.get(change.key)))),
    isWhole ? null : el("p.state", {}, "There are too many changes to list all their authors. The later ones are missing."),
    past.isCurrent ? restoreControl(found, () => confirmRestore(folder, { from, end }, found, past, result)) : null].flat();
    const isAffected = ({ key, revision }) => revision > past.after && key.startsWith(folder);
    fill(result, past.isCurrent ? snapshot(parts, isAffected, "The folder may have changed since. Compare again.") : parts);
  };
  // Each comparison has an element of its own, so that a slow one cannot replace a later one.
  const compare = event => {
    event.preventDefault();
    const result = el("div", {}, el("p.state", {}, "Comparing…"));
    fill(results, result);
    compareInto(result).catch(error => fill(result, el("p.wrong", {}, error.message)));
  };
  const shortcut = ([label, ms]) => button(label, event => {
    when.value = timeText(new Date(Date.now() - ms));
    before.value = after.value = "";
    compare(event);
  });
  const element = el("section", {}, el("h3", {}, "Compare and restore"),
    el(".actions", {}, SHORTCUTS.map(shortcut)),
    el("form.compare", { onsubmit: compare }, field("From time", when), field("From revision", before), field("To revision", after),
      el("button", { type: "submit" }, "Compare")), results);
  let isSuggested = false;
  const suggest = revision => {
    before.value ||= when.value || isSuggested ? "" : revision;
    isSuggested = true;
  };
  return { element, suggest };
}
