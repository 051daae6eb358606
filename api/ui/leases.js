// The Locks view: the claims that `keelfs locks` lists, and the leases with their keys.
import { DENIED, call, view } from "./api.js";
import { INTERNAL, decode, linkTo, nameOf } from "./bytes.js";
import { Follower } from "./current.js";
import { button, count, el, machineOf, redraw, table } from "./dom.js";
import { hex } from "./health.js";

const PAGE = 50;
const KEYS_SHOWN = 5;
const KEYS_READ = 200; // of one lease
const CLAIMS_SHOWN = 20; // of one lock
const CLAIMS_MAX = 2000;

async function leasesFrom(ids, at) {
  const found = await Promise.all(ids.slice(at, at + PAGE).map(ID =>
    call("lease/timetolive", { ID, keys: true, keys_max: KEYS_READ }).catch(error => ({ ID, error }))));
  return found.map(l => ({ id: l.ID, ttl: Number(l.TTL || 0), granted: Number(l.grantedTTL || 0), error: l.error,
    keys: (l.keys || []).map(decode), omitted: Number(l.keys_omitted || 0) }))
    .filter(l => l.error || l.ttl >= 0);
}

function leaseRow(lease) {
  const keys = lease.keys.filter(key => !key.startsWith(INTERNAL));
  const mount = keys.length < lease.keys.length;
  // Lock records come before all other keys, so the omitted ones may be more of them.
  const more = keys.length === 0 ? 0 : Math.max(0, keys.length - KEYS_SHOWN) + lease.omitted;
  return el("tr", {},
    el("th", { scope: "row" }, el("code", {}, hex(lease.id))),
    el("td", {}, lease.error ? lease.error.message : `${lease.ttl} s of ${lease.granted} s`),
    el("td", {}, keys.slice(0, KEYS_SHOWN).map(key => el("a.key", { href: linkTo(key) }, el("bdi", {}, nameOf(key)))),
      more > 0 ? `and ${count(more, "more key")}` : null,
      mount ? "file locks of a mount" : keys.length === 0 && !lease.error ? "no keys" : null));
}

function claimLine({ key, value, kind, queued, shared, lease, pid = "?", author = "" }) {
  const machine = machineOf(author) ?? "unknown";
  const label = [...new Set([machine, nameOf(decode(value))])].filter(Boolean).join(", ");
  return queued ? el("a", { href: linkTo(decode(key)), title: author }, el("bdi", {}, label), `, lease ${hex(lease)}`)
    : el("div", { title: author }, `process ${pid} on ${machine} (${shared ? "shared" : "exclusive"} ${kind})`);
}

const claimList = claims => (claims.length === 0 ? "none" : [...claims.slice(0, CLAIMS_SHOWN).map(claimLine),
  claims.length > CLAIMS_SHOWN ? `and ${claims.length - CLAIMS_SHOWN} more` : null]);

function lockRow(claims) {
  const [{ name, queued, former_name: isFormer }] = claims;
  const isFile = !queued && !isFormer;
  const [holders, waiters] = [true, false].map(holds => claims.filter(claim => !!claim.holds === holds));
  return el("tr", {},
    el("th", { scope: "row" }, el(isFile ? "a.key" : "span.key", { href: isFile && linkTo(decode(name)) }, el("bdi", {}, nameOf(decode(name)))),
      isFormer ? el("span.how", {}, " (former name)") : null),
    el("td", {}, queued && holders.length === 0 ? "an older lock below this name" : claimList(holders)), el("td", {}, claimList(waiters)));
}

async function lockTable() {
  const { claims = [], count: all = 0, partial } = await view({ limit: CLAIMS_MAX });
  const locks = new Map();
  for (const claim of claims) {
    const id = `${claim.name} ${claim.queued} ${claim.former_name}`;
    locks.set(id, locks.get(id) ?? []).get(id).push(claim);
  }
  return [locks.size === 0 ? el("p.empty", {}, partial ? "No locks were found." : "No locks are held on keys that you may read.")
    : table("Locks and elections", ["Name", "Held by", "Waiting"], [...locks.values()].map(lockRow)),
  partial ? el("p.state", {}, "This list may be incomplete. For all holders and waiters, run 'keelfs locks' as root.")
    : all > claims.length ? el("p.state", {}, `For ${count(all - claims.length, "more holder or waiter", "more holders and waiters")}, run 'keelfs locks'.`) : null];
}

export class LeasesView {
  constructor() {
    const [locks, leases] = [el("div"), el("div")];
    this.followers = [new Follower(locks, async () => redraw(locks, await lockTable())),
      new Follower(leases, async () => redraw(leases, await this.leaseTable()))];
    this.element = el("div.page", {},
      el("section", {}, el("h2", {}, "Locks and elections"), this.followers[0].element),
      el("section", {}, el("h2", {}, "Leases"), el("p.state", {}, "A lease's keys are deleted when its client stops renewing it."),
        this.followers[1].element));
  }

  async leaseTable() {
    const listed = await call("lease/leases").catch(error => (error.code === DENIED ? null : Promise.reject(error)));
    // The member lists the leases by their remaining time, which would shuffle the rows.
    const ids = (listed?.leases ?? []).map(lease => lease.ID).sort();
    this.at = Math.min(this.at, Math.max(0, Math.ceil(ids.length / PAGE) - 1) * PAGE);
    const shown = await leasesFrom(ids, this.at);
    const turn = (label, at) => button(label, () => {
      this.at = at;
      this.followers[1].refresh();
    }, { disabled: at < 0 || at >= ids.length });
    return ids.length === 0 ? el("p.empty", {}, listed ? "There are no leases." : "You have no permission to list the leases.")
      : [table("Leases", ["Lease", "Time to live", "Keys"], shown.map(leaseRow)),
        el(".actions", { hidden: ids.length <= PAGE }, turn("Previous leases", this.at - PAGE), turn("Next leases", this.at + PAGE))];
  }

  show() {
    this.at = 0;
    this.followers.forEach(follower => follower.refresh());
  }
}
