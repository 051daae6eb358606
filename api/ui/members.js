// The Members view: the cluster's members, and the metrics of the member that served the page.  It shows
// no other member's metrics, because the page contacts no other host (api-U2).
import { call } from "./api.js";
import { Follower } from "./current.js";
import { count, el, redraw, size, table } from "./dom.js";
import { alarmsOf, hex, isConnected, readMetrics } from "./health.js";
import { MachinesSection } from "./machines.js";
import { checkStatus } from "./status.js";

const GAP = 30000; // ms
const POINTS = 90;
const WIDTH = 240;
const HEIGHT = 56;

const rate = (...names) => (now, old) =>
  names.reduce((sum, name) => sum + Math.max(0, now.get(name) - old.get(name)), 0) / ((now.at - old.at) / 1000);
// The mean of a histogram's observations between two readings.
const mean = name => (now, old) => {
  const n = now.get(name + "_count") - old.get(name + "_count");
  return n > 0 ? (now.get(name + "_sum") - old.get(name + "_sum")) / n : null;
};
const value = name => now => now.get(name);

const perSecond = n => `${n >= 100 ? Math.round(n).toLocaleString("en") : n.toFixed(1)}/s`;
const milliseconds = s => `${(s * 1000).toFixed(s < 0.01 ? 2 : 0)} ms`;

const GRAPHS = [
  ["Writes", rate("etcd_mvcc_put_total", "etcd_mvcc_delete_total"), perSecond],
  ["Reads", rate("etcd_mvcc_range_total"), perSecond],
  ["WAL sync time", mean("etcd_disk_wal_fsync_duration_seconds"), milliseconds],
  ["Watch events", rate("etcd_debugging_mvcc_events_total"), perSecond],
  ["Store size", value("etcd_mvcc_db_total_size_in_bytes"), size],
  ["Memory", value("process_resident_memory_bytes"), size],
  ["CPU", rate("process_cpu_seconds_total"), n => `${(n * 100).toFixed(0)} %`],
  ["Keys", value("etcd_debugging_mvcc_keys_total"), n => n.toLocaleString("en")],
];

class Graph {
  constructor([label, read, write]) {
    this.read = read;
    this.write = write;
    this.points = [];
    this.number = el("strong");
    this.most = el("span.most");
    const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
    svg.setAttribute("viewBox", `0 0 ${WIDTH} ${HEIGHT}`);
    svg.setAttribute("preserveAspectRatio", "none");
    svg.setAttribute("aria-hidden", "true");
    this.line = document.createElementNS(svg.namespaceURI, "path");
    svg.append(this.line);
    this.element = el("figure", {}, el("figcaption", {}, el("span", {}, label), this.number), svg, this.most);
  }

  clear() {
    this.points = [];
    this.add();
  }

  add(now, old) {
    const point = now ? this.read(now, old) : null;
    this.points.push(point);
    this.points.splice(0, this.points.length - POINTS);
    const last = this.points.findLast(p => p !== null);
    const most = Math.max(...this.points.map(p => p ?? 0));
    redraw(this.number, last === undefined ? "–" : this.write(last));
    redraw(this.most, most > 0 ? `peak ${this.write(most)}` : "");
    let pen = "M";
    this.line.setAttribute("d", this.points.map((p, i) => {
      const x = WIDTH - (this.points.length - 1 - i) * (WIDTH / (POINTS - 1));
      const part = p === null ? "" : `${pen}${x.toFixed(1)} ${(HEIGHT - 2 - (HEIGHT - 6) * (most > 0 ? p / most : 0)).toFixed(1)}`;
      pen = p === null ? "M" : "L";
      return part;
    }).join(""));
  }
}

const urlsOf = (member, status) => (member.clientURLs || []).filter(url => /^https?:/.test(url)).map(url =>
  (member.ID === status.header.member_id ? el("span", {}, url) : el("a", { href: `${url}/ui/`, rel: "noreferrer" }, url)));

function memberRow(member, status, metrics) {
  const id = hex(member.ID);
  const self = member.ID === status.header.member_id;
  const trips = `etcd_network_peer_round_trip_time_seconds`;
  const n = metrics.get(`${trips}_count{To="${id}"}`);
  const roles = [member.ID === status.leader ? "leader" : member.isLearner ? "learner" : status.leader ? "follower" : "voter", self ? "this member" : null];
  const isWell = self ? status.leader !== undefined && !status.errors : isConnected(member, metrics);
  const health = self ? (isWell ? "serving" : alarmsOf(status).join(", ") || "no leader")
    : isWell ? `connected${n > 0 ? `, round trip ${milliseconds(metrics.get(`${trips}_sum{To="${id}"}`) / n)}` : ""}` : "not connected";
  return el("tr", {},
    el("th", { scope: "row" }, member.name || "not started yet", " ", el("code", {}, id)),
    el("td", {}, roles.filter(Boolean).join(", ")),
    el("td", {}, el(`span.health.${isWell ? "well" : "ill"}`, {}, health)),
    el("td", {}, urlsOf(member, status)));
}

export class MembersView {
  constructor() {
    this.graphs = GRAPHS.map(row => new Graph(row));
    this.table = el("div");
    this.state = el("p.state");
    this.alarms = el("div", { role: "status" });
    this.machines = new MachinesSection();
    this.members = el("section", {}, el("h2", {}, "Members"), this.table);
    this.follower = new Follower([this.machines.element, this.members,
      el("section", {}, el("h2", {}, "This member"), this.alarms, this.state, el(".graphs", {}, this.graphs.map(g => g.element)))], () => this.look());
    this.element = el("div.page", {}, this.follower.element);
  }

  async look() {
    const [{ members = [] }, status, metrics] = await Promise.all([
      call("cluster/member/list", {}, { local: true }), checkStatus(), readMetrics(AbortSignal.timeout(GAP))]);
    const quota = Number(status.dbSizeQuota || 0);
    const unlisted = this.machines.draw(members, member => urlsOf(member, status));
    redraw(this.table, table("Members", ["Name", "Role", "Seen from here", "Client URLs"],
      unlisted.map(member => memberRow(member, status, metrics))));
    this.members.hidden = unlisted.length === 0;
    redraw(this.alarms, status.errors ? el("p.wrong", {}, alarmsOf(status).join(", ")) : null);
    redraw(this.state, `keelfs, API ${status.version}; revision ${status.header.revision}, term ${status.raftTerm ?? 0}; ${
      size(status.dbSizeInUse ?? 0)} used, ${quota > 0 ? `quota ${size(quota)}` : "no quota"}; ${
      count(metrics.get("etcd_debugging_mvcc_watcher_total"), "watcher")}`);
    // The graphs begin again after a gap, or with another member.
    const continues = this.before?.member === status.header.member_id && metrics.at - this.before.at < GAP;
    this.graphs.forEach(graph => (continues ? graph.add(metrics, this.before) : graph.clear()));
    this.before = { ...metrics, member: status.header.member_id };
  }

  show() {
    this.follower.refresh();
  }
}
