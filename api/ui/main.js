// Selects the view from the URL fragment.
import { isNobody, session } from "./api.js";
import { fromLink, nameOf } from "./bytes.js";
import { keepCurrent } from "./current.js";
import { DeploysView } from "./deploys.js";
import { el, fill } from "./dom.js";
import { ChangesView, stopFeed } from "./feed.js";
import { learnAccounts } from "./file.js";
import { KeysView } from "./keys.js";
import { LeasesView } from "./leases.js";
import { MembersView } from "./members.js";
import { begin, hasLink, user } from "./session.js";
import { SharesView } from "./shares.js";
import { checkStatus, watchStatus } from "./status.js";

const main = document.getElementById("main");
const classes = new Map([["keys", KeysView], ["changes", ChangesView], ["leases", LeasesView], ["deploys", DeploysView],
  ["shares", SharesView], ["members", MembersView]]);
const views = {};

function route() {
  const [, kind = "keys", ...rest] = location.hash.split("/");
  const name = classes.has(kind) ? kind : "keys";
  const key = name === "keys" ? fromLink(rest.join("/")) : "";
  for (const link of document.querySelectorAll("nav a")) {
    link.toggleAttribute("aria-current", link.dataset.view === name);
  }
  document.title = `${key ? nameOf(key) : name} – keelfs`;
  stopFeed();
  views[name] ||= new (classes.get(name))();
  if (main.firstElementChild !== views[name].element) {
    fill(main, views[name].element);
  }
  views[name].show(kind, key, rest.join("/"));
}

async function start() {
  const usesLink = hasLink();
  try {
    await begin();
    const [status] = await Promise.all([checkStatus(), user.isRoot && learnAccounts()]);
    route();
    addEventListener("hashchange", route);
    watchStatus();
    keepCurrent(Number(status.header.revision || 0));
  } catch (error) {
    const needsLink = session.isLink && isNobody(error) && !(usesLink && sessionStorage.getItem("link"));
    fill(main, el("div.page", {}, el("p.wrong", {}, error.message),
      needsLink ? null : el("p", {}, el("a.button", { href: "", onclick: () => location.reload() }, "Retry"))));
  }
}

document.querySelector(".skip").onclick = event => {
  event.preventDefault(); // the fragment selects the view
  main.focus();
};
// A page restored from the browser's back/forward cache was frozen in the middle of its requests, so reload it.
addEventListener("pageshow", event => event.persisted && !session.isEnding && location.reload());
addEventListener("hashchange", () => hasLink() && location.reload());
start();
