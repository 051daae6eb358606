// Finds keys by any part of their name.  The member does the matching, a bounded number of keys per request.
import { range, scan } from "./api.js";
import { INTERNAL, encode, endOf, linkTo, nameOf, textOf } from "./bytes.js";
import { snapshot } from "./current.js";
import { button, count, el } from "./dom.js";
import { fileOf, showTarget } from "./file.js";
import { health } from "./health.js";
import { readable } from "./session.js";

const PAGE = 100;
const CANDIDATES = 2000; // keys in one response that the page must still match

// Converts a path on a mount to its key, unless keys begin with the mount point too.
export async function keyOfPath(path) {
  const mounts = [...health.services.filter(row => row.kind === "mount").map(row => row.name), "/cluster"];
  const mount = mounts.find(name => (path + "/").startsWith(name + "/"));
  const isKey = !mount || await range(mount + "/", endOf(mount + "/"), { keys_only: true, limit: 1, count_bounded: true })
    .then(({ keys }) => keys.length > 0, () => false);
  return isKey ? path : path.slice(mount.length) || "/";
}

const folded = bytes => (textOf(bytes) ?? bytes).normalize().toLowerCase();

// The member ignores only the case of ASCII letters, so it gets the longest part of the text that has no others.
const asciiPart = text => text.split(/[^\0-\x7f]+/).reduce((a, b) => (b.length > a.length ? b : a));

function row(item) {
  const href = linkTo(item.key, fileOf(item).kind === "directory" ? "folder" : "keys");
  return el("li", {}, el("a.key", { href }, el("bdi", {}, nameOf(item.key))), showTarget(el("span.size"), item));
}

export class Search {
  constructor(text) {
    this.text = text;
    this.matches = key => folded(key).includes(folded(this.text));
    this.ranges = readable(); // not yet searched
    this.examined = 0;
    this.list = el("ol", { "aria-label": "Search results" });
    this.state = el("p.state", { role: "status" });
    this.button = button("Stop", () => (this.control ? this.stop() : this.page()));
    const isAffected = ({ key, what }) => ["created", "deleted"].includes(what) && this.matches(key);
    this.element = el("div.results", {}, snapshot([this.state, this.list, this.button], isAffected, "Keys may have come or gone. Search again."));
    this.page();
  }

  stop() {
    this.control?.abort();
  }

  summary() {
    return `${count(this.list.childElementCount, "match", "matches")} in ${this.ranges.length > 0 ? "the first " : ""}${count(this.examined, "key")}`;
  }

  async page() {
    const { ranges, list } = this;
    const wanted = list.childElementCount + PAGE;
    this.control = new AbortController();
    this.button.textContent = "Stop";
    let failure = "";
    try {
      this.text = await (this.converted ??= keyOfPath(this.text));
      const ascii = asciiPart(folded(this.text));
      const isExact = ascii.length === this.text.length;
      while (ranges.length > 0 && list.childElementCount < wanted) {
        this.state.textContent = `Searching: ${this.summary()}…`;
        const part = await scan(ranges[0].from, ranges[0].end,
          { key_contains: encode(ascii), limit: isExact ? wanted - list.childElementCount : CANDIDATES, signal: this.control.signal });
        list.append(...part.keys.filter(({ key }) => !key.startsWith(INTERNAL) && this.matches(key)).map(row));
        this.examined += part.count;
        ranges[0].from = part.next;
        if (part.next === null) {
          ranges.shift();
        }
      }
    } catch (error) {
      failure = error.name === "AbortError" ? "" : ` ${error.message}`;
    }
    this.control = null;
    this.state.textContent = `${this.summary()}.${failure}`;
    this.button.textContent = "Continue search";
    this.button.hidden = ranges.length === 0;
  }
}
