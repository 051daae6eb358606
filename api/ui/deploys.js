// The Deploys view: the releases of `keelfs deploy`, and what each machine runs.
// cmd/deploy/README.md describes the keys.  Agents write their own reports, so those are untrusted text.
import { range } from "./api.js";
import { endOf, fromLink, linkTo, nameOf } from "./bytes.js";
import { author, button, count, el, fill, size, table, time } from "./dom.js";
import { listen } from "./live.js";
import { readableBelow } from "./session.js";

const ROOT = "/deploy/";
const SERVICES = 50;
const PAGE = 500; // machines or releases
const REPORT_SIZE = 4096; // a larger report is never fetched
const STATES = ["idle", "checking", "checked", "running", "failed"];
const PERIOD = 500; // ms between two refreshes

const field = (text, name) => text.split("\n").find(line => line.startsWith(name + ": "))?.slice(name.length + 2) ?? "";
const shortId = id => (/^[0-9a-f]{64}$/.test(id) ? id.slice(0, 8) : id === "original" ? id : "unknown");

// Finds the services by skipping from one folder to the next.
async function serviceNames() {
  const names = new Set();
  for (let { from, end } of readableBelow(ROOT)) {
    for (let steps = 0; steps < SERVICES && from < end; steps++) {
      const { keys: [first] } = await range(from, end, { keys_only: true, limit: 1, count_bounded: true });
      if (!first) {
        break;
      }
      const [name, ...below] = first.key.slice(ROOT.length).split("/");
      from = below.length > 0 ? endOf(ROOT + name + "/") : first.key + "\0";
      if (below.length > 0 && name !== "") {
        names.add(name);
      }
    }
  }
  return [...names];
}

// Lists a range, and fetches the runs of small values between the large ones.
async function smallValues(from, end, limit) {
  const listing = await range(from, end, { keys_only: true, limit });
  const { keys, revision } = listing;
  for (let at = 0, next; at < keys.length; at = next + 1) {
    for (next = at; next < keys.length && keys[next].size <= REPORT_SIZE;) {
      next++;
    }
    if (next > at) {
      keys.splice(at, next - at, ...(await range(keys[at].key, keys[next - 1].key + "\0", { revision })).keys);
    }
  }
  return listing;
}

const stateOf = text => (STATES.includes(field(text, "state")) ? field(text, "state") : "malformed");
const troubles = text => ["unhealthy", "drift"].filter(name => field(text, name)).map(name => name + ": " + field(text, name).slice(0, 512));

function machineRow(item, name, stable) {
  const text = item.value ?? "";
  const state = stateOf(text);
  const isIll = state === "failed" || state === "malformed" || troubles(text).length > 0;
  const isWell = !isIll && state === "idle" && field(text, "release") === stable;
  return el("tr", {},
    el("th", { scope: "row" }, el("a.key", { href: linkTo(item.key) }, el("bdi", {}, nameOf(name)))),
    el("td.whole", {}, el("code", {}, shortId(field(text, "release")))),
    el("td.whole", {}, el("span.health" + (isWell ? ".well" : isIll ? ".ill" : ""), {}, state)),
    el("td", {}, time(item.time)),
    el("td", {}, el("bdi.key", {}, nameOf([field(text, "error").slice(0, 512), ...troubles(text)].filter(part => part).join("; ")))));
}

const messageOf = (messages, base, id) =>
  el("bdi", {}, (messages.keys.find(item => item.key === base + "messages/" + id)?.value ?? "").split("\n")[0].slice(0, 200));

// A commit writes the archive's key a second time.
const releaseRow = (item, id, stable, message) => el("tr", {},
  el("th", { scope: "row" }, el("code", {}, shortId(id)), id === stable ? " (stable)" : null),
  el("td", {}, message),
  el("td", {}, size(item.size)),
  el("td", {}, item.version > 1 ? "deployed " : "uploaded ", time(item.time), author(item.author)));

async function readService(name, pages) {
  const base = ROOT + name + "/";
  const one = async key => (await range(base + key, null)).keys[0];
  const [stableKey, trial, machines, messages] = await Promise.all([one("stable"), one("trial"),
    smallValues(base + "machines/", endOf(base + "machines/"), pages * PAGE),
    smallValues(base + "messages/", endOf(base + "messages/"), PAGE)]);
  return { base, stableKey, stable: stableKey?.value.trim(), trial, machines, messages };
}

async function overviewRow(name) {
  const { base, stableKey, stable, trial, machines, messages } = await readService(name, 1);
  const reports = machines.keys.filter(item => item.key !== base + "machines/").map(item => item.value ?? "");
  const problems = Object.entries({
    behind: text => stableKey && field(text, "confirmed") !== stable,
    drifted: text => field(text, "drift"),
    unhealthy: text => field(text, "unhealthy"),
  }).map(([word, has]) => [reports.filter(has).length, word]).filter(([number]) => number > 0).map(pair => pair.join(" "));
  return el("tr", {},
    el("th", { scope: "row" }, el("a", { href: linkTo(name, "deploys") }, el("bdi", {}, nameOf(name)))),
    el("td", {}, stableKey ? [el("code", {}, shortId(stable)), " ", messageOf(messages, base, stable)] : "none"),
    el("td", {}, stableKey ? time(stableKey.time) : null),
    el("td", {}, reports.length + (machines.more ? " or more" : "")),
    el("td", {}, el("span.health" + (problems.length > 0 ? ".ill" : trial ? "" : ".well"), {},
      [...(trial ? ["on trial"] : []), ...problems].join(", ") || "ok")));
}

async function serviceSections(name, pages, showMore) {
  const { base, stableKey, stable, trial, machines, messages } = await readService(name, pages);
  const releases = await range(base + "releases/", endOf(base + "releases/"), { keys_only: true, limit: PAGE });
  const below = (listing, folder, row) => listing.keys.filter(item => item.key !== base + folder)
    .map(item => row(item, item.key.slice((base + folder).length), stable));
  releases.keys.sort((a, b) => b.revision - a.revision);
  return [
    el("section", {}, el("h2", {}, el("bdi", {}, nameOf(name))),
      stableKey ? el("p", {}, "Stable release ", el("code", {}, shortId(stable)), ", since ", time(stableKey.time), author(stableKey.author))
        : el("p.empty", {}, "No release is stable yet."),
      trial ? el("p", {}, "Release ", el("code", {}, shortId(field(trial.value, "release"))), " is on trial on ",
        count(field(trial.value, "machines").split(" ").filter(word => word).length, "machine"), author(trial.author)) : null),
    el("section", {}, el("h2", {}, "Machines"),
      machines.keys.length === 0 ? el("p.empty", {}, "No machine has an agent.")
        : table("Machines", ["Machine", "Runs", "State", "Since", "Last error"], below(machines, "machines/", machineRow)),
      machines.more ? el(".actions", {}, button("Show more machines", showMore)) : null),
    el("section", {}, el("h2", {}, "Releases"),
      releases.keys.length === 0 ? el("p.empty", {}, "No release is stored.")
        : [table("Releases", ["Release", "Message", "Size", "Origin"],
          below(releases, "releases/", (item, id) => releaseRow(item, id, stable, messageOf(messages, base, id)))),
          el("p.state", {}, "To go back to one, run ", el("code", {}, `keelfs deploy ${/^[\w.-]+$/.test(name) ? name : "NAME"} --release ID`), ".")]),
  ];
}

export class DeploysView {
  constructor() {
    this.links = el("div.actions");
    this.detail = el("div");
    this.element = el("div.page", {}, this.links, this.detail);
    listen(news => {
      this.isStale ||= news.some(change => change.key.startsWith(ROOT));
    });
  }

  onQuorum() {
    this.isStale = true;
  }

  hide() {
    clearTimeout(this.timer);
    this.turn = null;
  }

  show(kind, key, address) {
    this.wanted = address;
    this.pages = 1;
    this.isStale = true;
    this.tick(this.turn = {});
  }

  async tick(turn) {
    if (this.isStale) {
      this.isStale = false;
      const parts = await this.build().catch(error => [el("p.wrong", {}, error.message)]);
      if (turn !== this.turn) {
        return;
      }
      fill(this.detail, parts);
    }
    this.timer = setTimeout(() => this.tick(turn), PERIOD);
  }

  async build() {
    const names = await serviceNames();
    const name = fromLink(this.wanted) || "";
    if (name === "" && names.length === 0) {
      return [el("section", {}, el("h2", {}, "Deployments"),
        el("p.empty", {}, "There are no deployments to show. See ", el("code", {}, "keelfs help deploy"), "."))];
    }
    // The links stay in place during a rollout, so that a refresh loses no click.
    if (this.linked !== [name, ...names].join("/")) {
      this.linked = [name, ...names].join("/");
      fill(this.links, ["", ...names].map(other => el("a.button", { href: other ? linkTo(other, "deploys") : "#/deploys",
        "aria-current": other === name }, el("bdi", {}, other ? nameOf(other) : "All services"))));
    }
    if (name === "") {
      return [el("section", {}, el("h2", {}, "Services"),
        table("Services", ["Service", "Stable release", "Since", "Machines", "State"], await Promise.all(names.map(overviewRow))))];
    }
    return serviceSections(name, this.pages, () => {
      this.pages++;
      this.isStale = true;
    });
  }
}
