// The signed-in user and their permissions.  The token stays in this tab.
import { DENIED, call, cluster, isNobody, isQuorumError, session } from "./api.js";
import { decode, endOf, isIn } from "./bytes.js";
import { ask, button, el, field } from "./dom.js";

const SIGN_OUT_MS = 10000;
const ALL = { from: "\0", end: "\0", read: true, write: true };
export const user = { name: "", rights: [ALL], isRoot: true };

// Converts a permission to a range.  An empty range end means the single key.
const rightOf = ({ permType = "READ", key, range_end: end }) => {
  const from = decode(key);
  return {
    from: from || "\0",
    end: end ? decode(end) : from + "\0",
    read: permType !== "WRITE",
    write: permType !== "READ",
  };
};

async function learnRights() {
  const { roles = [] } = await call("auth/user/get", { name: user.name });
  const isRoot = roles.includes("root");
  const found = isRoot ? [] : await Promise.all(roles.map(role => call("auth/role/get", { role })));
  user.isRoot = isRoot;
  user.rights = isRoot ? [ALL] : found.flatMap(role => role.perm || []).map(rightOf).sort((a, b) => (a.from < b.from ? -1 : 1));
  keep();
}

// Returns the keys that the user may read, as disjoint ranges.
export function readable() {
  const ranges = [];
  for (const { from, end, read } of user.rights) {
    const last = ranges.at(-1);
    if (read && last && (last.end === "\0" || from <= last.end)) {
      last.end = last.end === "\0" || end === "\0" ? "\0" : last.end > end ? last.end : end;
    } else if (read) {
      ranges.push({ from, end });
    }
  }
  return ranges;
}

// The readable parts of the keys with this prefix.
export function readableBelow(prefix) {
  const [from, end] = [prefix || "\0", endOf(prefix)];
  return readable().map(r => ({ from: r.from > from ? r.from : from, end: end === "\0" || (r.end !== "\0" && r.end < end) ? r.end : end }))
    .filter(r => isIn(r.from, r.from, r.end));
}

export const mayRead = key => user.rights.some(r => r.read && isIn(key, r.from, r.end));
export const mayWrite = key => cluster.hasQuorum && user.rights.some(r => r.write && isIn(key, r.from, r.end));

// Each sign-out stores a new mark that all tabs of this address share.  A tab that finds another mark than at its
// sign-in ends its session too, even if it was showing another site or was discarded at the time.
const MARK = `sign-out ${location.pathname}`;
let signOutSeen = null;
const hasMissedSignOut = () => !session.isLink && session.token !== "" && localStorage.getItem(MARK) !== signOutSeen;

function keep() {
  if (user.name && !session.isLink) {
    sessionStorage.setItem("user", JSON.stringify([user.name, session.token, user.rights, user.isRoot, signOutSeen]));
  } else {
    sessionStorage.removeItem("user");
  }
}

let label = ""; // who ran `keelfs ui`, whose user name in the cluster may be a machine's ID
let asking = null;
session.signIn = () => {
  if (session.isEnding) {
    throw Object.assign(new Error("You are not signed in."), { code: DENIED });
  }
  asking ||= dialog().finally(() => {
    asking = null;
  });
  return asking;
};

async function dialog() {
  const before = user.name;
  const name = el("input", { name: "name", autocomplete: "username", required: true, autocapitalize: "none" });
  const password = el("input", { name: "password", type: "password", autocomplete: "current-password", required: true });
  session.token = "";
  session.isSignedOut = true;
  const done = await ask("Sign in", [
    el("p", {}, "This cluster requires a user name and password."),
    field("User name", name), field("Password", password),
  ], "Sign in", async () => {
    const { token } = await call("auth/authenticate", { name: name.value, password: password.value }, { quiet: true });
    session.token = token;
    session.isSignedOut = false;
    user.name = name.value;
    signOutSeen = localStorage.getItem(MARK);
    return true;
  });
  if (!done) {
    throw Object.assign(new Error("You are not signed in."), { code: DENIED });
  }
  await learnRights();
  show();
  document.getElementById("main").hidden = !!before && before !== user.name;
  dispatchEvent(new Event("signin"));
  if (before && before !== user.name) {
    location.reload(); // the page still shows the previous user's data
  }
}

async function signOut() {
  if (session.isLink) {
    // The command ends, and anybody may then take its port, so the page is not reloaded.
    await call("ui/sign-out").catch(() => {});
    sessionStorage.setItem("link", JSON.stringify(["", ""]));
    location.replace("about:blank");
    return;
  }
  localStorage.setItem(MARK, `${Date.now()} ${Math.random()}`);
  await endSession();
}

// Revokes the token on all members, and forgets it.  A JWT stays valid until it expires.
async function endSession() {
  const { token } = session;
  const revocation = call("page/sign-out", {}, { quiet: true, signal: AbortSignal.timeout(SIGN_OUT_MS) });
  session.token = "";
  session.isSignedOut = session.isEnding = true;
  sessionStorage.removeItem("user");
  document.getElementById("main").hidden = true; // the user may decline the reload, to save an edit after signing in
  const failure = await revocation.then(() => null, error => error);
  if (failure && !isNobody(failure)) {
    await ask("The session has not ended on the server", [el("p", {}, failure.message),
      el("p", {}, "This browser has forgotten the token. A copy of it would stay valid until it expires.")], "Retry", async () => {
      session.token = token;
      const sent = call("page/sign-out", {}, { quiet: true });
      session.token = "";
      await sent.catch(error => isNobody(error) || Promise.reject(error));
    });
  }
  session.isEnding = false;
  location.reload();
}

// A page that was frozen, or in the browser's back-forward cache, gets no storage event.
for (const type of ["storage", "pageshow", "visibilitychange"]) {
  addEventListener(type, () => hasMissedSignOut() && endSession());
}

function show() {
  document.getElementById("who").replaceChildren(...(user.name || session.isLink
    ? [el("span", { title: user.name && `The user ${user.name} of the cluster` }, label || user.name), button("Sign out", signOut)] : []));
}

export const hasLink = () => location.hash.startsWith("#link=");

// Exchanges the secret in a link of `keelfs ui` for a token (cmd/ctl/ui/ui.c), or takes the token that this tab has.
async function beginWithLink() {
  session.isLink = true;
  if (hasLink()) {
    session.token = location.hash.slice("#link=".length);
    history.replaceState(null, "", location.pathname);
    const { name, token, person } = await call("ui/sign-in");
    sessionStorage.setItem("link", JSON.stringify([name, token, person]));
  }
  [user.name, session.token, label] = JSON.parse(sessionStorage.getItem("link"));
  if (user.name) {
    await learnRights().catch(() => {}); // the store has no such user if authentication is off
  }
  show();
}

export async function begin() {
  if (hasLink() || sessionStorage.getItem("link")) {
    await beginWithLink();
    return;
  }
  const kept = sessionStorage.getItem("user");
  if (kept) {
    [user.name, session.token, user.rights = [], user.isRoot = false, signOutSeen = null] = JSON.parse(kept);
    if (hasMissedSignOut()) {
      await endSession();
      throw new Error("You are signed out.");
    }
    // Reading roles needs a quorum.  The stored copy only selects what to request; the member checks each request.
    await learnRights().catch(error => {
      if (!isQuorumError(error)) {
        throw error;
      }
    });
    show();
  }
}
