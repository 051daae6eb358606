#!/usr/bin/env python3
# test: "planted texts" tier=ci seconds=30 kind=tree args="--texts"
# test: "planted bugs" tier=soak seconds=600 kind=slow alone release=none args="{build}/planted --tap --sample 10 --seeds 200"
"""planted.py BUILD-DIR [--seeds N] [--only NAME,…] [--sample N] [--table] [--tap]
planted.py --texts

Builds the simulator from a copy of the sources with all the bugs of bugs.py in
it, each behind a switch, and runs it with one switched on after the other,
until a checker or an invariant stops it.  A bug that survives N seeds means a
checker that does not see it.
"""

import argparse
import concurrent.futures
import os
import random
import re
import shutil
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from bugs import BUGS, CHANGES, MACHINES, MEMBERS, RARE, SQUALLS, STALLS, TIMING
from client_bugs import CLIENT_BUGS
from hold_bugs import HOLD_BUGS
from mount_bugs import MOUNT_BUGS
from share_bugs import SHARE_BUGS
from witness_bugs import WITNESS_BUGS, WITNESS_FLAGS

BUGS = BUGS + CLIENT_BUGS + HOLD_BUGS + MOUNT_BUGS + SHARE_BUGS + WITNESS_BUGS

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
SEED_SECONDS = 60  # a run takes a fraction of one; a bug may make it hang

HEADER = """
#ifndef PLANTED_H
#define PLANTED_H
int planted_is(const char *name);
#define PLANTED(name) (__extension__({ \\
    static signed char planted_on_ = -1; \\
    if (planted_on_ < 0) planted_on_ = (signed char)planted_is(name); \\
    planted_on_ == 1; }))
#endif
"""

SWITCH = """
#include <string.h>
int planted_is(const char *name)
{
    extern char *getenv(const char *);
    const char *on = getenv("KEELFS_PLANTED");
    return on != NULL && strcmp(on, name) == 0;
}
"""


def read_sources():
    listed = subprocess.check_output([os.path.join(ROOT, "packaging/source-files"), "--others", "--exclude-standard"],
                                     text=True).split("\0")
    wanted = [path for path in listed if os.path.isfile(os.path.join(ROOT, path)) and not path.startswith("tests/compat/")]
    texts = {}
    for path in wanted:
        with open(os.path.join(ROOT, path), encoding="utf-8", errors="replace") as f:
            texts[path] = f.read()
    return texts


def plant(texts):
    for name, _, path, right, wrong in BUGS:
        if texts.get(path, "").count(right) != 1:
            sys.exit(f"planted: {name}: its text is not there once in {path}: "
                     "mend tests/planted/bugs.py")
        texts[path] = texts[path].replace(
            right, re.sub(r"\bBUG\b", f'PLANTED("{name}")', wrong))
    texts["lib/base/must.c"] += SWITCH
    texts["planted.h"] = HEADER


def write_changed(texts, to):
    """Only what changed is written, so that the second build is short."""
    for path, text in texts.items():
        full = os.path.join(to, path)
        try:
            with open(full, encoding="utf-8") as f:
                if f.read() == text:
                    continue
        except OSError:
            os.makedirs(os.path.dirname(full), exist_ok=True)
        with open(full, "w", encoding="utf-8") as f:
            f.write(text)


def build(directory, more):
    source = os.path.join(directory, "source")
    out = os.path.join(directory, "out")
    texts = read_sources()
    plant(texts)
    write_changed(texts, source)
    quiet = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    if not os.path.exists(os.path.join(out, "build.ninja")):
        shutil.rmtree(out, ignore_errors=True)
        done = subprocess.run(
            ["meson", "setup", out, source,
             "--buildtype=debugoptimized",
             f"-Dc_args=-include {source}/planted.h"], **quiet)
        if done.returncode != 0:
            sys.exit(done.stdout)
    done = subprocess.run(["ninja", "-C", out, "tests/sim/keelfs-sim",
                           "tests/sim/read_lease_walks", "tests/client/mirror/client_sim",
                           "tests/cmd/share_sim", "tests/lib/base/base_test", *more], **quiet)
    if done.returncode != 0:
        sys.exit(done.stdout)
    return os.path.join(out, "tests/sim/keelfs-sim")


def why_it_stopped(done):
    text = done.stdout + done.stderr
    found = re.search(r"FAILED: (.*)", text)
    if found:
        return found.group(1)
    lines = [line for line in text.splitlines() if line.strip()]
    return "invariant: " + (lines[-1] if lines else f"signal {-done.returncode}")


def hunt_leases(simulator, environment, first_seed, seeds):
    """Whole members have to find it, and so has consensus alone: the number of squalls.
    Of these, twenty take as long as one other seed; of walks, a hundred."""
    walks = os.path.join(os.path.dirname(simulator), "read_lease_walks")
    walked = subprocess.run(
        [walks], env=dict(environment, SEED=str(first_seed), WALKS=str(100 * seeds)),
        capture_output=True, text=True)
    if "walk number" not in walked.stdout + walked.stderr:
        return None, "walks do not find it"
    return hunt_squalls(simulator, environment, first_seed, seeds)


def hunt_squalls(simulator, environment, first_seed, seeds):
    done = subprocess.run(
        [simulator, "--squalls", "--seed", str(first_seed), "--seeds", str(20 * seeds)],
        env=environment, capture_output=True, text=True)
    found = re.search(r"seed (\d+) .*FAILED", done.stdout)
    if found:
        return int(found.group(1)) - first_seed + 1, why_it_stopped(done)
    return None, "squalls do not find it"


def hunt_client(simulator, environment, first_seed, seeds):
    """The simulation of client/. Five of its seeds are run for each one asked for."""
    program = os.path.join(os.path.dirname(simulator), "../client/mirror/client_sim")
    done = subprocess.run(
        [program], env=dict(environment, SEED=str(first_seed), CLIENT_SEEDS=str(5 * seeds)),
        capture_output=True, text=True)
    found = re.search(r"seed (\d+) .*FAILED", done.stderr)
    if found:
        return int(found.group(1)) - first_seed + 1, why_it_stopped(done)
    return None, "not found"


def hunt_share(simulator, environment, first_seed, seeds):
    """The simulation of shares. Each of its stories runs with these seeds."""
    done = subprocess.run(
        [os.path.join(os.path.dirname(simulator), "../cmd/share_sim")],
        env=dict(environment, SEED=str(first_seed), SHARE_SEEDS=str(seeds)), capture_output=True, text=True)
    found = re.findall(r"seed (\d+) FAILED: (.*)", done.stderr)
    return min(((int(seed) - first_seed + 1, why) for seed, why in found), default=(None, "not found"))


def hunt_hold(simulator, environment, first_seed, seeds):
    """The simulation of a lock's holders."""
    done = subprocess.run(
        [os.path.join(os.path.dirname(simulator), "../lib/base/base_test"), "-f", "hold.*"],
        env=dict(environment, SEED=str(first_seed), HOLD_SEEDS=str(seeds)), capture_output=True, text=True)
    found = re.search(r"seed (\d+) FAILED: (.*)", done.stderr)
    return (int(found.group(1)) - first_seed + 1, found.group(2)) if found else (None, "not found")


def hunt_mounts(simulator, environment, first_seed):
    """Each of its programs has to find it, on real mounts. The torture needs Debian's Python."""
    environment = dict(environment, SEED=str(first_seed),
                       KEELFS=os.path.join(os.path.dirname(simulator), "../../cmd/keelfs"))
    found = []
    cache = [(r"(stale or wrong): ", "real/fs/kernel_cache_stress_test.py", "single"),
             (r"(?m)^# +1  (.*)", "differential/differential.py", "--kernel-cache", "--shrink-seconds", "0")]
    torture = [(r"(an empty read)", "torture/torture.py", "--seconds", "20")]
    for pattern, program, *arguments in cache if environment["KEELFS_PLANTED"].startswith("kernel-") else torture:
        done = subprocess.run(["unshare", "--mount", "/usr/bin/python3", os.path.join(ROOT, "tests", program), *arguments],
                              env=environment, capture_output=True, text=True)
        found.append(re.search(pattern, done.stdout + done.stderr))
        if not found[-1]:
            return None, f"{program} does not find it"
    return 1, "; ".join(match.group(1) for match in found)


def hunt(simulator, name, first_seed, seeds):
    """The number of seeds it took, and what found it; (None, …) when nothing
    did."""
    environment = dict(os.environ, KEELFS_PLANTED=name)
    if any(name == bug[0] for bug in CLIENT_BUGS):
        return hunt_client(simulator, environment, first_seed, seeds)
    if any(name == bug[0] for bug in HOLD_BUGS):
        return hunt_hold(simulator, environment, first_seed, seeds)
    if any(name == bug[0] for bug in MOUNT_BUGS):
        return hunt_mounts(simulator, environment, first_seed)
    if any(name == bug[0] for bug in SHARE_BUGS):
        return hunt_share(simulator, environment, first_seed, seeds)
    if name in SQUALLS:
        return hunt_leases(simulator, environment, first_seed, seeds)
    if name in TIMING:
        return hunt_squalls(simulator, environment, first_seed, seeds)
    more = ["--changes", "1"] if name in CHANGES else []
    more += ["--edits"] if name.startswith("retry-") else []
    more += ["--lasting-stall"] if name in STALLS else []
    more += ["--bad-machines", "--changes", "1" if MEMBERS.get(name) == 1 else "0"] if name in MACHINES else []
    more += ["--members", str(MEMBERS[name])] if name in MEMBERS else []
    more += ["--witness", *WITNESS_FLAGS[name]] if name in WITNESS_FLAGS else []
    for i in range(seeds):
        try:
            done = subprocess.run(
                [simulator, "--seed", str(first_seed + i), *more], env=environment,
                capture_output=True, text=True, timeout=SEED_SECONDS)
        except subprocess.TimeoutExpired:
            return i + 1, "it never ended"
        if done.returncode != 0:
            return i + 1, why_it_stopped(done)
    return None, "not found"


def main():
    flags = argparse.ArgumentParser()
    flags.add_argument("build", nargs="?", default="build-planted")
    flags.add_argument("--texts", action="store_true",
                       help="only see whether each has its place in the sources")
    flags.add_argument("--seeds", type=int, default=400)
    flags.add_argument("--seed", type=int, default=1)
    flags.add_argument("--only")
    flags.add_argument("--sample", type=int)
    flags.add_argument("--table", action="store_true")
    flags.add_argument("--tap", action="store_true")
    o = flags.parse_args()
    if o.texts:
        plant(read_sources())
        return
    began = time.monotonic()
    bugs = [b for b in BUGS if b[1] and
            (not o.only or b[0] in o.only.split(","))]
    if o.sample:
        common = [b for b in bugs if b[0] not in RARE and b not in MOUNT_BUGS]
        bugs = random.Random(int(os.environ.get("SEED", "1"))).sample(common, min(o.sample, len(common)))
    simulator = build(os.path.abspath(o.build), ["cmd/keelfs"] if set(bugs) & set(MOUNT_BUGS) else [])
    if o.tap:
        print(f"1..{len(bugs) + 1}")
    # No bug: no failure. Else the others prove nothing.
    clean = hunt(simulator, "none", o.seed, 5)
    rows, missed = [], [] if clean[0] is None else ["none"]
    if o.tap:
        print(("ok" if not missed else "not ok"),
              "1 - without a bug the simulator finds none")
    with concurrent.futures.ThreadPoolExecutor(max_workers=2) as pool:
        jobs = [(b, pool.submit(hunt, simulator, b[0], o.seed, o.seeds))
                for b in bugs]
        for number, (bug, job) in enumerate(jobs, 2):
            took, why = job.result()
            if took is None:
                missed.append(bug[0])
            rows.append((bug[0], bug[1], took, why))
            if o.tap:
                print(("ok" if took else "not ok"),
                      f"{number} - {bug[0]}: {bug[1]}: {why}", flush=True)
            elif not o.table:
                print(f"{took or '-':>5}  {bug[0]:34} {why[:110]}", flush=True)
    if o.table:
        print("| bug | what it means | seeds | found by |\n|---|---|---|---|")
        for name, what, took, why in rows:
            print(f"| {name} | {what} | {took or 'not found'} | {why} |")
    if not o.tap:
        print(f"{len(rows) - len([m for m in missed if m != 'none'])} of "
              f"{len(rows)} found in {time.monotonic() - began:.0f} s; without "
              f"a bug: {'nothing' if clean[0] is None else clean[1]}")
    sys.exit(1 if missed else 0)


main()
