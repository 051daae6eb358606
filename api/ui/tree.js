// The tree of keys.  A folder's entries are requested when it is opened, one page at a time.
import { scan } from "./api.js";
import { INTERNAL, endOf, isIn, linkTo, nameOf } from "./bytes.js";
import { Follower } from "./current.js";
import { button, el, fill, redraw, size } from "./dom.js";
import { fileOf, showTarget } from "./file.js";

const PAGE = 200;

// Lists the next entries under a prefix.  A subfolder is one entry, however many keys it has.
export async function list(prefix, from, end, most) {
  const found = [];
  let limit = 500;
  while (found.length < most) {
    const before = found.length;
    const part = await scan(from, end, { limit });
    for (const item of part.keys) {
      const slash = item.key.indexOf("/", prefix.length);
      const name = slash < 0 ? item.key : item.key.slice(0, slash + 1);
      const isMarker = item.key === prefix && item.size === 0; // a directory marker
      if (found.at(-1)?.key === name || name === INTERNAL || isMarker) {
        from = slash < 0 ? item.key + "\0" : endOf(name);
        continue;
      }
      if (found.length === most) {
        return { found, next: item.key };
      }
      found.push(slash < 0 ? item : { attrs: "", ...(item.key === name && item), key: name, isFolder: true });
      from = slash < 0 ? item.key + "\0" : endOf(name);
    }
    from = part.more && part.next > from ? part.next : from;
    if (!part.more || !isIn(from, from, end)) {
      return { found, next: null };
    }
    limit = found.length - before < 3 ? 20 : 500; // in large subfolders, most fetched keys would be skipped
  }
  return { found, next: from };
}

const isOpen = node => node.row.getAttribute("aria-expanded") === "true";

export class Tree {
  // roots: { label, prefix, from, end }; chosen(key, isFolder, byHand)
  constructor(roots, chosen) {
    this.chosen = chosen;
    this.selected = null;
    this.element = el("ul.tree", { role: "tree", "aria-label": "Keys", onkeydown: e => this.onKey(e) });
    this.roots = roots.map(root => this.node({ ...root, key: root.prefix, isFolder: true }, null));
    this.element.append(...this.roots.map(node => node.element));
    this.follower = new Follower(this.element, isAll => this.reload(this.roots, isAll), change => this.onChange(change));
    this.roots[0]?.row.setAttribute("tabindex", "0");
  }

  node(item, parent) {
    const label = item.label ?? (nameOf(item.key.slice(parent.key.length)) || "(value of the directory key)");
    const level = parent ? parent.level + 1 : 1;
    const node = {
      ...item, parent, level, children: [], listed: 0, next: undefined,
      from: item.from ?? item.key, end: item.end ?? (item.isFolder ? endOf(item.key) : ""),
    };
    node.size = el("span.size");
    node.row = el("div.row", {
      role: "treeitem", tabindex: "-1", "aria-level": level, "aria-selected": "false",
      "aria-expanded": item.isFolder ? "false" : null, title: nameOf(item.key),
      onclick: () => this.choose(node),
    }, el("span.twisty", { "aria-hidden": "true" }), el("bdi.name", {}, label), node.size);
    node.row.style.setProperty("--level", level);
    node.row.node = node;
    node.group = el("ul", { role: "group", hidden: true });
    node.element = el("li", { role: "none", identity: item.key }, node.row, item.isFolder ? node.group : null);
    return node;
  }

  choose(node) {
    if (node.isFolder) {
      if (isOpen(node) && (this.selected === node || matchMedia("(max-width: 48rem)").matches)) {
        this.close(node);
      } else if (!isOpen(node)) {
        this.open(node);
      }
    }
    this.select(node);
    this.chosen(node.key, node.isFolder, true);
  }

  select(node) {
    this.selected?.row.setAttribute("aria-selected", "false");
    this.selected = node;
    node?.row.setAttribute("aria-selected", "true");
    if (node) {
      this.moveTo(node.row, false);
    }
  }

  moveTo(row, withFocus = true) {
    this.element.querySelectorAll('[tabindex="0"]').forEach(r => r.setAttribute("tabindex", "-1"));
    row.setAttribute("tabindex", "0");
    if (withFocus) {
      row.focus();
    }
  }

  close(node) {
    node.row.setAttribute("aria-expanded", "false");
    node.group.hidden = true;
  }

  async open(node) {
    const wasOpen = isOpen(node);
    node.row.setAttribute("aria-expanded", "true");
    node.group.hidden = false;
    if (node.next === undefined || !wasOpen) {
      await this.loadOrRetry(node, node.next === undefined ? PAGE : 0);
    }
    if (!wasOpen && node.children.some(isOpen)) {
      this.follower.refresh(true);
    }
  }

  async loadOrRetry(node, more) {
    node.loading ??= this.load(node, more).catch(() => {
      node.isOld = true;
      this.follower.refresh();
    });
    await node.loading;
    node.loading = null;
  }

  // Reloads the open folders that have changed, or all.
  async reload(nodes, isAll) {
    for (const node of nodes.filter(isOpen)) {
      await node.loading;
      if (isAll || node.isOld) {
        node.isOld = false;
        await this.load(node, 0).catch(error => {
          node.isOld = true;
          throw error;
        });
      }
      await this.reload(node.children, isAll);
    }
  }

  // Reloads as many entries as were shown, plus `more`.  Open subfolders stay open.
  async load(node, more) {
    node.row.ariaBusy = more > 0 ? "true" : null;
    try {
      const { found, next } = await list(node.key, node.from, node.end, Math.max(node.listed + more, PAGE));
      node.listed = found.length;
      // The entry that leads to the selected key is shown even if it lies beyond the listed ones.
      const { wanted } = node;
      const beyond = next !== null && wanted > found.at(-1).key ? (await list(node.key, wanted, node.end, 1)).found : [];
      found.push(...beyond.filter(item => item.key === wanted));
      const known = new Map(node.children.map(child => [child.key, child]));
      node.children = found.map(item => {
        const child = known.get(item.key) ?? this.node(item, node);
        if (!item.isFolder && child.shown !== item.revision) {
          const { isLink, isSpecial, kind } = fileOf(item);
          child.shown = item.revision;
          fill(child.size, isLink ? showTarget(el("span"), item) : isSpecial ? kind : size(item.size));
        }
        return child;
      });
      node.next = next;
      const rest = next === null ? null : el("li.rest", { role: "none" },
        button(`Show ${PAGE} more`, async () => {
          const shown = node.listed;
          await this.loadOrRetry(node, PAGE);
          node.children[shown]?.row.focus();
        }));
      const none = found.length === 0 ? el("li.rest", { role: "none" }, "No keys") : null;
      const about = el("li.rest.about", { role: "none", identity: 0 }, el("a", { href: linkTo(node.key, "folder") }, "Open this folder"));
      about.style.setProperty("--level", node.level);
      const elements = node.children.map(child => child.element);
      redraw(node.group, about, elements.slice(0, node.listed), rest, elements.slice(node.listed), none);
      // Tab enters the tree at one row, which may have been removed.
      if (!this.element.querySelector('.row[tabindex="0"]')) {
        this.moveTo(node.row, false);
      }
    } finally {
      node.row.removeAttribute("aria-busy");
    }
  }

  // Returns the deepest open folder that contains the key.
  above(key) {
    let at = this.roots.find(root => isIn(key, root.from, root.end) && key.startsWith(root.key));
    for (let below = at; below; below = at.children.find(c => c.isFolder && key.startsWith(c.key))) {
      if (below.row.getAttribute("aria-expanded") !== "true") {
        break;
      }
      at = below;
    }
    return at;
  }

  onChange({ key, what }) {
    const node = this.above(key);
    const shown = node?.children.find(c => (c.isFolder ? key.startsWith(c.key) : c.key === key));
    const isAffected = !!node && !(shown?.isFolder && what !== "deleted");
    // A folder whose last key is deleted leaves the one above it.
    for (let at = node; isAffected && at; at = what === "deleted" ? at.parent : null) {
      at.isOld = true;
    }
    return isAffected;
  }

  // Opens the key's parent folders, as far as they exist.
  async reveal(key) {
    let at = this.roots.find(root => key.startsWith(root.key) && (key === root.key || isIn(key, root.from, root.end)));
    while (at && at.key !== key) {
      const slash = key.indexOf("/", at.key.length);
      const wanted = at.wanted = slash < 0 ? key : key.slice(0, slash + 1);
      await this.open(at);
      if (at.next && !at.children.some(child => child.key === wanted)) {
        await this.loadOrRetry(at, 0);
      }
      at = at.children.find(child => child.key === wanted);
    }
    this.select(at ?? null);
    at?.row.scrollIntoView({ block: "nearest" });
  }

  onKey(event) {
    const row = event.target.closest(".row");
    if (!row) {
      return;
    }
    const { node } = row;
    const rows = [...this.element.querySelectorAll(".row")].filter(r => r.offsetParent !== null);
    const at = rows.indexOf(row);
    const act = {
      ArrowDown: () => rows[at + 1],
      ArrowUp: () => rows[at - 1],
      Home: () => rows[0],
      End: () => rows.at(-1),
      ArrowRight: () => (node.isFolder && !isOpen(node) ? void this.open(node) : node.isFolder ? rows[at + 1] : null),
      ArrowLeft: () => (isOpen(node) ? void this.close(node) : node.parent?.row),
      Enter: () => void this.choose(node),
      " ": () => void this.choose(node),
    }[event.key];
    if (act) {
      event.preventDefault();
      const next = act();
      if (next) {
        this.moveTo(next);
      }
    }
  }
}
