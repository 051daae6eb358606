// Lists of changes, newest first, and the Changes view with its filters.
import { facts } from "./api.js";
import { bytesOf, fromLink, linkTo, nameOf, textOf } from "./bytes.js";
import { changeRow } from "./change_row.js";
import { fold, hasBursts, isDeletion, netFiles, versionBefore } from "./changeset.js";
import { author, button, count, el, field, fill, size, time } from "./dom.js";
import { ChangeLog, isListed, live, selectsReports } from "./live.js";
import { checkStatus } from "./status.js";

const PAGE = 100;
const RECENT = 10; // at first, in a folder's view

function revisionRow(change) {
  return el(`li.change.${change.what}`, {},
    el("span.number", {}, String(change.revision)), el("span.when", {}, time(change.time, "full")),
    el("div", {}, el("span.what", {}, change.what), " ",
      el("a.key", { href: linkTo(change.key, change.key.endsWith("/") && change.size === 0 ? "folder" : "keys") },
        el("bdi", {}, nameOf(change.key))), author(change.author)),
    el("span.how", {}, change.what === "deleted" ? "" : size(change.size)));
}

const eventsOf = (log, prefix) => log.changes.filter(change => change.key.startsWith(prefix) && isListed(change, prefix));

// Returns { set, files } for each changeset with a net effect, oldest first.  If the log has only a part of
// its oldest revision, that cannot be undone, and its events come first as they are.
export function changesOf(log, prefix) {
  const [events, whole] = [eventsOf(log, prefix), event => event.revision > log.partial];
  const changes = fold(events.filter(whole), prefix, (log.from > 1 || log.isCut) && log.changes.find(whole))
    .map(set => ({ set, files: netFiles(set, prefix) })).filter(({ files }) => files.length > 0);
  return [...events.filter(event => !whole(event)), ...changes];
}

// Reads some of the replaced versions that the log lacks.  Returns false if none was missing.
async function readOldVersions(changes) {
  const missing = changes.flatMap(({ files }) => files ?? []).filter(file =>
    versionBefore(file) === undefined && !file.first.source.isRead && (hasBursts(file.last) || isDeletion(file.last)));
  for (const { first: { source } } of missing.slice(-PAGE)) {
    source.isRead = true;
    source.before = await facts(source.key, source.revision - 1).catch(() => undefined); // the file then counts as changed
  }
  return missing.length > 0;
}

// Shows the rows [id, build] in the list.  A row that is there already stays, with its focus and its open diff.
function update(list, rows) {
  const ids = new Set(rows.map(([id]) => id));
  [...list.children].filter(row => !ids.has(row.rowId)).forEach(row => row.remove());
  rows.forEach(([rowId, build], i) => {
    if (list.children[i]?.rowId !== rowId) {
      list.insertBefore(Object.assign(build(), { rowId }), list.children[i] ?? null);
    }
  });
}

const states = {
  live: "Live: new changes appear here.",
  connecting: "Connecting…",
  loading: "Reading the history…",
  disconnected: "Disconnected. Retrying…",
  denied: "You have no permission to watch these keys.",
};

// Returns an element that follows the log until it leaves the page.  older() extends the log into the past.
export function feed(log, prefix, { folder = "", older = null }) {
  const state = el("p.state", { role: "status" });
  const list = el("ol.changes");
  const end = el("p.empty");
  let shown = older ? PAGE : RECENT;
  let isDue = false;
  let isReading = false;
  const more = button(`Show ${PAGE} more`, () => {
    shown += PAGE;
    draw();
  });
  const back = older && button("Search older revisions", older);
  const every = el("input", { type: "checkbox", checked: selectsReports(prefix), onchange: () => draw() });
  const element = el("div", {}, el(".spread", {}, state, el("label.state", {}, every, " Show every revision")), list, end, more, back);
  const draw = async () => {
    isDue = false;
    const wanted = (every.checked ? eventsOf : changesOf)(log, prefix);
    state.className = `state ${log.state}`;
    state.textContent = states[log.state];
    update(list, wanted.slice(-shown).reverse().map(one => (!one.set ? [one, () => revisionRow(one)]
      : [[one.set.first.revision, one.set.last.revision, one.files.length, one.set.isCut].join(), () => changeRow(one.set, one.files, prefix, folder)])));
    more.hidden = wanted.length <= shown;
    end.hidden = !more.hidden || log.state !== "live";
    end.textContent = log.isCut ? "Older changes are not listed. Filter by prefix or author, or use 'keelfs changes'."
      : `${count(wanted.length, "change")} since revision ${log.from}${log.isComplete && log.from > 1 ? "; older revisions have been compacted" : ""}.`;
    end.append(every.checked ? "" : ' Keys with a lease and temporary files need "Show every revision".');
    back?.toggleAttribute("hidden", end.hidden || log.isComplete || log.isCut);
    if (!every.checked && !isReading) {
      isReading = true;
      const hasRead = await readOldVersions(wanted.slice(-shown));
      isReading = false;
      if (hasRead && element.isConnected) {
        setTimeout(draw, 200);
      }
    }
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
      fill(this.result, feed(live, prefix, { older }));
      return;
    }
    const log = this.log = new ChangeLog(prefix, change => isBy(change, terms) && isListed(change, prefix), terms.length > 0);
    fill(this.result, feed(log, prefix, { older }));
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
