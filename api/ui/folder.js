// What differs between two revisions below a folder.
import { range } from "./api.js";
import { INTERNAL, endOf, nameOf } from "./bytes.js";
import { difference } from "./diff.js";
import { button, count, el, field, fill, notice } from "./dom.js";
import { feed } from "./feed.js";
import { valueAt } from "./history.js";
import { changes } from "./live.js";
import { mayWrite } from "./session.js";
import { revert } from "./value.js";

const PAGE = 1000; // keys asked for at a time
const SHOWN = 200; // differences

// All keys of that revision in order; its number comes first.
async function* keysAt(from, end, revision) {
  for (let more = true; more;) {
    const part = await range(from, end, { keys_only: true, limit: PAGE, revision });
    revision ||= part.revision;
    yield* part.keys;
    more = part.more;
    from = part.keys.length > 0 ? part.keys.at(-1).key + "\0" : from;
  }
}

// { key, old, now }: facts of before and after, one of them perhaps undefined.
async function* differences(from, end, before, after) {
  const sides = [keysAt(from, end, before), keysAt(from, end, after)];
  let [old, now] = await Promise.all(sides.map(side => side.next()));
  while (!old.done || !now.done) {
    const way = old.done ? 1 : now.done || old.value.key < now.value.key ? -1 : old.value.key > now.value.key ? 1 : 0;
    const { key } = (way > 0 ? now : old).value;
    if (!key.startsWith(INTERNAL) && (way !== 0 || old.value.revision !== now.value.revision)) {
      yield { key, old: way > 0 ? undefined : old.value, now: way < 0 ? undefined : now.value };
    }
    old = way <= 0 ? await sides[0].next() : old;
    now = way >= 0 ? await sides[1].next() : now;
  }
}

function row({ key, old, now }, before, after) {
  const what = !old ? "created" : !now ? "deleted" : "changed";
  const body = el("div");
  const show = async () => {
    const [a, b] = await Promise.all([old && valueAt(key, old.revision), now && valueAt(key, now.revision)]);
    fill(body, difference(a ? a.value : null, b ? b.value : null), old && after === 0 && mayWrite(key)
      ? el(".actions", {}, button("Go back", async event => {
        event.target.disabled = true;
        notice(await revert(key, old.revision, now?.revision ?? 0, before));
      }, { "aria-label": `Give ${nameOf(key)} its value of revision ${old.revision}` })) : null);
  };
  const details = el("details", { ontoggle: () => details.open && body.childElementCount === 0 && show().catch(e => notice(e.message)) },
    el("summary", {}, el(`span.what.${what}`, {}, what), " ", el("bdi.key", {}, nameOf(key))), body);
  return el("li", {}, details);
}

export function folderView({ key, from = key || "\0", end = endOf(key), label, create }) {
  const before = el("input", { type: "number", min: "1", required: true, inputmode: "numeric" });
  const after = el("input", { type: "number", min: "1", inputmode: "numeric", placeholder: "now" });
  const result = el("div", { "aria-live": "polite" });
  const head = el("p.facts");
  const compare = async event => {
    event.preventDefault();
    const rows = el("ol.differences");
    const state = el("p.state", {}, "Looking…");
    fill(result, state, rows);
    try {
      let found = 0;
      for await (const one of differences(from, end, Number(before.value), Number(after.value))) {
        if (++found > SHOWN) {
          break;
        }
        rows.append(row(one, Number(before.value), Number(after.value)));
      }
      state.textContent = found === 0 ? "Nothing differs."
        : found > SHOWN ? `The first ${count(SHOWN, "key")} that differ:` : `${count(found, "key")} ${found === 1 ? "differs" : "differ"}:`;
    } catch (error) {
      fill(result, el("p.wrong", {}, error.message));
    }
  };
  range(from, end, { count_only: true }).then(r => {
    head.textContent = `${count(r.count, "key")}, at revision ${r.revision}`;
    const last = changes.findLast(change => change.key.startsWith(key));
    before.value ||= Math.max(1, (last?.revision ?? r.revision) - 1);
  }, error => {
    head.textContent = error.message;
  });
  return el("article", {},
    el("h2.key", { tabindex: "-1" }, el("bdi", {}, label ?? nameOf(key))), head,
    el(".actions", {}, button("New key here", create)),
    el("section", {}, el("h3", {}, "Compare two revisions"),
      el("form.compare", { onsubmit: compare }, field("From revision", before), field("to revision", after), el("button", { type: "submit" }, "Compare")),
      result),
    el("section", {}, el("h3", {}, "Last changes"), feed(k => k.startsWith(key))));
}
