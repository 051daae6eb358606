// The machines, services and problems that `keelfs status` shows.  The section is hidden while health.machines is null.
import { el, redraw, size, table } from "./dom.js";
import { health } from "./health.js";

function duration(seconds) {
  const [unit, name] = [[86400, "days"], [3600, "h"], [60, "min"]].find(([n]) => seconds >= 2 * n) ?? [1, "s"];
  return `${Math.floor(seconds / unit)} ${name}`;
}

const ago = seconds => (seconds === null ? "–" : seconds === 0 ? "now" : `${duration(seconds)} ago`);
const date = seconds => (seconds === null ? "–" : new Date(seconds * 1000).toISOString().slice(0, 10));

const COLUMNS = ["Name", "Role", "State", "Version", "Last contact", "Space used", "Last backup", "Certificate expires",
  "Client URLs"];

const ROWS_MAX = 500;

// Of too many machines, keeps the members and prefers those that are not up.
function shownOf(machines) {
  const rank = m => (!m.role.endsWith("mount") ? 0 : m.state === "down" ? 1 : m.state === "up" ? 3 : 2);
  return machines.length <= ROWS_MAX ? machines : [...machines].sort((a, b) => rank(a) - rank(b)).slice(0, ROWS_MAX);
}

const machineRow = (m, urls) => el("tr", {},
  el("th", { scope: "row" }, m.name, " ", el("code", {}, m.id ?? "")),
  el("td", {}, m.role),
  el("td", {}, el(`span.health${m.state === "up" ? ".well" : m.state === "unknown" ? "" : ".ill"}`, {}, m.state)),
  [m.version ?? "–", ago(m.last_contact_seconds), m.used_bytes === null ? "–" : size(m.used_bytes),
    ago(m.backup_age_seconds), date(m.certificate_expiry)].map(text => el("td.whole", {}, text)),
  el("td", {}, urls ?? "–"));

const problemLine = p => el(p.severity === "note" ? "p.state" : "p.wrong", {},
  el("strong", {}, `${p.severity[0].toUpperCase()}${p.severity.slice(1)}: ${p.text}.`), ` Fix: ${p.fix}`);

const KINDS = { leader: "election", register: "registration", render: "rendered file" };
const MARKS = { failing: ".ill", holding: ".ill", running: ".well", mounted: ".well", leading: ".well", standby: ".well" };

export const stateOf = s => el(`span.health${MARKS[s.state] ?? ""}`, {}, s.state_text ?? s.state);
export const machineNames = s => s.machines.join(", ") + (s.count > s.machines.length ? ` and ${s.count - s.machines.length} more` : "");

// In the fix of a service, each command follows a colon and ends its clause.  A click selects it.
const COMMAND = /(?<=: )((?:keelfs|systemctl|journalctl) (?:'[^']*'|\\.|[^;'])*)/;
export const fixOf = fix => fix.split(COMMAND).map((part, i) => (i % 2 === 1 ? el("code.command", {}, part) : part));

const serviceRow = s => el("tr", {},
  el("th", { scope: "row" }, s.name ?? "all others"),
  el("td.whole", {}, s.name ? KINDS[s.kind] ?? s.kind : "–"),
  el("td", {}, stateOf(s)),
  el("td", {}, machineNames(s)),
  el("td", {}, s.fix ? fixOf(s.fix) : "–"));

// A member has no name until it has started, but its peer URL has the machine's host.
const hostOf = address => address.replace(/^\w+:\/\//, "").replace(/:\d+$/, "");
const isMachine = (member, machine) => (member.name ? member.name === machine.name
  : machine.state === "not started" && (member.peerURLs ?? []).some(url => hostOf(url) === hostOf(machine.address ?? "")));

export class MachinesSection {
  constructor() {
    this.problems = el("div");
    this.table = el("div");
    this.services = el("div");
    this.element = el("div", {}, el("section", {}, el("h2", {}, "Machines"), this.problems, this.table),
      el("section", {}, el("h2", {}, "Services"), this.services));
    this.element.hidden = true;
  }

  // Returns the members that have no row here.  urlsOf() makes the links to a member.
  draw(members, urlsOf) {
    const left = new Set(members);
    this.element.hidden = !health.machines;
    if (!health.machines) {
      return members;
    }
    const rows = shownOf(health.machines).map(machine => {
      const member = machine.role !== "mount" && [...left].find(one => isMachine(one, machine));
      left.delete(member);
      return machineRow(machine, member ? urlsOf(member) : null);
    });
    const hidden = health.machines.length - rows.length;
    redraw(this.table, table("Machines", COLUMNS, rows),
      health.witness ? el("p", {}, `Witness: ${health.witness.address}, ${health.witness.state}`) : null,
      hidden > 0 ? el("p.state", {}, `More machines: ${hidden}. To list them: keelfs status --all`) : null);
    redraw(this.problems, health.problems.map(problemLine));
    redraw(this.services, table("Services", ["Service", "Kind", "State", "Machines", "Fix, on those machines"],
      health.services.map(serviceRow)));
    return [...left];
  }
}
