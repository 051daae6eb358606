// Compares a folder with its past, and restores it.
import { range } from "./api.js";
import { fitsOneRevision, obstacleIn, restoreAll } from "./batches.js";
import { nameOf } from "./bytes.js";
import { snapshot } from "./current.js";
import { difference } from "./diff.js";
import { ask, author, button, count, el, field, fill, notice, time, timeText } from "./dom.js";
import { fileAt } from "./file.js";
import { selectsReports } from "./live.js";
import { authorsBetween, differences, revisionAt } from "./past.js";
import { isRegistration, releaseWarnings, revertCommand, withoutSpared } from "./restore.js";
import { mayWrite } from "./session.js";
import { revert } from "./value.js";

const SHOWN = 200; // differences
const FOUND_MAX = 100000; // differences that the page restores
const AUTHORS_SHOWN = 5; // for each key
const HOUR = 3600000; // ms
const SHORTCUTS = [["An hour ago", HOUR], ["A day ago", 24 * HOUR], ["A week ago", 7 * 24 * HOUR]];

// `past` has the compared revisions `before` and `after`, and isCurrent if `after` was the newest.
function row(change, past, authors = new Map()) {
  const { key, old, now } = change;
  const what = !old ? "created" : !now ? "deleted" : "changed";
  const body = el("div");
  const show = async () => {
    const [a, b] = await Promise.all([old && fileAt(key, past.before), now && fileAt(key, past.after)]);
    fill(body, difference(a ?? null, b ?? null), old && past.isCurrent && mayWrite(key)
      ? el(".actions", {}, button("Restore", async event => {
        event.target.disabled = true;
        notice(await revert(key, old.revision, now?.revision ?? 0, past.before));
      }, { "aria-label": `Restore ${nameOf(key)} to revision ${old.revision}` })) : null);
  };
  const ontoggle = () => {
    body.hidden = !details.open;
    if (details.open && body.childElementCount === 0) {
      show().catch(error => notice(error.message));
    }
  };
  const details = el("details", { ontoggle },
    el("summary", {}, el(`span.what.${what}`, {}, what), " ", el("bdi.key", {}, nameOf(key)),
      isRegistration(change) ? el("span.how", {}, " (has a lease)") : null));
  const newest = [...authors].sort((a, b) => Number(b[1]) - Number(a[1]));
  return el("li", {}, details, newest.slice(0, AUTHORS_SHOWN).map(([text, ns]) => el(".by", {}, el("span.when", {}, time(ns, "full")), author(text))),
    newest.length > AUTHORS_SHOWN ? el("span.author", {}, `and ${count(newest.length - AUTHORS_SHOWN, "earlier author")}`) : null, body);
}

const commandFor = (folder, past) => revertCommand(folder, past.before, "--prefix --non-atomic ");

async function confirmRestore(folder, changes, past, result) {
  const deleted = changes.filter(change => !change.old).length;
  const done = await ask("Restore this folder?", [el("p.key", {}, nameOf(folder) || "All keys"),
    el("p", {}, `This restores ${count(changes.length - deleted, "key")} and deletes ${count(deleted, "key")}, in ${
      fitsOneRevision(changes) ? "one revision" : "several revisions, which other clients see one by one"}.`),
    ...releaseWarnings(changes).map(text => el("p.wrong", {}, text))],
  "Restore", showProgress => restoreAll(changes, past.before, past.after, { command: commandFor(folder, past), showProgress }));
  if (done) {
    fill(result, el("p", {}, `Restored ${count(changes.length, "key")} as revision ${done.revision}. ` +
      `To undo that, restore revision ${fitsOneRevision(changes) ? done.revision - 1 : past.after}.${done.warning}`));
  }
}

// The button that restores all the differences, or the reason why there is none.
function restoreControl(folder, found, past, result) {
  const isSparedReport = ({ key, now }) => now && /^\/deploy\/[^/]+\/machines\/[^/]+$/.test(key) && !selectsReports(folder);
  const changes = withoutSpared(found, change => isRegistration(change) || isSparedReport(change));
  const reports = found.filter(isSparedReport).length;
  const spared = found.filter(isRegistration).length;
  const obstacle = found.length > FOUND_MAX ? `The page restores at most ${count(FOUND_MAX, "key")}.` : obstacleIn(changes);
  const why = obstacle ? [obstacle, " Run: ", el("code.command", {}, commandFor(folder, past))]
    : changes.every(change => mayWrite(change.key)) ? null : "You cannot write all of these keys.";
  return [
    spared > 0 ? el("p.state", {}, `A restore leaves ${count(spared, "key")} with a lease alone, because running programs own such keys.`) : null,
    reports > 0 ? el("p.state", {}, `A restore leaves ${count(reports, "report of an agent", "reports of agents")} alone.`) : null,
    why ? el("p.state", {}, why) : changes.length === 0 ? null : el(".actions", {},
      button(`Restore ${count(changes.length, "key")}`, () => confirmRestore(folder, changes, past, result), { class: "main" })),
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
    // This read also fails if the revision is compacted or in the future.
    const { revision: newest } = await range(from, end, { scan: true, limit: 1, revision: first });
    const past = { before: first, after: Number(after.value) || newest, isCurrent: !after.value };
    const found = [];
    for await (const change of differences(from, end, past.before, past.after)) {
      if (found.push(change) > (past.isCurrent ? FOUND_MAX : SHOWN)) {
        break;
      }
    }
    const { authors, isWhole } = await authorsBetween(from, end, Math.min(first, past.after), Math.max(first, past.after));
    const parts = [el("p.state", {}, found.length === 0 ? "No differences." : found.length > SHOWN ? `The first ${count(SHOWN, "key")} that differ:`
      : `${count(found.length, "key")} ${found.length === 1 ? "differs" : "differ"} from revision ${first}:`),
    el("ol.differences", {}, found.slice(0, SHOWN).map(change => row(change, past, authors.get(change.key)))),
    isWhole ? null : el("p.state", {}, "There are too many changes to list all their authors. The later ones are missing."),
    past.isCurrent ? restoreControl(folder, found, past, result) : null].flat();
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
