// Leases with their keys, and the locks and elections among those.
import { call, range } from "./api.js";
import { INTERNAL, decode, endOf, linkTo, nameOf } from "./bytes.js";
import { button, count, el, fill } from "./dom.js";

const PAGE = 50;
const KEYS_SHOWN = 5;

const hexOf = id => BigInt(id).toString(16);

// "job/694d…": in the queue for "job", with that lease; of Lock and of Campaign.
function queueOf(key, lease) {
  const end = "/" + hexOf(lease);
  return key.endsWith(end) ? key.slice(0, -end.length) : null;
}

async function leasesFrom(ids, at) {
  const found = await Promise.all(ids.slice(at, at + PAGE).map(ID =>
    call("lease/timetolive", { ID, keys: true }).catch(error => ({ ID, error }))));
  return found.map(l => ({ id: l.ID, ttl: Number(l.TTL || 0), granted: Number(l.grantedTTL || 0), error: l.error, keys: (l.keys || []).map(decode) }))
    .filter(l => l.error || l.ttl >= 0);
}

function leaseRow(lease) {
  const keys = lease.keys.filter(key => !key.startsWith(INTERNAL));
  const mount = keys.length < lease.keys.length;
  return el("tr", {},
    el("th", { scope: "row" }, el("code", {}, hexOf(lease.id))),
    el("td", {}, lease.error ? lease.error.message : `${lease.ttl} of ${lease.granted} s left`),
    el("td", {}, keys.slice(0, KEYS_SHOWN).map(key => el("a.key", { href: linkTo(key) }, el("bdi", {}, nameOf(key)))),
      keys.length > KEYS_SHOWN ? `and ${count(keys.length - KEYS_SHOWN, "more key")}` : null,
      mount ? "locks of a mount" : keys.length === 0 && !lease.error ? "no keys" : null));
}

// Who came first has it.
async function lockRow(queue) {
  const { keys: [first], count: size } = await range(queue + "/", endOf(queue + "/"),
    { limit: 1, sort_target: "CREATE", sort_order: "ASCEND" });
  return first && el("tr", {},
    el("th", { scope: "row" }, el("bdi.key", {}, nameOf(queue))),
    el("td", {}, el("a.key", { href: linkTo(first.key) }, first.value === "" ? "" : `${nameOf(first.value.slice(0, 80))}, `, `lease ${hexOf(first.lease)}`)),
    el("td", {}, size > 1 ? `${size - 1} waiting` : "nobody waits"));
}

async function locks(leases) {
  const queues = new Set(leases.flatMap(l => l.keys.map(key => queueOf(key, l.id))).filter(q => q !== null && !q.startsWith(INTERNAL)));
  const rows = await Promise.all([...queues].sort().map(queue => lockRow(queue).catch(() => null)));
  return rows.filter(row => row);
}

// The locks of files, as mounts record them (fs/lock/record.h): lines of words,
// numbers in hexadecimal, and the file's key behind the last one.
function fileLock(value) {
  const at = value.search(/^name /m);
  const lines = value.slice(0, at).split("\n").map(line => line.split(" "));
  const member = lines.find(line => line[0] === "member")?.[1] ?? "?";
  const held = lines.filter(line => line[0] === "has");
  const waiting = lines.filter(line => line[0] === "waits").length;
  return held.length + waiting === 0 ? null : el("tr", {},
    el("th", { scope: "row" }, el("bdi.key", {}, nameOf(value.slice(at + 5)))),
    el("td", {}, held.length === 0 ? "somebody else" : `process ${held.map(h => parseInt(h[6], 16)).join(", ")} at the mount of member ${member}`),
    el("td", {}, waiting > 0 ? `${waiting} waiting` : "nobody waits"));
}

async function fileLocks() {
  const from = INTERNAL + "locks/";
  const { keys } = await range(from, endOf(from), { limit: 200 });
  return keys.map(({ value }) => fileLock(value)).filter(row => row !== null);
}

const table = (label, names, rows) => el(".scroll", {}, el("table", { "aria-label": label },
  el("thead", {}, el("tr", {}, names.map(name => el("th", { scope: "col" }, name)))), el("tbody", {}, rows)));

export class LeasesView {
  constructor() {
    this.element = el("div.page");
  }

  async show() {
    let shown = [];
    let ids;
    const draw = async () => {
      const held = await locks(shown);
      const files = await fileLocks().catch(() => []);
      fill(this.element,
        el("section", {}, el("h2", {}, "Locks and elections"),
          held.length + files.length === 0 ? el("p.empty", {}, "Nobody holds a lock.")
            : table("Locks and elections", ["Name", "Held by", "Others"], [...held, ...files])),
        el("section", {}, el("h2", {}, "Leases"),
          el("p.state", {}, "A lease keeps its keys while its client renews it. ", button("Look again", () => this.show())),
          ids.length === 0 ? el("p.empty", {}, "There are no leases.") : table("Leases", ["Lease", "Time", "Keys"], shown.map(leaseRow)),
          at < ids.length ? button(`Show ${PAGE} more of ${count(ids.length, "lease")}`, next) : null));
    };
    let at = 0;
    const next = async () => {
      shown = [...shown, ...(await leasesFrom(ids, at))];
      at += PAGE;
      await draw();
    };
    try {
      ids = ((await call("lease/leases")).leases || []).map(lease => lease.ID);
      await next();
    } catch (error) {
      fill(this.element, el("h2", {}, "Leases"), el("p.wrong", {}, error.message));
    }
  }
}
