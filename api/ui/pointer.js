// Holds a list of changes still while the mouse is on it, so that a click reaches the row that was aimed at.
import { notice } from "./dom.js";

let list = null;
let aimedNumber; // of the row to which the mouse last moved
const postponed = new Set();

const numberAt = target => target.closest?.(".change, .history li")?.querySelector(".number, .what")?.textContent;

// Lets the page move, until the mouse does.
export function release() {
  const updates = [...postponed];
  list = null;
  postponed.clear();
  updates.forEach(update => update());
}

// If the page must hold still, returns true, and calls update() once it may move.
export function postpone(update) {
  if (list?.isConnected) {
    postponed.add(update);
  }
  return !!list?.isConnected;
}

// True if another row has moved under the mouse after all, as when a banner appears.  The next click counts.
export function missesAim({ target, pointerType, detail: clicks }) {
  const isMouse = clicks > 0 && pointerType !== "touch";
  const misses = isMouse && aimedNumber !== undefined && aimedNumber !== numberAt(target);
  aimedNumber = misses ? numberAt(target) : aimedNumber;
  if (misses) {
    notice("The list has moved, so the click was ignored. Check the row, and click again.");
  }
  return misses;
}

function aim({ target, pointerType }) {
  list = pointerType === "touch" ? null : target.closest?.(".changes");
  aimedNumber = pointerType === "touch" ? undefined : numberAt(target);
  if (!list) {
    release();
  }
}

// The second click of a double click does not count if the first has put another button under the pointer.
let firstClicked = null;
addEventListener("click", event => {
  const control = event.target.closest?.("button");
  const name = control && `${control.ariaLabel} ${control.textContent} ${control.closest("dialog")?.ariaLabel}`;
  if (event.detail <= 1) {
    firstClicked = name;
  } else if (control && name !== firstClicked) {
    event.preventDefault();
    event.stopImmediatePropagation();
  }
}, true);
addEventListener("pointermove", aim);
addEventListener("wheel", aim, { passive: true });
addEventListener("scroll", () => (aimedNumber = undefined), true);
addEventListener("click", ({ target }) => list?.contains(target) || release(), true);
document.documentElement.addEventListener("pointerleave", aim);
