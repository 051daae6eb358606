// The Shares view.  It joins the machines' reports of services, which only root gets, with the verdicts and records
// that the shares keep on their directories.
import { facts, mapInGroups } from "./api.js";
import { linkTo, nameOf, shellWord } from "./bytes.js";
import { Follower } from "./current.js";
import { el, redraw, table } from "./dom.js";
import { health } from "./health.js";
import { mayRead, readableBelow } from "./session.js";
import { list } from "./tree.js";
import { boardsOf, hasTrial } from "./trial.js";

const LISTINGS_MAX = 50; // in one search for the shared directories
const ENTRIES_MAX = 500; // of one listing
const SEARCH_PERIOD = 30000; // ms

const command = text => el("code.command", {}, `keelfs ${text}`);
const step = (purpose, text) => el("div", {}, purpose, " ", command(text));
const choose = ({ word }) => [step("To take the shared files:", `share ${word} --reset`),
  step("To publish this machine's:", `share ${word} --publish`)];
const explain = () => [step("For the cause:", "status")];

// By the kinds of cmd/share/cluster/summary.c: which version of a file the machine has, and what to run there.
const KINDS = {
  held: ["an edit that is held back", ({ word }) => [step("Correct it, or take it back:", `share ${word} --reset`),
    step("To try it again:", `share ${word} --publish`)]],
  earlier: ["an earlier version, as the shared one has failed", ({ word, path }) => [step("Correct the shared file, or run:", `undo ${path}`),
    step("To try it again:", `share ${word} --reset`)]],
  conflict: ["its own version, in conflict", choose],
  local: ["a package's local change", choose],
};
// By the codes of cmd/share/state.h.  The first three need no words if the machine's record names the files.
const FINDINGS = {
  share_held_back: ["a change is held back", explain],
  share_conflict: ["its own version of a file in conflict", choose],
  share_local_change: ["a package's local change", choose],
  share_lost_track: ["its own files; it has lost track", choose],
};
const NAMED_CODES = Object.keys(FINDINGS).slice(0, 3);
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

const pathLink = key => el("a.key", { href: linkTo(key, key.endsWith("/") ? "folder" : "keys") }, el("bdi", {}, nameOf(key)));

function filesOfKind(kind, { files }) {
  const keys = files.filter(file => file.kind === kind).map(file => file.key);
  return el("div", {}, `${KINDS[kind][0]}:`, keys.filter(mayRead).map(pathLink), keys.every(mayRead) ? null : el(".state", {}, "files that you may not read"));
}

// Returns the mark and the first line of what a machine has.  `report` is missing for users other than root.
function headline(report, hasExceptions) {
  const { state, code } = report ?? {};
  const ending = hasExceptions ? ", except" : "";
  return !report ? [hasExceptions ? ".ill" : "", `as last recorded, the shared files${ending}`]
    : state === "unreported" ? ["", `not reported${hasExceptions ? "; as last recorded" : ""}`]
      : hasExceptions && (!code || NAMED_CODES.includes(code)) ? [code ? ".ill" : "", "the shared files, except"]
        : code ? [".ill", FINDINGS[code]?.[0] ?? state] : [STATES[state] ? ".well" : "", STATES[state] ?? state];
}

// Returns the cells that say what a machine has, and what to do there.
function cellsOf(share, report, record) {
  const kinds = Object.keys(KINDS).filter(kind => record?.files.some(file => file.kind === kind));
  const [mark, text] = headline(report, kinds.length > 0 || record?.hasMore);
  const isExplained = kinds.length > 0 && NAMED_CODES.includes(report?.code);
  const steps = [...(isExplained ? [] : FINDINGS[report?.code]?.[1](share) ?? (report?.fix ? [el("div", {}, report.fix)] : [])),
    ...kinds.flatMap(kind => KINDS[kind][1](share))];
  const distinct = [...new Map(steps.map(one => [one.textContent, one])).values()];
  return [el("td", {}, el(`span.health${mark}`, {}, text), kinds.map(kind => filesOfKind(kind, record)),
    record?.hasMore ? step("For further files:", "status") : null), el("td", {}, distinct.length > 0 ? distinct : "–")];
}

// Machines that have the same share a row.  A large fleet's report names only some of its machines.
function machineRows(share, reports, records) {
  const groups = new Map();
  const add = (name, report, record) => {
    const cells = cellsOf(share, report, record);
    const id = cells.map(cell => cell.textContent).join();
    groups.set(id, groups.get(id) ?? { names: [], cells }).get(id).names.push(name);
  };
  const recorded = new Map(records.map(record => [record.machine, record]));
  const named = new Set(reports.flatMap(report => report.machines));
  const hasUnnamed = reports.some(({ machines, count }) => count > machines.length);
  for (const report of reports) {
    report.machines.forEach(name => add(name, report, recorded.get(name)));
    if (report.count > report.machines.length) {
      add(`and ${report.count - report.machines.length} more`, report);
    }
  }
  records.filter(({ machine, files }) => !named.has(machine) && (files.length > 0 || !hasUnnamed))
    .forEach(record => add(nameOf(record.machine), null, record));
  return [...groups.values()].map(({ names, cells }) => el("tr", {}, el("th", { scope: "row" }, names.join(", ")), cells));
}

function section(name, { reports, boards }) {
  const paths = boards.flatMap(board => board.paths);
  const rows = machineRows({ word: shellWord(name), path: shellWord(paths[0] ?? "PATH") }, reports, boards.flatMap(board => board.records));
  const links = paths.filter(mayRead).flatMap((key, i) => [i > 0 ? ", " : "", pathLink(key)]);
  return el("section", {}, el("h2", {}, el("bdi", {}, nameOf(name))),
    links.length > 0 ? el("p", {}, "Shared in ", links, paths.every(mayRead) ? null : ", and in paths that you may not read") : null,
    boards.filter(board => board.verdict).map(board => verdictLine(board.verdict)),
    rows.length > 0 ? table(`Machines of ${nameOf(name)}`, ["Machines", "Have", "To do there"], rows) : null);
}

export class SharesView {
  constructor() {
    this.content = el("div");
    this.follower = new Follower(this.content, () => this.load());
    this.element = el("div.page.shares", {}, this.follower.element);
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
    const shareOf = name => shares.set(name, shares.get(name) ?? { reports: [], boards: [] }).get(name);
    health.services.filter(report => report.kind === "share").forEach(report => shareOf(report.name).reports.push(report));
    for (const marker of (await mapInGroups(this.directories, facts)).filter(one => one && hasTrial(one))) {
      for (const board of boardsOf(marker)) {
        // By default, the directory has the share's name.
        shareOf(board.name ?? board.records.find(record => record.share)?.share ?? (marker.key.split("/").at(-2) || "/")).boards.push(board);
      }
    }
    redraw(this.content, shares.size > 0 ? [...shares.keys()].sort().map(name => section(name, shares.get(name)))
      : el("section", {}, el("h2", {}, "Shares"), el("p.empty", {}, "No share was found. See ", el("code", {}, "keelfs help share"), ".")));
  }
}
