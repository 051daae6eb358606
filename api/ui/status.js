// Polls the member's status.  While the page cannot be current, it marks the whole page as old, and a banner gives the
// reason.  Otherwise the banner names the member's warnings and the cluster's problems.
import { call, cluster, isNobody, session, setQuorum } from "./api.js";
import { refreshAll } from "./current.js";
import { button, count, el, redraw } from "./dom.js";
import { alarmsOf, health, updateHealth } from "./health.js";
import { fixOf } from "./machines.js";

const PERIOD = 2000; // ms
const TIMEOUT = 5000; // ms

let status = null;
let isDown = false;
let isAsleep = false; // the tab was hidden, and has had no response since
let namedMember = null;
let timer = null;

const details = problem => el("a", { href: problem?.share ? "#/shares" : "#/members" }, "Details");
const signIn = () => session.signIn().catch(() => {});

// Why the page shows old data, as [title, text, control]; or null.
function outage() {
  const old = "The page shows what it loaded earlier";
  if (session.isSignedOut) {
    return session.isLink ? ["This tab is signed out.", `${old}. Run 'keelfs ui' for a new link.`]
      : ["You are signed out.", `${old}.`, button("Sign in again", signIn)];
  }
  if (isDown) {
    return session.isLink ? ["The member or 'keelfs ui' does not respond.", `${old}. If that command has ended, close this tab.`]
      : ["This member does not respond.", `${old}, and keeps retrying.`];
  }
  const cause = health.problems.find(problem => problem.code === "no_quorum")?.text.replace(/^no quorum( here)?: /, "");
  return cluster.hasQuorum ? null
    : [cause ? `No quorum: ${cause}.` : "No quorum.", `This page shows the member's own replica${status ? ` at revision ${status.header.revision}` : ""}, ` +
      "which may be out of date. Editing is disabled until the quorum returns.", details()];
}

function warning() {
  // Alarms are among the problems that `keelfs status` finds.
  const alarms = health.machines ? [] : alarmsOf(status).map(text => ({ severity: "critical", text }));
  const problems = ["critical", "warning"].flatMap(severity =>
    [...alarms, ...health.problems].filter(problem => problem.severity === severity))
    .concat(health.problems.filter(problem => problem.code === "service_failed"));
  const more = problems.length > 1 ? ` (and ${count(problems.length - 1, "more problem")})` : "";
  const warnings = (status?.warnings ?? []).map(line => line.replace(/^warning: /, ""));
  const text = [...problems.slice(0, 1).map(problem => problem.text + more), ...warnings].join("; ");
  const severity = problems[0]?.severity;
  const title = severity === "critical" ? "Critical:" : severity === "note" && warnings.length === 0 ? "Note:"
    : text === status?.quotaWarning ? "Quota warning:" : "Warning:";
  // A typo in a share is repaired with one command, so the banner has it.
  const fix = problems[0]?.share ? [". Fix: ", ...fixOf(problems[0].fix)] : [];
  return text ? [title, [text, ...fix], problems.length > 0 ? details(problems[0]) : null] : [];
}

function draw() {
  const [title, text, control] = outage() ?? warning();
  document.getElementById("main").classList.toggle("old", isAsleep || !!outage());
  redraw(document.getElementById("banner"), title ? [el("strong", {}, title), " ", text, " ", control].flat() : []);
}

// `keelfs ui` or a proxy may turn to another member.
async function nameMember(id) {
  const { members = [] } = await call("cluster/member/list", {}, { local: true, quiet: true, signal: AbortSignal.timeout(TIMEOUT) });
  const name = members.find(member => member.ID === id)?.name;
  document.getElementById("node").textContent = name ? `Member ${name}` : "";
  if (namedMember !== null && namedMember !== id) {
    dispatchEvent(new Event("member"));
  }
  namedMember = id;
}

export async function checkStatus(quiet = false) {
  status = await call("maintenance/status", {}, { local: true, quiet, signal: quiet ? AbortSignal.timeout(TIMEOUT) : null });
  if (status.header.member_id !== namedMember) {
    await nameMember(status.header.member_id);
  }
  if (!status.leader) {
    setQuorum(false);
  }
  draw();
  return status;
}

async function look() {
  const [{ token }, wasOld] = [session, isAsleep || isDown || session.isSignedOut];
  try {
    await checkStatus(true);
    isAsleep = isDown = false;
    session.isSignedOut &&= token !== session.token;
    if (wasOld) {
      refreshAll();
    }
    if (status.leader && !cluster.hasQuorum) {
      // Knowing a leader does not prove a quorum; a linearizable read does.
      await call("cluster/member/list", { linearizable: true }, { quiet: true, signal: AbortSignal.timeout(TIMEOUT) })
        .then(() => setQuorum(true), () => {});
    }
    updateHealth();
  } catch (error) {
    isDown = !isNobody(error);
    if (!isDown && token === session.token && !session.isSignedOut) {
      session.isSignedOut = true;
      session.isLink || signIn();
    }
  }
}

async function poll() {
  clearTimeout(timer);
  // A hidden tab lets its token expire, but keeps `keelfs ui` running.
  if (document.hidden && !session.isLink) {
    isAsleep = true;
  } else {
    await look();
  }
  draw();
  clearTimeout(timer);
  timer = setTimeout(poll, PERIOD);
}

export function watchStatus() {
  ["quorum", "health"].forEach(type => addEventListener(type, draw));
  addEventListener("visibilitychange", poll);
  addEventListener("signin", () => {
    refreshAll();
    draw();
  });
  updateHealth();
  timer = setTimeout(poll, PERIOD);
}
