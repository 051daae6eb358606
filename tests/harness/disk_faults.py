"""Fails each call that changes a directory tree, in turn, through a preloaded library.

Unlike strace (crash_trace.py), it counts the calls of all threads and children together, covers files with random
names, and can be switched on while a process runs."""

import contextlib
import ctypes
import mmap
import os
import random
import subprocess

from harness import rig, tap

SOURCE = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <stddef.h>
#include <string.h>
#include <linux/fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>

/* The usual headers would conflict with the definitions below. */
char *getenv(const char *);
int snprintf(char *, size_t, const char *, ...);

enum { OFF, FAILS_ONCE, STAYS_FULL, KILLS };
static struct { _Atomic int mode, step, count; char tree[512], last[512], failed[512]; } *plan;
typedef long function(long, long, long, long, long, long, long);

__attribute__((constructor)) static void begin(void)
{
    int fd = ((int (*)(const char *, int, ...))dlsym(RTLD_NEXT, "open"))(getenv("DISK_FAULTS"), O_RDWR);
    plan = mmap(NULL, sizeof *plan, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
}

static int fails(const char *call, int fd, const char *name)
{
    char link[64], path[400] = "", text[512];
    if (plan == NULL || plan->mode == OFF) return 0;
    snprintf(link, sizeof link, "/proc/thread-self/fd/%d", fd);
    if (name[0] != '/' && readlink(link, path, sizeof path - 1) < 0) return 0;
    if (strncmp(name[0] == '/' ? name : path, plan->tree, strlen(plan->tree)) != 0) return 0;
    snprintf(text, sizeof text, "%s %s %s", call, path, name);
    const int is_next = strcmp(text, plan->last) != 0; /* a run of equal calls is one step */
    strcpy(plan->last, text);
    if (is_next && ++plan->count == plan->step) {
        strcpy(plan->failed, text);
    } else if (plan->mode != STAYS_FULL || plan->failed[0] == 0) {
        return 0;
    }
    if (plan->mode == KILLS) raise(SIGKILL);
    errno = plan->mode == STAYS_FULL ? ENOSPC : EIO;
    return plan->mode != STAYS_FULL || strstr("unlinkat rmdir remove", call) == NULL;
}

#define CALL(name, applies, fd, path) \
    long wrap_##name(long, long, long, long, long, long, long) __asm__(#name); \
    long wrap_##name(long a, long b, long c, long d, long e, long f, long g) \
    { \
        static function *next; \
        next = next != NULL ? next : (function *)dlsym(RTLD_NEXT, #name); \
        return (applies) && fails(#name, fd, (const char *)path) ? -1 : next(a, b, c, d, e, f, g); \
    }
#define BY_FD(name) CALL(name, 1, a, "")
#define BY_PATH(name) CALL(name, 1, -1, a)
#define AT(name) CALL(name, 1, a, b)
BY_FD(write) BY_FD(pwrite) BY_FD(pwrite64) BY_FD(fsync) BY_FD(ftruncate) BY_FD(ftruncate64) BY_FD(fallocate64)
BY_PATH(unlink) BY_PATH(rmdir) BY_PATH(remove) BY_PATH(mkostemp64) AT(unlinkat) AT(mkdirat) AT(linkat) AT(renameat)
CALL(mkdir, access((const char *)a, F_OK) != 0, -1, a) CALL(rename, 1, -1, b)
CALL(open, b & O_CREAT, -1, a) CALL(open64, b & O_CREAT, -1, a) CALL(openat64, c & O_CREAT, a, b)
CALL(syscall, a == SYS_writev || a == SYS_fdatasync, b, "") /* store/backend/write_pacing.c */
"""
MODES = (None, "EIO", "ENOSPC", "kill")  # one call fails; the disk stays full; the process dies


class Plan(ctypes.Structure):
    _fields_ = [(name, ctypes.c_int) for name in ("mode", "step", "count")] + \
               [(name, ctypes.c_char * 512) for name in ("tree", "last", "failed")]


class Faults:
    """Affects the processes that are started with `environment`, or below the command `wrap`."""

    def __init__(self):
        rig.need_program("cc")
        base = rig.directory()
        subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-o", base + "/faults.so", "-"], input=SOURCE, text=True, check=True)
        with open(base + "/plan", "w+b") as file:
            file.truncate(ctypes.sizeof(Plan))
            self.plan = Plan.from_buffer(mmap.mmap(file.fileno(), 0))
        self.environment = {"LD_PRELOAD": base + "/faults.so", "DISK_FAULTS": base + "/plan"}
        self.wrap = ["env", *map("=".join, self.environment.items())]
        self.mode = None

    def has_failed(self):
        return bool(self.plan.failed)

    @contextlib.contextmanager
    def below(self, tree):
        self.plan.tree = os.path.realpath(tree).encode()
        self.plan.mode = MODES.index(self.mode)
        try:
            yield
        finally:
            self.plan.mode = 0

    def visit(self, body, mode, step):
        """Returns the text of the body's failure, if any."""
        self.mode, self.plan.step, self.plan.count, self.plan.last, self.plan.failed = mode, step, 0, b"", b""
        try:
            body()
        except tap.Failure as failure:
            return "--at %s:%d (%s): %s" % (mode, step, self.plan.failed.decode(), failure)
        return None

    def explore(self, body, options, always=()):
        """Runs body(), which uses below(), without a fault and then once for each chosen mode and step. The steps in
        `always` count from the last one, and are the only ones outside the soak."""
        failure = self.visit(body, "EIO", 0)
        count = self.plan.count
        tap.expect(failure is None and count > 0, failure or "no call was intercepted")
        points = [(mode, step) for mode in options.mode or MODES[1:] for step in range(1, count + 1)]
        points = random.Random(tap.SEED).sample(points, min(options.points, len(points)))
        points = options.at or sorted({*points, *((mode, count - back) for mode, back in always)})
        failures, reached = [], 0
        for mode, step in points:
            failures += filter(None, [self.visit(body, mode, step)])
            if not self.has_failed() and not options.at:  # background work makes the number of steps vary
                failures += filter(None, [self.visit(body, mode, max(1, step * self.plan.count // count))])
            reached += self.has_failed()
        tap.note("%d steps; %d of %d faults were reached" % (count, reached, len(points)))
        tap.expect(not failures, "\n".join(failures))
        tap.expect(2 * reached >= len(points), "too few faults were reached")


def add_options(parser):
    parser.add_argument("--points", type=int, default=8 if tap.SOAK else 0, help="how many random faults each test gets")
    parser.add_argument("--mode", action="append", choices=MODES[1:])
    parser.add_argument("--at", action="append", type=lambda text: (text.split(":")[0], int(text.split(":")[1])),
                        metavar="MODE:STEP", help="only this fault")
