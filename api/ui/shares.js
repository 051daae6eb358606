// The Shares view.  It joins the machines' reports of services, which only root gets, with the records that the shares
// keep on their directories.  The member words the problems of both (admin/status/share_problem.h).
import { mapInGroups, view } from "./api.js";
import { decode, linkTo, nameOf, textOf } from "./bytes.js";
import { Follower } from "./current.js";
import { el, redraw, table } from "./dom.js";
import { trialOf } from "./file.js";
import { health } from "./health.js";
import { fixOf, machineNames, stateOf } from "./machines.js";
import { mayRead, readableBelow } from "./session.js";
import { list } from "./tree.js";

const LISTINGS_MAX = 50; // in one search for the shared directories
const ENTRIES_MAX = 500; // of one listing
const SEARCH_PERIOD = 30000; // ms

const hasShare = item => trialOf(item) !== "";

// Finds directories with a share's attributes, level by level, beginning with /etc/.
async function findDirectories() {
  const [queue, found] = [["/etc/", "/"], []];
  for (const folder of queue) {
    if (queue.indexOf(folder) === LISTINGS_MAX) {
      break;
    }
    for (const { from, end } of readableBelow(folder)) {
      const folders = (await list(folder, from, end, ENTRIES_MAX)).found.filter(item => item.isFolder && !queue.includes(item.key));
      found.push(...folders.filter(hasShare).map(item => item.key));
      queue.push(...folders.filter(item => !hasShare(item)).map(item => item.key));
    }
  }
  return [...new Set(["/", "/etc/", ...found])].filter(key => mayRead(key) && textOf(key) !== null);
}

const boardsIn = async directory => JSON.parse((await view({ service: textOf(directory) })).json).shares;

const pathLink = key => el("a.key", { href: linkTo(key, key.endsWith("/") ? "folder" : "keys") }, el("bdi", {}, nameOf(key)));

// A file that the cluster lacks has no page to link to.
const fileLine = ({ key, exists }, machines) => el("li", {}, "File: ", exists || decode(key).endsWith("/") ? pathLink(decode(key))
  : [el("bdi", {}, nameOf(decode(key))), ` is not in the cluster, but only on ${machines.join(", ")}`]);

const problemBox = ({ text, fix, files = [], has_more: hasMore, machines }) => el(".conflict", {},
  el("p", {}, el("strong", {}, el("bdi", {}, `${text[0].toUpperCase()}${text.slice(1)}.`))), el("p", {}, "Fix: ", fixOf(fix)),
  files.length > 0 || hasMore ? el("ul", {}, files.map(file => fileLine(file, machines)),
    hasMore ? el("li.state", {}, "Further files are not shown here.") : null) : null);

// A record has more details than the report of the same problem.  Machines that fail alike have the same text.
function problemsOf(reports, recorded) {
  const isRecorded = ({ code, machines }) => machines.every(name => recorded.some(one => one.code === code && one.machines.includes(name)));
  const all = [...recorded, ...reports.filter(report => report.text && !isRecorded(report))];
  return all.filter((problem, i) => all.findIndex(other => other.text === problem.text && other.fix === problem.fix) === i);
}

// A large fleet's report names only some of its machines.  Users other than root have only the records.
function machineRows(reports, boards, recorded) {
  const row = (names, state) => el("tr", {}, el("th", { scope: "row" }, names), el("td", {}, state));
  const hasUnnamed = reports.some(({ machines, count }) => count > machines.length);
  const others = boards.flatMap(board => board.machines).filter(name => !reports.some(report => report.machines.includes(name))).sort();
  const hasProblem = name => recorded.some(problem => problem.machines.includes(name));
  const [ill, well] = [others.filter(hasProblem), hasUnnamed ? [] : others.filter(name => !hasProblem(name))];
  return [...reports.map(report => row(machineNames(report), stateOf(report))),
    ill.length > 0 ? row(ill.join(", "), el("span.health.ill", {}, "other files than the shared ones, as last recorded")) : null,
    well.length > 0 ? row(well.join(", "), el("span.health", {}, "the shared files, as last recorded")) : null].filter(Boolean);
}

function section(name, { reports, boards }) {
  const title = boards[0]?.title ?? name;
  const recorded = boards.flatMap(board => board.problems);
  const problems = problemsOf(reports, recorded);
  const rows = machineRows(reports, boards, recorded);
  const links = boards.flatMap(board => board.paths).flatMap((key, i) => [i > 0 ? ", " : "", pathLink(decode(key))]);
  return el("section", {}, el("h2", {}, el("bdi", {}, title)),
    links.length > 0 ? el("p", {}, "Shared in ", links, boards.some(board => board.has_hidden_paths) ? ", and in paths that you may not read" : null) : null,
    boards.filter(board => board.trial).map(board => el("p.state", {}, `${board.trial}.`)),
    problems.map(problemBox),
    rows.length > 0 ? table(`Machines of ${title}`, ["Machines", "State"], rows) : null);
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
    const shareOf = name => shares.set(name, shares.get(name) ?? { reports: [], boards: [] }).get(name);
    health.services.filter(report => report.kind === "share").forEach(report => shareOf(report.name).reports.push(report));
    (await mapInGroups(this.directories, boardsIn)).flat().forEach(board => shareOf(board.name).boards.push(board));
    redraw(this.content, shares.size > 0 ? [...shares.keys()].sort().map(name => section(name, shares.get(name)))
      : el("section", {}, el("h2", {}, "Shares"), el("p.empty", {}, "No share was found. See ", el("code", {}, "keelfs help share"), ".")));
  }
}
