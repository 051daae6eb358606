// Changes as a list, the newest first, going on by itself.
import { linkTo, nameOf } from "./bytes.js";
import { count, el, size, time } from "./dom.js";
import { changes, listen, live } from "./live.js";

const SHOWN = 100;

function row(change) {
  return el(`li.change.${change.what}`, {},
    el("span.when", {}, time(change.time)),
    el("span.what", {}, change.what),
    el("a.key", { href: linkTo(change.key) }, el("bdi", {}, nameOf(change.key))),
    el("span.how", {}, `revision ${change.revision}`, change.what === "deleted" ? "" : `, ${size(change.size)}`));
}

const states = {
  live: "Live: what anyone changes appears here.",
  connecting: "Not connected. Trying again…",
  denied: "Your user may not watch these keys.",
};

// Returns the element; it stops when it has left the page.
export function feed(isWanted) {
  const state = el("p.state", { role: "status" });
  const list = el("ol.changes");
  const element = el("div", {}, state, list);
  let asked = false;
  const draw = () => {
    asked = false;
    const wanted = changes.filter(c => isWanted(c.key)).slice(-SHOWN).reverse();
    state.className = `state ${live.state}`;
    state.textContent = states[live.state];
    list.replaceChildren(...wanted.map(row));
    if (wanted.length === 0) {
      list.append(el("li.empty", {}, live.from > 1 ? `Nothing has changed since revision ${live.from}.` : "Nothing has changed yet."));
    } else if (wanted.length === SHOWN) {
      list.append(el("li.empty", {}, `Only the last ${count(SHOWN, "change")}.`));
    }
  };
  const stop = listen(() => {
    if (!element.isConnected) {
      stop();
    } else if (!asked) {
      asked = true;
      setTimeout(draw, 200);
    }
  });
  draw();
  return element;
}
