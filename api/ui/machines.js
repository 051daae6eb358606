// The machines and problems that `keelfs status` shows.  The section stays hidden from users other than root, and in
// a cluster that `keelfs init` did not create.
import { DENIED, call, session } from "./api.js";
import { el, fill, size } from "./dom.js";

function duration(seconds) {
  const [unit, name] = [[86400, "days"], [3600, "h"], [60, "min"]].find(([n]) => seconds >= 2 * n) ?? [1, "s"];
  return `${Math.floor(seconds / unit)} ${name}`;
}

const ago = seconds => (seconds === null ? "–" : seconds === 0 ? "now" : `${duration(seconds)} ago`);
const date = seconds => (seconds === null ? "–" : new Date(seconds * 1000).toISOString().slice(0, 10));

const COLUMNS = ["Name", "Role", "State", "Version", "Last contact", "Space used", "Last backup", "Certificate expires"];

const machineRow = m => el("tr", {},
  el("th", { scope: "row" }, m.name, " ", el("code", {}, m.id ?? "")),
  el("td", {}, m.role),
  el("td", {}, el(`span.health${m.state === "up" ? ".well" : m.state === "unknown" ? "" : ".ill"}`, {}, m.state)),
  [m.version ?? "–", ago(m.last_contact_seconds), m.used_bytes === null ? "–" : size(m.used_bytes),
    ago(m.backup_age_seconds), date(m.certificate_expiry)].map(text => el("td", {}, text)));

const problemLine = p => el(p.severity === "note" ? "p.state" : "p.wrong", {},
  el("strong", {}, `${p.severity[0].toUpperCase()}${p.severity.slice(1)}: ${p.text}.`), ` Fix: ${p.fix}`);

export class MachinesSection {
  constructor() {
    this.problems = el("div");
    this.table = el("tbody");
    this.element = el("section", {}, el("h2", {}, "Machines"), this.problems,
      el(".scroll", {}, el("table", { "aria-label": "Machines" },
        el("thead", {}, el("tr", {}, COLUMNS.map(name => el("th", { scope: "col" }, name)))), this.table)));
    this.element.hidden = true;
  }

  // Without a quorum, the request of a user with a password waits for its timeout; the rest of the view does not.
  async update() {
    if (this.isBusy || this.deniedToken === session.token) {
      return;
    }
    this.isBusy = true;
    const { json } = await call("maintenance/overview", {}, { local: true, quiet: true }).catch(error => {
      this.deniedToken = error.code === DENIED ? session.token : undefined;
      return {};
    });
    this.isBusy = false;
    this.element.hidden = !json;
    if (json) {
      const { machines, problems } = JSON.parse(json);
      fill(this.table, machines.map(machineRow));
      const shown = JSON.stringify(problems);
      if (shown !== this.shown) { // keeps the selection of a user who copies a command
        this.shown = shown;
        fill(this.problems, problems.map(problemLine));
      }
    }
  }
}
