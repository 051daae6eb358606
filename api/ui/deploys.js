// The Deploys view: what `keelfs deploy --status` shows.  The member computes it (admin/status/deployment.h).
import { mapInGroups, range, view } from "./api.js";
import { endOf, fromLink, linkTo, nameOf } from "./bytes.js";
import { Follower } from "./current.js";
import { author, button, count, el, fill, redraw, size, table, time } from "./dom.js";
import { readableBelow } from "./session.js";

const ROOT = "/deploy/";
const SERVICES_PAGE = 100;
const PAGE = 500; // machines
const NEUTRAL = ["as last reported", "checking", "checked", "running"];
const NAMES_SHOWN = 8;

const shortId = id => el("code", {}, id?.slice(0, 8) ?? "unknown");
const deploymentOf = async service => JSON.parse((await view({ service })).json);
const isName = name => /^[\w@][\w.@-]{0,63}$/.test(name);

// Finds the services by skipping from one folder to the next.  It stops after `limit` steps.
async function findServices(limit) {
  const names = new Set();
  let steps = 0;
  for (let { from, end } of readableBelow(ROOT)) {
    while (from < end) {
      const { keys: [first] } = await range(from, end, { keys_only: true, limit: 1, count_bounded: true });
      if (!first) {
        break;
      }
      if (steps++ === limit) {
        return { names: [...names], hasMore: true };
      }
      const [name, ...below] = first.key.slice(ROOT.length).split("/");
      from = below.length > 0 ? endOf(ROOT + name + "/") : first.key + "\0";
      if (below.length > 0 && isName(name)) {
        names.add(name);
      }
    }
  }
  return { names: [...names], hasMore: false };
}

const markOf = conditions => (conditions.some(one => one !== "ok" && !NEUTRAL.includes(one)) ? ".ill"
  : conditions.length > 0 && conditions.every(one => one === "ok") ? ".well" : "");

function machineRow(service, { name, release, condition, text = condition, time: ns, error, unhealthy, drift }) {
  const notes = [error && (condition === "failed" ? error : `an earlier attempt: ${error}`), unhealthy && `unhealthy: ${unhealthy}`, drift && `drift: ${drift}`];
  return el("tr", {},
    el("th", { scope: "row" }, el("a.key", { href: linkTo(`${ROOT}${service}/machines/${name}`) }, name)),
    el("td.whole", {}, shortId(release)),
    el("td.whole", {}, el(`span.health${markOf([condition])}`, {}, text)),
    el("td", {}, time(ns)),
    el("td", {}, notes.some(Boolean) ? el("bdi.key", {}, notes.filter(Boolean).join("; ")) : null));
}

const releaseRow = (release, stable) => el("tr", {},
  el("th", { scope: "row" }, shortId(release.id), release.id === stable?.id ? " (stable)" : null),
  el("td", {}, el("bdi", {}, release.message)),
  el("td", {}, release.bytes > 0 ? size(release.bytes) : null), // stock etcd lists no sizes
  el("td", {}, release.deployed ? "deployed " : "uploaded ", time(release.time), author(release.author)));

async function overviewRow(name) {
  const { stable, trial, failed, releases, machines } = await deploymentOf(name);
  const conditions = machines.map(machine => machine.condition);
  const counted = [...new Set(conditions)].filter(one => one !== "ok").sort().map(one => `${conditions.filter(other => other === one).length} ${one}`);
  const words = [trial && "on trial", failed && "the last deployment failed", ...counted].filter(Boolean);
  return el("tr", {},
    el("th", { scope: "row" }, el("a", { href: linkTo(name, "deploys") }, name)),
    el("td", {}, stable ? [shortId(stable.id), " ", el("bdi", {}, releases.find(one => one.id === stable.id)?.message)] : "none"),
    el("td", {}, time(stable?.time)),
    el("td", {}, String(machines.length)),
    el("td", {}, el(`span.health${markOf([...conditions, ...(failed ? ["failed"] : trial ? ["running"] : [])])}`, {},
      words.join(", ") || (machines.length > 0 ? "ok" : "no agents"))));
}

// An agent takes a failed release back by itself, but only while it runs.
function rollbackText(failed, stable, machines) {
  const names = failed.id === stable?.id ? [] : machines.filter(machine => machine.release === failed.id).map(machine => machine.name);
  const more = names.length > NAMES_SHOWN ? ` and ${names.length - NAMES_SHOWN} more` : "";
  return names.length === 0 ? null
    : el("p", {}, `As last reported, it still runs on ${names.slice(0, NAMES_SHOWN).join(", ")}${more}. A machine goes back only while its agent runs.`);
}

const failureRow = ({ id, message, error, time: ns, author: by }) => el("tr", {},
  el("th", { scope: "row" }, shortId(id)), el("td", {}, el("bdi", {}, message)), el("td", {}, el("bdi", {}, error)), el("td", {}, time(ns), author(by)));

async function serviceSections(name, shown, showMore) {
  const { stable, trial, failed, failure, failed_message: message, earlier_failures: earlier = [], machines_on_trial: tried, releases, machines } = await deploymentOf(name);
  return [
    el("section", {}, el("h2", {}, name),
      stable ? el("p", {}, "Stable release ", shortId(stable.id), ", since ", time(stable.time), author(stable.author))
        : el("p.empty", {}, "No release is stable yet."),
      trial ? el("p", {}, "Release ", shortId(trial.id), " is on trial on ", count(tried, "machine"), author(trial.author)) : null,
      failed ? el(".conflict", {}, el("p", {}, "Release ", shortId(failed.id), message ? [" (", el("bdi", {}, message), ")"] : null,
        " failed at ", time(failed.time), ", and was not made stable.", author(failed.author)),
      rollbackText(failed, stable, machines), el("bdi.key", {}, failure)) : null),
    el("section", {}, el("h2", {}, "Machines"),
      machines.length === 0 ? el("p.empty", {}, "No machine has an agent.")
        : table("Machines", ["Machine", "Runs", "State", "Reported", "Errors"], machines.slice(0, shown).map(machine => machineRow(name, machine))),
      machines.length > shown ? el(".actions", {}, button("Show more machines", showMore)) : null),
    el("section", {}, el("h2", {}, "Releases"),
      releases.length === 0 ? el("p.empty", {}, "No release is stored.")
        : [table("Releases", ["Release", "Message", "Size", "Origin"], releases.map(release => releaseRow(release, stable))),
          el("p.state", {}, "To go back to one, run ", el("code", {}, `keelfs deploy ${name} --release ID`), ".")]),
    earlier.length === 0 ? null : el("section", {}, el("h2", {}, "Earlier failures"),
      table("Earlier failures", ["Release", "Message", "Error", "Tried"], earlier.map(failureRow))),
  ];
}

export class DeploysView {
  constructor() {
    this.links = el("div.actions");
    this.detail = el("div");
    this.servicesMax = SERVICES_PAGE;
    // No key changes when an agent stops, so this view polls.
    this.follower = new Follower([this.links, this.detail], () => this.load());
    this.element = el("div.page", {}, this.follower.element);
  }

  show(kind, key, address) {
    this.name = fromLink(address);
    this.shown = PAGE;
    fill(this.detail);
    this.follower.refresh();
  }

  async load() {
    const [{ name }, { names, hasMore }] = [this, await findServices(this.servicesMax)];
    const parts = await this.sections(name, names);
    if (name === this.name) {
      redraw(this.links, (names.length > 0 ? ["", ...names] : []).map(other =>
        el("a.button", { href: other ? linkTo(other, "deploys") : "#/deploys", "aria-current": other === name }, other || "All services")),
      hasMore ? button("Show more services", () => {
        this.servicesMax += SERVICES_PAGE;
        this.follower.refresh();
      }) : null);
      redraw(this.detail, parts);
    }
  }

  async sections(name, names) {
    const folder = `${ROOT}${name}/`;
    if (name === "") {
      return el("section", {}, el("h2", {}, "Services"), names.length === 0
        ? el("p.empty", {}, "There are no deployments to show. See ", el("code", {}, "keelfs help deploy"), ".")
        : table("Services", ["Service", "Stable release", "Since", "Machines", "State"], await mapInGroups(names, overviewRow)));
    }
    if (!names.includes(name) && !(isName(name) && (await range(folder, endOf(folder), { count_only: true })).count > 0)) {
      return el("section", {}, el("h2", {}, el("bdi", {}, nameOf(name))), el("p.empty", {}, "This service does not exist."));
    }
    return serviceSections(name, this.shown, () => {
      this.shown += PAGE;
      this.follower.refresh();
    });
  }
}
