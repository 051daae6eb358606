// Selects the view from the URL fragment.
import { call } from "./api.js";
import { fromLink, nameOf } from "./bytes.js";
import { DeploysView } from "./deploys.js";
import { el, fill } from "./dom.js";
import { ChangesView, stopFeed } from "./feed.js";
import { learnAccounts } from "./file.js";
import { KeysView } from "./keys.js";
import { LeasesView } from "./leases.js";
import { live } from "./live.js";
import { MembersView } from "./members.js";
import { begin, hasLink, user } from "./session.js";
import { checkStatus, watchStatus } from "./status.js";

const main = document.getElementById("main");
const classes = new Map([["keys", KeysView], ["changes", ChangesView], ["leases", LeasesView], ["deploys", DeploysView],
  ["members", MembersView]]);
const views = {};
let current = null;

function route() {
  const [, kind = "keys", ...rest] = location.hash.split("/");
  const name = classes.has(kind) ? kind : "keys";
  const key = name === "keys" ? fromLink(rest.join("/")) : "";
  for (const link of document.querySelectorAll("nav a")) {
    link.toggleAttribute("aria-current", link.dataset.view === name);
  }
  document.title = `${key ? nameOf(key) : name} – keelfs`;
  stopFeed();
  current?.hide?.();
  current = views[name] ||= new (classes.get(name))();
  if (main.firstElementChild !== views[name].element) {
    fill(main, views[name].element);
  }
  views[name].show(kind, key, rest.join("/"));
}

async function start() {
  try {
    await begin();
    const [status] = await Promise.all([checkStatus(), user.isRoot && learnAccounts()]);
    const { members = [] } = await call("cluster/member/list", {}, { local: true });
    const self = members.find(member => member.ID === status.header.member_id);
    document.getElementById("node").textContent = self?.name ? `Member ${self.name}` : "";
    route();
    addEventListener("hashchange", route);
    addEventListener("quorum", () => current.onQuorum?.());
    watchStatus();
    live.run(Number(status.header.revision || 0));
  } catch (error) {
    fill(main, el("div.page", {}, el("p.wrong", {}, error.message),
      el("p", {}, el("a.button", { href: "", onclick: () => location.reload() }, "Retry"))));
  }
}

// A page restored from the browser's back/forward cache was frozen in the middle of its requests, so reload it.
addEventListener("pageshow", event => event.persisted && location.reload());
addEventListener("hashchange", () => hasLink() && location.reload());
start();
