// Keeps every view current, or marks it as old with the reason (api-U10).
import { session } from "./api.js";
import { el, redraw } from "./dom.js";
import { live } from "./live.js";

const TICK = 200; // ms
const PERIOD = 2000; // ms between the loads of a view that no watch covers
const LATE = 5000; // ms, after which a running load makes its view old
const PAUSE_FACTOR = 2; // the pause after a load is so many times as long as the load

let ticks = 0;
const followers = () => [...document.querySelectorAll(".follower")].map(element => element.follower);

// Shows `content`, which load() reads and draws, and calls load() again when needed:
//   - after a change for which isAffected(change) is true.  Without isAffected, or without a watch, it polls;
//   - after a failure, during which `element` shows the error and marks the content as old;
//   - with the argument true if changes may have been missed: after an outage, or while it was not on the page.
// Changes cause at most one load in `pauseMin` ms.
export class Follower {
  constructor(content, load, isAffected = null, pauseMin = 0) {
    this.pauseMin = pauseMin;
    this.load = load;
    this.isAffected = isAffected;
    this.note = el("p", { role: "status" });
    this.element = el("div.follower", { identity: this }, this.note, content);
    this.element.follower = this;
    this.seenAtTick = ticks;
    this.endedAt = this.took = 0;
  }

  // Loads now, or right after the load that is running.
  refresh(mayHaveMissed = false) {
    this.isDue = true;
    this.mayHaveMissed ||= mayHaveMissed;
    this.isUrgent = true;
    this.running ??= this.run();
    return this.running;
  }

  async run() {
    await null; // the caller sets `running`, and may still have to put the element on the page
    do {
      const { mayHaveMissed } = this;
      this.isDue = this.isUrgent = this.mayHaveMissed = false;
      this.seenAtTick = ticks;
      this.beganAt = performance.now();
      try {
        await this.load(mayHaveMissed);
        this.mark("");
        this.isLoaded = true;
        this.hasFailed = false;
      } catch (error) {
        this.mark(error.message);
        this.hasFailed = true;
        this.mayHaveMissed ||= mayHaveMissed;
      }
      this.endedAt = performance.now();
      this.took = Math.min(this.endedAt - this.beganAt, LATE / PAUSE_FACTOR);
    } while (this.isUrgent);
    this.running = null;
  }

  mark(reason) {
    this.element.classList.toggle("old", reason !== "");
    this.note.classList.toggle("wrong", reason !== "");
    redraw(this.note, reason ? `${this.isLoaded ? "Not current: " : ""}${reason}` : null);
  }

  tick(now) {
    if (this.seenAtTick < ticks - 1) {
      this.isDue = this.mayHaveMissed = true;
    }
    this.seenAtTick = ticks;
    const isWatched = this.isAffected && live.state === "live";
    const pause = Math.max(PAUSE_FACTOR * this.took, this.isDue ? this.pauseMin : isWatched && !this.hasFailed ? Infinity : PERIOD);
    if (this.running && now - this.beganAt > LATE && !this.hasFailed) {
      this.mark("The member is slow to respond.");
    } else if (!this.running && now - this.endedAt >= pause && !document.hidden && !session.isSignedOut) {
      this.refresh(!isWatched);
    }
  }
}

// Shows a result that is not computed again, and marks it with `advice` once it may be out of date.
export function snapshot(content, isAffected, advice) {
  const follower = new Follower(content, () => Promise.reject(new Error(advice)), isAffected);
  return Object.assign(follower, { isLoaded: true, endedAt: performance.now() }).element;
}

// Call this whenever the page may have missed changes, or may now read or write other keys.
export function refreshAll() {
  followers().forEach(follower => (follower.isDue = follower.mayHaveMissed = true));
}

// `revision` is the store's, from before the first view was loaded.
export function keepCurrent(revision) {
  let liveState = "live";
  live.listen(news => {
    if (live.state === "live" && liveState !== "live" && live.connections > 1) {
      refreshAll();
    }
    liveState = live.state;
    for (const follower of news.length > 0 ? followers() : []) {
      // isAffected() sees every change, so that it can note what to load.
      follower.isDue = news.filter(change => change.revision > revision && follower.isAffected?.(change)).length > 0 || follower.isDue;
    }
  });
  addEventListener("quorum", refreshAll);
  setInterval(() => {
    ticks++;
    followers().forEach(follower => follower.tick(performance.now()));
  }, TICK);
  live.run(revision);
}
