#include "lib/base/shared_budget.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/shm.h>
#include <unistd.h>

#include "lib/base/text.h"

#define VARIABLE  "KEELFS_SHARED_BUDGET"
#define SLOTS_MAX 4096
/* A process may always hold this much, whatever the others do. */
#define ASSURED_BYTES ((uint64_t)2 << 20)

struct slot {
    _Atomic pid_t pid; /* 0: never used, like all later slots */
    _Atomic uint64_t bytes;
};

static struct table {
    uint64_t bytes_max;
    struct slot slots[SLOTS_MAX];
} * table;
static struct slot *own;

static struct table *attach(int id)
{
    void *memory = shmat(id, NULL, 0);
    return (intptr_t)memory != -1 ? memory : NULL;
}

bool shared_budget_create(uint64_t bytes)
{
    char text[16];
    const int id = shmget(IPC_PRIVATE, sizeof *table, 0600);
    if (id < 0) {
        return false;
    }
    struct table *t = attach(id);
    /* Linux lets others attach it until its last user has exited. */
    (void)shmctl(id, IPC_RMID, NULL);
    if (t == NULL) {
        return false;
    }
    t->bytes_max = bytes;
    (void)snprintf(text, sizeof text, "%d", id);
    return setenv(VARIABLE, text, 1) == 0;
}

static bool has_exited(pid_t pid)
{
    return kill(pid, 0) != 0 && errno == ESRCH;
}

static void join(void)
{
    const char *text = getenv(VARIABLE);
    struct shmid_ds about;
    uint64_t id;
    if (text == NULL || !text_number(bytes_of(text), 10, INT_MAX, &id) ||
        shmctl((int)id, IPC_STAT, &about) != 0 ||
        about.shm_segsz != sizeof *table) {
        return;
    }
    table = attach((int)id);
    for (size_t i = 0; table != NULL && i < SLOTS_MAX; i++) {
        struct slot *s = &table->slots[i];
        pid_t pid = s->pid;
        if (pid == 0 && own != NULL) {
            break;
        }
        /* After a reload, a slot has this process's ID already. */
        if (pid == getpid() ||
            (own == NULL && (pid == 0 || has_exited(pid)) &&
             atomic_compare_exchange_strong(&s->pid, &pid, getpid()))) {
            s->bytes = 0;
            own = s;
        }
    }
}

bool shared_budget_exists(void)
{
    static bool has_tried;
    if (!has_tried) {
        has_tried = true;
        join();
    }
    return own != NULL;
}

void shared_budget_add(int64_t change)
{
    if (shared_budget_exists()) {
        own->bytes += (uint64_t)change;
    }
}

static bool fits(uint64_t more, bool checks_processes)
{
    uint64_t sum = own->bytes + more;
    for (size_t i = 0; i < SLOTS_MAX && table->slots[i].pid != 0; i++) {
        const struct slot *s = &table->slots[i];
        if (s->bytes > 0 && !(checks_processes && has_exited(s->pid))) {
            sum += s->bytes;
        }
    }
    return sum <= table->bytes_max;
}

bool shared_budget_fits(uint64_t more)
{
    return !shared_budget_exists() || own->bytes + more <= ASSURED_BYTES ||
           fits(more, false) || fits(more, true);
}
