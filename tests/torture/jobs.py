"""Jobs that every member's machine runs under the same locks, as cron would.

All jobs of a lock append to one local file while they run, so its lines show an overlap without any clock."""

import contextlib
import os
import random
import subprocess
import time

from harness import calls, rig
from harness.locks import is_frozen

FILE_LOCKS = ("flock-1", "flock-2")
NAMED_LOCKS = {"lock": (), "fence": ("--fence",)}
LOCKS = (*FILE_LOCKS, *NAMED_LOCKS)
FOLDER = "jobs"  # only on the mounts, so that no job locks a local file while its member is down
# These react to a child that stops, leave their process group, or signal it. `timeout` can end a job during a pause.
WRAPPERS = ((), ("su", "root", "-c", 'exec "$0" "$@"', "--"), ("setsid", "--wait"), ("timeout", "25"))
STEPS = (2, 2, 20, 300)  # of 0.1 s; the last outlasts a lock that is not renewed

# The steps are a grandchild's, as in a script.
SCRIPT = """for ((step = 0; step < $3; step++)); do
    [[ ! -e $4 ]] && echo "step $2 $EPOCHREALTIME" >>"$1" || break
    sleep 0.1
done | cat"""


def log_of(base, lock):
    return os.path.join(base, lock + ".log")


def note(base, lock, event, subject):
    with open(log_of(base, lock), "a") as log:
        log.write("%s %s %.6f\n" % (event, subject, time.time()))


def note_crash(base, member):
    for lock in FILE_LOCKS:
        note(base, lock, "crash", member)


def events(base, lock):
    with open(log_of(base, lock), "a+") as log:
        log.seek(0)
        return [tuple(line.split()) for line in log]


def last_machine(base, lock):
    """Returns None before the first step."""
    steps = [event for event in events(base, lock) if event[0] == "step"]
    return steps[-1][1].split(".")[0] if steps else None


def paused(base):
    """Returns the processes of this run's jobs that are stopped or frozen."""
    found = []
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        with contextlib.suppress(OSError):
            is_ours = base.encode() in calls.read("/proc/%d/cmdline" % pid)
            if is_ours and (is_frozen(pid) or b"State:\tT" in calls.read("/proc/%d/status" % pid)):
                found.append(pid)
    return found


def run(base, lock, member, endpoints, stop, seed):
    """Runs one job after the other on a member's machine, until the file `stop` exists."""
    rig.die_with_parent()
    os.setpgid(0, 0)
    chance = random.Random("%d %s %s" % (seed, lock, member.name))
    if lock in FILE_LOCKS:
        words = ["flock", os.path.join(member.root, FOLDER, lock)]
    else:
        words = [*member.network, rig.keelfs(), "--endpoints", endpoints, "lock", *NAMED_LOCKS[lock], "/" + lock, "--"]
    count = 0
    while not os.path.exists(stop):
        count += 1
        job = "%s.%d" % (member.name, count)
        note(base, lock, "start", job)
        script = ["bash", "-c", SCRIPT, "job", log_of(base, lock), job, str(chance.choice(STEPS)), stop]
        outer, inner = chance.choice(WRAPPERS), chance.choice(WRAPPERS)
        with open(os.path.join(base, "jobs.err"), "a") as errors:
            status = subprocess.call([*outer, *words, *inner, *script], stdin=subprocess.DEVNULL, stderr=errors)
        note(base, lock, "success" if status == 0 else "failure", job)
        time.sleep(chance.uniform(0.2, 1.0))
