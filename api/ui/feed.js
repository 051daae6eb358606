// Lists of changes, newest first, and the Changes view with its filters.
import { bytesOf, fromLink, linkTo, nameOf, textOf } from "./bytes.js";
import { author, button, count, el, field, fill, size, time } from "./dom.js";
import { ChangeLog, isListed, live } from "./live.js";
import { checkStatus } from "./status.js";

const PAGE = 100;

function row(change) {
  return el(`li.change.${change.what}`, {},
    el("span.when", {}, time(change.time)),
    el("span.what", {}, change.what),
    el("a.key", { href: linkTo(change.key, change.key.endsWith("/") && change.size === 0 ? "folder" : "keys") },
      el("bdi", {}, nameOf(change.key))),
    el("span.how", {}, `revision ${change.revision}`, change.what === "deleted" ? "" : `, ${size(change.size)}`),
    author(change.author));
}

const states = {
  live: "Live: new changes appear here.",
  connecting: "Connecting…",
  loading: "Reading the history…",
  disconnected: "Disconnected. Retrying…",
  denied: "You have no permission to watch these keys.",
};

// Returns an element that follows the log until it leaves the page.  older() extends the log into the past.
export function feed(log, isWanted = () => true, older = null) {
  const state = el("p.state", { role: "status" });
  const list = el("ol.changes");
  const end = el("p.empty");
  let shown = PAGE;
  let isDue = false;
  const more = button(`Show ${PAGE} more`, () => {
    shown += PAGE;
    draw();
  });
  const back = older && button("Search older revisions", older);
  const element = el("div", {}, state, list, end, more, back);
  const draw = () => {
    isDue = false;
    const wanted = log.changes.filter(isWanted);
    state.className = `state ${log.state}`;
    state.textContent = states[log.state];
    fill(list, wanted.slice(-shown).reverse().map(row));
    more.hidden = wanted.length <= shown;
    end.hidden = !more.hidden || log.state !== "live";
    end.textContent = log.isCut ? "Older changes are not listed. Filter by prefix or author to find them."
      : `${count(wanted.length, "change")} since revision ${log.from}${log.isComplete && log.from > 1 ? "; older revisions have been compacted" : ""}.`;
    back?.toggleAttribute("hidden", end.hidden || log.isComplete || log.isCut);
  };
  const stop = log.listen(() => {
    if (!element.isConnected) {
      stop();
    } else if (!isDue) {
      isDue = true;
      setTimeout(draw, 200);
    }
  });
  draw();
  return element;
}

// A term with "=" must equal a field of the author, so that uid=1 does not match uid=1000.
// Any other term may be a part of a field's value.
function isBy(change, terms) {
  const fields = change.author.toLowerCase().split(" ").filter(one => one.includes("="));
  return terms.every(term => fields.some(one => (term.includes("=") ? one === term : one.slice(one.indexOf("=")).includes(term))));
}

// The address is #/changes/PREFIX?author=TEXT.
export class ChangesView {
  constructor() {
    this.prefix = el("input", { type: "search", placeholder: "/config/", autocapitalize: "none", spellcheck: "false" });
    this.author = el("input", { type: "search", placeholder: "user=alice", autocapitalize: "none", spellcheck: "false" });
    this.result = el("div");
    const onsubmit = event => {
      event.preventDefault();
      const text = this.author.value.trim();
      location.hash = linkTo(bytesOf(this.prefix.value), "changes") + (text && `?${new URLSearchParams({ author: text })}`);
    };
    this.element = el("div.page", {}, el("h2", {}, "Changes"),
      el("form.filter", { onsubmit }, field("Key prefix", this.prefix), field("Author", this.author),
        el("button", { type: "submit" }, "Filter")),
      this.result);
  }

  show(kind, key, address) {
    const [path, query] = address.split("?");
    const prefix = fromLink(path);
    this.author.value = new URLSearchParams(query).get("author") ?? "";
    this.prefix.value = textOf(prefix) ?? nameOf(prefix);
    this.follow(prefix, this.author.value.toLowerCase().split(/\s+/).filter(Boolean), 1);
  }

  // A filter has a watch of its own, so that changes to other keys do not displace its results.
  async follow(prefix, terms, depth) {
    this.hide();
    const older = () => this.follow(prefix, terms, depth * 10);
    if (prefix === "" && terms.length === 0 && depth === 1) {
      fill(this.result, feed(live, change => isListed(change, prefix), older));
      return;
    }
    const log = this.log = new ChangeLog(prefix, change => isBy(change, terms) && isListed(change, prefix));
    fill(this.result, feed(log, undefined, older));
    try {
      log.run(Number((await checkStatus()).header.revision), depth);
    } catch (error) {
      fill(this.result, el("p.wrong", {}, error.message));
    }
  }

  hide() {
    this.log?.stop();
  }
}
