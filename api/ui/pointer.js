// Holds a list of changes still while the mouse is on it, so that a click reaches the row that was aimed at.
let list = null;
let aimedNumber; // of the row to which the mouse last moved
const postponed = new Set();

const numberAt = target => target.closest?.(".change")?.querySelector(".number").textContent;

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
  return misses;
}

function aim({ target, pointerType }) {
  list = pointerType === "touch" ? null : target.closest?.(".changes");
  aimedNumber = list ? numberAt(target) : undefined;
  if (!list) {
    release();
  }
}

addEventListener("pointermove", aim);
addEventListener("wheel", aim, { passive: true });
addEventListener("scroll", () => (aimedNumber = undefined), true);
addEventListener("click", ({ target }) => list?.contains(target) || release(), true);
document.documentElement.addEventListener("pointerleave", aim);
