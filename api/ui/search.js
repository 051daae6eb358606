// Finds keys by any part of their name.  The member does the matching, a bounded number of keys per request.
import { scan } from "./api.js";
import { INTERNAL, encode, linkTo, nameOf } from "./bytes.js";
import { snapshot } from "./current.js";
import { button, count, el } from "./dom.js";
import { fileOf, showTarget } from "./file.js";
import { readable } from "./session.js";

const PAGE = 100;

function row(item) {
  const href = linkTo(item.key, fileOf(item).kind === "directory" ? "folder" : "keys");
  return el("li", {}, el("a.key", { href }, el("bdi", {}, nameOf(item.key))), showTarget(el("span.size"), item));
}

export class Search {
  constructor(text) {
    this.text = text;
    this.ranges = readable(); // not yet searched
    this.examined = 0;
    this.list = el("ol", { "aria-label": "Search results" });
    this.state = el("p.state", { role: "status" });
    this.button = button("Stop", () => (this.control ? this.stop() : this.page()));
    const isAffected = ({ key, what }) => ["created", "deleted"].includes(what) && key.toLowerCase().includes(text.toLowerCase());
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
      while (ranges.length > 0 && list.childElementCount < wanted) {
        this.state.textContent = `Searching: ${this.summary()}…`;
        const part = await scan(ranges[0].from, ranges[0].end,
          { key_contains: encode(this.text), limit: wanted - list.childElementCount, signal: this.control.signal });
        list.append(...part.keys.filter(item => !item.key.startsWith(INTERNAL)).map(row));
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
