// Polls the member's status, and shows a banner while it has no quorum, does not respond or has warnings, and
// while the cluster has a problem.
import { call, cluster, session, setQuorum } from "./api.js";
import { count, el, fill } from "./dom.js";
import { health, updateHealth } from "./health.js";

const PERIOD = 2000; // ms
const TIMEOUT = 10000; // ms

let status = null;
let isDown = false;
let shown = "";

function warning() {
  if (isDown && session.isLink) {
    return ["The member or 'keelfs ui' does not respond.", "If that command has ended, close this tab."];
  }
  if (isDown) {
    return ["This member does not respond.", "The page shows what it loaded earlier, and keeps retrying."];
  }
  if (!cluster.hasQuorum) {
    return ["No quorum.", `This page shows the member's own replica${status ? ` at revision ${status.header.revision}` : ""}, ` +
      "which may be out of date. Editing is disabled until the quorum returns."];
  }
  // Alarms are among the problems that `keelfs status` finds.
  const alarms = health.machines ? [] : (status?.errors ?? []).map(text => ({ severity: "critical", text }));
  const problems = ["critical", "warning"].flatMap(severity =>
    [...alarms, ...health.problems].filter(problem => problem.severity === severity))
    .concat(health.problems.filter(problem => problem.code === "service_failed"));
  const more = problems.length > 1 ? ` (and ${count(problems.length - 1, "more problem")})` : "";
  const text = [...problems.slice(0, 1).map(problem => problem.text + more),
    ...(status?.warnings ?? []).map(line => line.replace(/^warning: /, ""))].join("; ");
  const title = problems[0]?.severity === "critical" ? "Critical:" : text === status?.quotaWarning ? "Quota warning:" : "Warning:";
  return text ? [title, text, problems.length > 0] : [];
}

function draw() {
  const [title, text, hasDetails] = warning();
  if (shown !== `${title}${text}`) { // a screen reader announces each update
    shown = `${title}${text}`;
    fill(document.getElementById("banner"),
      title ? [el("strong", {}, title), " ", text, " "] : [], hasDetails ? el("a", { href: "#/members" }, "Details") : null);
  }
}

export async function checkStatus(quiet = false) {
  status = await call("maintenance/status", {}, { local: true, quiet, signal: quiet ? AbortSignal.timeout(TIMEOUT) : null });
  isDown = false;
  if (!status.leader) {
    setQuorum(false);
  }
  draw();
  return status;
}

async function poll() {
  if (!document.hidden && !isDown) {
    updateHealth();
  }
  try {
    if (!document.hidden && (await checkStatus(true)).leader && !cluster.hasQuorum) {
      // Knowing a leader does not prove a quorum; a linearizable read does.
      await call("cluster/member/list", { linearizable: true }, { quiet: true });
      setQuorum(true);
    }
  } catch (error) {
    isDown = error.code === 0;
  }
  draw();
  setTimeout(poll, PERIOD);
}

export function watchStatus() {
  addEventListener("quorum", draw);
  addEventListener("health", draw);
  updateHealth();
  setTimeout(poll, PERIOD);
}
