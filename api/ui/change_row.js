// One changeset in a list, with its diff and its Undo button.
import { cluster } from "./api.js";
import { linkTo, nameOf } from "./bytes.js";
import { summary, versionBefore } from "./changeset.js";
import { difference } from "./diff.js";
import { ask, author, button, count, el, fill, notice, time } from "./dom.js";
import { fileAt } from "./file.js";
import { KEYS_MAX, restoreAll } from "./restore.js";
import { mayWrite } from "./session.js";
import { TOO_LARGE, planUndo } from "./undo_plan.js";

const LOADED_MAX = 4 << 20; // bytes of one version

async function showDiffs(files, place) {
  for (const file of files.slice(0, KEYS_MAX)) {
    const { key, first, last } = file;
    const body = Math.max(last.size, versionBefore(file)?.size ?? 0) > LOADED_MAX ? el("p.empty", {}, "The values are too large to compare.")
      : difference(...await Promise.all([fileAt(key, first.revision - 1), fileAt(key, last.revision)]));
    place.append(el("p.key", {}, el("bdi", {}, nameOf(key))), body);
  }
  place.append(files.length > KEYS_MAX ? `For the other ${count(files.length - KEYS_MAX, "key")}, use 'keelfs changes --diff'.` : "");
}

async function undo(set, files, prefix) {
  const number = set.last.revision;
  const { changes, before, compared, warnings } = await planUndo(set, files, prefix);
  if (changes.length === 0) {
    notice([`Nothing of change ${number} is left to undo.`, ...warnings].join(" "));
    return;
  }
  const done = await ask(`Undo change ${number}?`, [
    el("ul.plan", {}, changes.map(({ key, old }) =>
      el("li", {}, old ? "restore " : el("span.what.deleted", {}, "delete "), el("bdi.key", {}, nameOf(key))))),
    ...warnings.map(text => el("p.wrong", {}, text))], "Undo", () => restoreAll(changes, before, compared, TOO_LARGE));
  if (done) {
    notice(`Undid change ${number} as revision ${done.revision}.${done.warning}`);
  }
}

// The list has the keys that begin with `prefix`.  Names are shown relative to `folder`.
export function changeRow(set, files, prefix, folder) {
  const number = set.last.revision;
  const [diffs, trouble] = [el(".below", { hidden: true }), el("p.below.wrong", { role: "alert" })];
  const attempt = task => task.then(() => fill(trouble), error => fill(trouble, error.message));
  const show = key => el("a.key", { href: linkTo(key, key.endsWith("/") ? "folder" : "keys") },
    el("bdi", {}, nameOf((key.startsWith(folder) && key.slice(folder.length)) || key)));
  const toggle = ({ target }) => {
    diffs.hidden = !diffs.hidden;
    target.ariaExpanded = !diffs.hidden;
    fill(diffs, el("div"));
    return diffs.hidden || attempt(showDiffs(files, diffs.firstChild));
  };
  const onUndo = async ({ target }) => {
    target.disabled = true;
    await attempt(undo(set, files, prefix));
    target.disabled = false;
  };
  return el("li.change", {}, el("span.number", {}, String(number)), el("span.when", {}, time(set.last.time, "full")),
    el("div", {}, el("span.summary", {}, summary(files, show), set.isCut ? " (may begin earlier)" : null), author(set.last.author)),
    el(".actions", {}, button("Diff", toggle, { "aria-label": `Diff of change ${number}`, "aria-expanded": "false" }),
      button("Undo", onUndo, { "aria-label": `Undo change ${number}`, disabled: cluster.hasQuorum && !files.every(file => mayWrite(file.key)) })),
    trouble, diffs);
}
