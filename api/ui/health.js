// The cluster's machines and problems, for the banner and the Members view.
import { DENIED, call, session } from "./api.js";
import { nameMachines } from "./dom.js";

const TIMEOUT = 10000; // ms
const PAUSE_PER_MACHINE = 2; // ms between overviews, whose cost for the members grows with the machines

// `machines` is what `keelfs status` shows.  It is null for users other than root, and in a cluster that `keelfs init`
// did not create.  The problems are then the members to which this member has no connection.
export const health = { machines: null, witness: null, services: [], problems: [] };

let isBusy = false;
let deniedToken;
let nextAt = 0;

// Fetches /metrics.  Samples are looked up by their full name, such as name{label="x"}.
export async function readMetrics(signal) {
  const response = await fetch("../metrics", { headers: session.isLink ? { Authorization: session.token } : {}, signal })
    .catch(() => Promise.reject(new Error("The member does not send its metrics.")));
  const found = new Map();
  for (const line of (await response.text()).split("\n")) {
    const at = line.lastIndexOf(" ");
    if (at > 0 && !line.startsWith("#")) {
      found.set(line.slice(0, at), Number(line.slice(at + 1)));
    }
  }
  return { at: performance.now(), get: name => found.get(name) ?? 0, found };
}

// The errors of a member's status are in etcd's words.  These are the words of `keelfs status`.
const ALARMS = [[/no leader/, "no leader"], [/alarm:NOSPACE/, "the store is full, and accepts only deletes"],
  [/alarm:CORRUPT/, "a member's data differs from that of the others"]];
export const alarmsOf = status =>
  [...new Set((status?.errors ?? []).map(text => ALARMS.find(([pattern]) => pattern.test(text))?.[1] ?? text.replace(/^etcdserver: /, "")))];

export const hex = id => BigInt(id).toString(16);

export const isConnected = (member, metrics) => [...metrics.found].some(([name, value]) =>
  name.startsWith("etcd_network_active_peers{") && name.includes(`Remote="${hex(member.ID)}"`) && value === 1);

async function readOverview(options) {
  if (deniedToken === session.token) {
    return null;
  }
  const { json } = await call("maintenance/overview", {}, options).catch(error => {
    deniedToken = error.code === DENIED ? session.token : undefined;
    return {};
  });
  return json ? JSON.parse(json) : null;
}

async function findDisconnected(options) {
  const { header, members = [] } = await call("cluster/member/list", {}, options);
  const others = members.filter(member => member.ID !== header.member_id);
  const metrics = others.length > 0 && await readMetrics(options.signal);
  return others.filter(member => metrics.found.size > 0 && !isConnected(member, metrics))
    .map(member => ({ severity: "warning", text: `the member ${member.name || hex(member.ID)} is not connected` }));
}

// Without a quorum, the request of a user with a password waits for its timeout, so callers do not wait for this.
// The event "health" announces the result.
export async function updateHealth() {
  if (isBusy || performance.now() < nextAt) {
    return;
  }
  isBusy = true;
  const options = { local: true, quiet: true, signal: AbortSignal.timeout(TIMEOUT) };
  const overview = await readOverview(options);
  health.problems = overview?.problems ?? await findDisconnected(options).catch(() => []);
  health.machines = overview?.machines ?? null;
  health.witness = overview?.witness ?? null;
  health.services = overview?.all_services ?? [];
  nameMachines(health.machines ?? []);
  nextAt = performance.now() + PAUSE_PER_MACHINE * (health.machines?.length ?? 0);
  isBusy = false;
  dispatchEvent(new Event("health"));
}
