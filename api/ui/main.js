// Which view is shown, by the address behind '#'.
import { call } from "./api.js";
import { fromLink, nameOf } from "./bytes.js";
import { el, fill } from "./dom.js";
import { feed } from "./feed.js";
import { KeysView } from "./keys.js";
import { LeasesView } from "./leases.js";
import { run } from "./live.js";
import { MembersView } from "./members.js";
import { begin } from "./session.js";

const main = document.getElementById("main");
const views = {};

const makers = {
  keys: () => new KeysView(),
  leases: () => new LeasesView(),
  members: () => new MembersView(),
  changes: () => ({
    element: el("div.page"),
    show() {
      fill(this.element, el("h2", {}, "Changes"), feed(() => true));
    },
  }),
};

function route() {
  const [, kind = "keys", ...rest] = location.hash.split("/");
  const name = kind in makers ? kind : "keys";
  const key = fromLink(rest.join("/"));
  for (const link of document.querySelectorAll("nav a")) {
    link.toggleAttribute("aria-current", link.dataset.view === name);
  }
  document.title = `${key ? nameOf(key) : name} – keelfs`;
  views[name] ||= makers[name]();
  if (main.firstElementChild !== views[name].element) {
    fill(main, views[name].element);
  }
  views[name].show(kind, key);
}

async function start() {
  try {
    await begin();
    const status = await call("maintenance/status");
    const { members = [] } = await call("cluster/member/list");
    const self = members.find(member => member.ID === status.header.member_id);
    document.getElementById("node").textContent = self?.name ?? "";
    route();
    addEventListener("hashchange", route);
    run(Number(status.header.revision || 0));
  } catch (error) {
    fill(main, el("div.page", {}, el("p.wrong", {}, error.message),
      el("p", {}, el("a.button", { href: "", onclick: () => location.reload() }, "Try again"))));
  }
}

// One that was kept while others were looked at had stopped in the middle of things.
addEventListener("pageshow", event => event.persisted && location.reload());
start();
