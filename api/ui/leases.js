// The Leases view: leases with their keys, and the locks and elections that those keys represent.
import { DENIED, call, range } from "./api.js";
import { INTERNAL, decode, endOf, linkTo, nameOf } from "./bytes.js";
import { author, button, count, el, fill, machineOf, table } from "./dom.js";

const PAGE = 50;
const KEYS_SHOWN = 5;

const hexOf = id => BigInt(id).toString(16);

// Lock and Campaign create keys such as "job/694d", which end with the lease ID.  Returns "job", or null for other keys.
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
    el("td", {}, lease.error ? lease.error.message : `${lease.ttl} s of ${lease.granted} s`),
    el("td", {}, keys.slice(0, KEYS_SHOWN).map(key => el("a.key", { href: linkTo(key) }, el("bdi", {}, nameOf(key)))),
      keys.length > KEYS_SHOWN ? `and ${count(keys.length - KEYS_SHOWN, "more key")}` : null,
      mount ? "file locks of a mount" : keys.length === 0 && !lease.error ? "no keys" : null));
}

// The client with the oldest key holds the lock or is the leader. A key without a lease is no candidate.
async function lockRow(queue) {
  const { keys, count: all } = await range(queue + "/", endOf(queue + "/"),
    { limit: PAGE, sort_target: "CREATE", sort_order: "ASCEND" });
  const candidates = keys.filter(item => Number(item.lease || 0) !== 0);
  const [first] = candidates, size = all - keys.length + candidates.length;
  return first && el("tr", {},
    el("th", { scope: "row" }, el("bdi.key", {}, nameOf(queue))),
    el("td", {}, el("a.key", { href: linkTo(first.key) }, first.value === "" ? "" : `${nameOf(first.value.slice(0, 80))}, `, `lease ${hexOf(first.lease)}`),
      author(first.author)),
    el("td", {}, size > 1 ? count(size - 1, "client") : "none"));
}

async function locks(leases) {
  const queues = new Set(leases.flatMap(l => l.keys.map(key => queueOf(key, l.id))).filter(q => q !== null && !q.startsWith(INTERNAL)));
  const rows = await Promise.all([...queues].sort().map(queue => lockRow(queue).catch(() => null)));
  return rows.filter(row => row);
}

// One mount's record of its locks on a file (fs/lock/record.h): lines of words, numbers in hexadecimal,
// and the file's key at the end.
function lockRecord({ key, value, author: written }, names) {
  const at = value.startsWith("name ") ? 0 : value.indexOf("\nname ") + 1;
  const lines = value.slice(0, at).split("\n").map(line => line.split(" "));
  const member = lines.find(line => line[0] === "member")?.[1];
  const place = machineOf(written) ?? names.get(member);
  const processes = word => lines.filter(line => line[0] === word).map(([, call, access, , , , pid]) =>
    `process ${parseInt(pid, 16)}${place ? ` on ${place}` : ""} (${access === "write" ? "exclusive" : "shared"} ${call})`);
  return { file: key.slice(0, key.lastIndexOf("/")), name: value.slice(at + 5), holders: processes("has"), waiters: processes("waits") };
}

function processList(all) {
  const texts = [...new Set(all)]; // a process may lock many ranges
  return texts.length === 0 ? "none" : [...texts.slice(0, KEYS_SHOWN).map(text => el("div", {}, text)),
    texts.length > KEYS_SHOWN ? `and ${texts.length - KEYS_SHOWN} more` : null];
}

// One row for each locked file, from the records of all mounts.  `more`: there are further files.
async function fileLocks(limit) {
  const from = INTERNAL + "locks/";
  const [{ keys, more }, { members = [] }] = await Promise.all([range(from, endOf(from), { limit }),
    call("cluster/member/list", {}, { local: true })]);
  const names = new Map(members.map(member => [hexOf(member.ID), member.name]));
  const files = new Map();
  for (const record of keys.map(item => lockRecord(item, names))) {
    files.set(record.file, [...(files.get(record.file) ?? []), record]);
  }
  const rows = [...files.values()].slice(0, more ? -1 : undefined).map(records => { // the limit may have cut the last file
    const [holders, waiters] = [records.flatMap(r => r.holders), records.flatMap(r => r.waiters)];
    const { name } = records.find(r => r.holders.length > 0) ?? records[0];
    return holders.length + waiters.length === 0 ? null : el("tr", {},
      el("th", { scope: "row" }, el("a.key", { href: linkTo(name) }, el("bdi", {}, nameOf(name)))),
      el("td", {}, processList(holders)), el("td", {}, processList(waiters)));
  });
  return { rows: rows.filter(row => row !== null), more };
}

export class LeasesView {
  constructor() {
    this.element = el("div.page");
  }

  onQuorum() {
    this.show();
  }

  // pages: how many pages of leases and of file locks to show.
  async show(kind, key, address, pages = 1) {
    const turn = this.turn = {};
    const failed = error => ({ error, rows: [] });
    const leases = async () => {
      const ids = ((await call("lease/leases")).leases || []).map(lease => lease.ID);
      const shown = [];
      for (let at = 0; at < Math.min(ids.length, pages * PAGE); at += PAGE) {
        shown.push(...await leasesFrom(ids, at));
      }
      return { shown, rows: await locks(shown), more: ids.length > pages * PAGE };
    };
    const [api, files] = await Promise.all([leases().catch(failed), fileLocks(pages * 4 * PAGE).catch(failed)]);
    if (turn !== this.turn) {
      return;
    }
    const rows = [...api.rows, ...files.rows];
    const again = more => () => this.show(kind, key, address, pages + more);
    fill(this.element,
      el("section", {}, el("h2", {}, "Locks and elections"),
        rows.length > 0 ? table("Locks and elections", ["Name", "Held by", "Waiting"], rows)
          : el("p.empty", {}, api.error || files.error || api.more || files.more ? "No locks to show." : "No locks are held."),
        files.error ? el("p.state", {}, files.error.code === DENIED ? "You have no permission to read file locks." : files.error.message) : null),
      el("section", {}, el("h2", {}, "Leases"),
        el("p.state", {}, "A lease's keys are deleted when its client stops renewing it."),
        api.error ? el("p.wrong", {}, api.error.message) : api.shown.length === 0 ? el("p.empty", {}, "There are no leases.")
          : table("Leases", ["Lease", "Time to live", "Keys"], api.shown.map(leaseRow))),
      el(".actions", {}, button("Refresh", again(0)), api.more || files.more ? button("Show more locks and leases", again(1)) : null));
  }
}
