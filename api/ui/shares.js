// The Shares view.  It joins the machines' reports of services, which only root gets, with the verdicts and records
// that the shares keep on their directories.
import { facts, mapInGroups } from "./api.js";
import { linkTo, nameOf, shellWord } from "./bytes.js";
import { Follower } from "./current.js";
import { el, redraw, table } from "./dom.js";
import { health } from "./health.js";
import { mayRead, readableBelow } from "./session.js";
import { list } from "./tree.js";
import { boardOf, hasTrial } from "./trial.js";

const LISTINGS_MAX = 50; // in one search for the shared directories
const ENTRIES_MAX = 500; // of one listing
const SEARCH_PERIOD = 30000; // ms

const command = (share, flag) => el("code.command", {}, `keelfs share ${share} ${flag}`);
const status = () => el("code.command", {}, "keelfs status");
const takeShared = share => ["To take the shared files: ", command(share, "--reset")];
const choose = share => [...takeShared(share), " To publish this machine's: ", command(share, "--publish")];

// By the codes of cmd/share/state.h: what the machine has, and what to run there.
const FINDINGS = {
  share_held_back: ["its earlier files; a change is held back", () => ["For the change and its error: ", status()]],
  share_conflict: ["its own version of a file in conflict", choose],
  share_lost_track: ["its own files; it has lost track", choose],
  share_local_change: ["a package's local change", choose],
};
const STATES = { running: "the shared files", idle: "the shared files; the service is stopped", standby: "the shared files, on standby" };
const OUTCOMES = { "good": "passed", "check-failed": "failed the check", "reload-failed": "failed to reload", "stopped": "stopped the service",
  "timed-out": "timed out" };

// Finds directories with a share's attributes, level by level, beginning with /etc/.
async function findDirectories() {
  const [queue, found] = [["/etc/", "/"], []];
  for (const folder of queue) {
    if (queue.indexOf(folder) === LISTINGS_MAX) {
      break;
    }
    for (const { from, end } of readableBelow(folder)) {
      const folders = (await list(folder, from, end, ENTRIES_MAX)).found.filter(item => item.isFolder && !queue.includes(item.key));
      found.push(...folders.filter(hasTrial).map(item => item.key));
      queue.push(...folders.filter(item => !hasTrial(item)).map(item => item.key));
    }
  }
  return [...new Set(["/", "/etc/", ...found])].filter(mayRead);
}

function verdictLine({ outcome, machine, revision, isEdit }) {
  const text = outcome === "trying" ? `${nameOf(machine)} is trying ${isEdit ? "an edit that is not published yet" : "a change"}.`
    : outcome === "none" ? "No change has been tried yet."
      : `Revision ${nameOf(revision ?? "?")} ${Object.hasOwn(OUTCOMES, outcome) ? OUTCOMES[outcome] : "failed"} on ${nameOf(machine)}.`;
  return el(["trying", "none", "good"].includes(outcome) ? "p.state" : "p.wrong", {}, text);
}

const row = (machines, mark, has, fix) => el("tr", {}, el("th", { scope: "row" }, machines),
  el("td", {}, el(`span.health${mark}`, {}, has)), el("td", {}, fix ?? "–"));

function reportRow({ name, state, code, fix, machines, count }) {
  const [has, advise] = FINDINGS[code] ?? [STATES[state] ?? (state === "unreported" ? "not reported" : state)];
  return row(machines.join(", ") + (count > machines.length ? ` and ${count - machines.length} more` : ""),
    code ? ".ill" : STATES[state] ? ".well" : "", has, advise?.(shellWord(name)) ?? fix);
}

function section(name, { reports = [], markers = [] }) {
  const word = shellWord(name);
  const boards = markers.map(boardOf);
  const named = new Set(reports.flatMap(report => report.machines));
  const recordRow = ({ machine, hasFailed, isPackaged }) => (hasFailed ? row(nameOf(machine), ".ill", "a local edit that has failed", ["Correct the file. ", ...takeShared(word)])
    : isPackaged ? row(nameOf(machine), "", "a package's local change", choose(word))
      : named.has(machine) ? null : row(nameOf(machine), "", "no failed edit, as last recorded"));
  const rows = [...reports.map(reportRow), ...boards.flatMap(board => board.records).map(recordRow)].filter(Boolean);
  return el("section", {}, el("h2", {}, el("bdi", {}, nameOf(name))),
    markers.flatMap(({ key }, i) => [el("p", {}, "Shared in ", el("a.key", { href: linkTo(key, "folder") }, el("bdi", {}, nameOf(key)))),
      ...boards[i].verdicts.map(verdictLine)]),
    rows.length > 0 ? table(`Machines of ${nameOf(name)}`, ["Machines", "Have", "To do there"], rows) : null,
    el("p.state", {}, "For the files that differ, run on that machine: ", status()));
}

export class SharesView {
  constructor() {
    this.content = el("div");
    this.follower = new Follower(this.content, () => this.load());
    this.element = el("div.page", {}, this.follower.element);
  }

  show() {
    this.searchAt = 0;
    this.follower.refresh();
  }

  async load() {
    if (performance.now() >= this.searchAt) {
      this.directories = await findDirectories();
      this.searchAt = performance.now() + SEARCH_PERIOD;
    }
    const shares = new Map();
    const shareOf = name => shares.set(name, shares.get(name) ?? { reports: [], markers: [] }).get(name);
    health.services.filter(report => report.kind === "share").forEach(report => shareOf(report.name).reports.push(report));
    for (const marker of (await mapInGroups(this.directories, facts)).filter(one => one && hasTrial(one))) {
      // Only the record of a failure has the share's name.  By default, the directory has it too.
      shareOf(boardOf(marker).records.find(record => record.share)?.share ?? (marker.key.split("/").at(-2) || "/")).markers.push(marker);
    }
    redraw(this.content, shares.size > 0 ? [...shares.keys()].sort().map(name => section(name, shares.get(name)))
      : el("section", {}, el("h2", {}, "Shares"), el("p.empty", {}, "No share was found. See ", el("code", {}, "keelfs help share"), ".")));
  }
}
