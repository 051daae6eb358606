/* The kernel's end of a mount: packets, and what belongs to the mount. */

#include "tests/sim/mount.h"

#include <fcntl.h>
#include <linux/fuse.h>
#include <stdlib.h>

#include "fs/session.h"
#include "lib/base/must.h"
#include "tests/sim/crew.h"
#include "tests/sim/internal.h"
#include "tests/sim/program.h"
#include "tests/sim/told.h"
#include "tests/sim/wire.h"

#define ASKERS_MAX 64
#define PACKET_MAX (256 * 1024)

struct mount {
    struct member *member;
    struct fs *fs;
    struct fs_options options;
    struct prng chance;    /* of the handovers' own */
    int64_t hands_over_ns; /* when the next one begins, or ends */
    bool waits;            /* it does */
    struct wire *wire;
    struct kernel *kernel;
    struct crew *crew;
    struct told *told;
    uint64_t count; /* of requests */
    size_t waiting; /* askers */
    bool asked;     /* by others than helpers */
    bool unread;    /* requests were sent that it may not have read */
    struct fuse_asker *askers[ASKERS_MAX];
    uint64_t waits_for[ASKERS_MAX];                /* unique of the request */
    uint8_t packet[PACKET_MAX], reply[PACKET_MAX]; /* sent; received last */
};

/* Pids of the simulation are none of this machine's. */
static uint32_t group_of(uint32_t thread)
{
    return thread;
}

static bool always_dying(uint32_t thread)
{
    (void)thread;
    return true;
}

static bool never_writing(uint32_t thread)
{
    (void)thread;
    return false;
}

static void send_request(struct mount *m, uint32_t opcode, uint64_t node,
                         uint64_t unique, uint32_t pid, struct bytes head,
                         struct bytes tail)
{
    const struct fuse_in_header header = {
        .len = (uint32_t)(sizeof header + head.size + tail.size),
        .opcode = opcode,
        .unique = unique,
        .nodeid = node,
        .pid = pid};
    m->unread = true;
    wire_send(m->wire, (struct bytes){(const uint8_t *)&header, sizeof header},
              head, tail);
}

void mount_ask(struct mount *m, struct fuse_asker *a, uint32_t opcode,
               uint64_t node, struct bytes head, struct bytes tail,
               fuse_reply *on_reply)
{
    must(a->on_reply == NULL && a->number < ASKERS_MAX);
    a->on_reply = on_reply;
    m->waiting++;
    m->asked |= a->number < ASKER_HELPERS;
    m->askers[a->number] = a;
    m->waits_for[a->number] = ++m->count * ASKERS_MAX + a->number;
    send_request(m, opcode, node, m->waits_for[a->number], a->pid, head, tail);
}

void mount_interrupt(struct mount *m, const struct fuse_asker *a)
{
    const struct fuse_interrupt_in in = {.unique = m->waits_for[a->number]};
    must(m->askers[a->number] == a);
    mount_tell(m, FUSE_INTERRUPT, 0,
               (struct bytes){(const uint8_t *)&in, sizeof in});
}

void mount_tell(struct mount *m, uint32_t opcode, uint64_t node,
                struct bytes head)
{
    /* Nobody's number stands behind it: no asker waits for 0. */
    send_request(m, opcode, node, ++m->count * ASKERS_MAX + ASKERS_MAX - 1, 0,
                 head, BYTES_NONE);
}

static bool take_reply(struct mount *m)
{
    struct fuse_out_header header;
    const size_t size = wire_receive(m->wire, m->reply, sizeof m->reply);
    if (size == 0) {
        return false;
    }
    must(size >= sizeof header);
    memcpy(&header, m->reply, sizeof header);
    const size_t number = header.unique % ASKERS_MAX;
    struct fuse_asker *a = m->askers[number];
    if (a != NULL && m->waits_for[number] == header.unique) {
        fuse_reply *on_reply = a->on_reply;
        a->on_reply = NULL;
        m->askers[number] = NULL;
        m->waiting--;
        on_reply(
            a, -header.error,
            (struct bytes){m->reply + sizeof header, size - sizeof header});
    }
    return true;
}

static void set_system(struct fs *fs)
{
    fs->system = (struct fs_system){.thread_group = group_of,
                                    .is_dying = always_dying,
                                    .is_writing = never_writing};
    programs_answer(&fs->system);
}

static void prepare(struct fs *fs, void *arg)
{
    struct mount *m = arg;
    set_system(fs);
    wire_attach(m->wire, fs);
    crew_go_on(m->crew, fs);
}

/* As if to another process, which has nothing but what it is told, and serves
 * only after a while.  False: nobody serves the mount now. */
static bool hand_over(struct mount *m, int64_t now_ns)
{
    struct buf state = {.size = 0};
    struct fault fault;
    int fd;
    if (now_ns < m->hands_over_ns ||
        (!m->waits && fs_pause(m->fs) != FS_QUIET)) {
        return !m->waits;
    }
    m->hands_over_ns = now_ns + (int64_t)prng_below(&m->chance, 500000000);
    m->waits = !m->waits;
    if (!m->waits) {
        fs_resume(m->fs, now_ns);
        m->unread = true;
        return true;
    }
    must(fs_hand_over(m->fs, &state, &fd, &fault) == ST_OK);
    if (fs_take_over_by(replica_kv(m->member->replica), fd, buf_bytes(&state),
                        &m->options, now_ns,
                        &(struct fs_loader){.prepare = prepare, .arg = m},
                        &m->fs, &fault) != ST_OK) {
        must_fail(__FILE__, __LINE__, fault.text);
    }
    buf_fini(&state);
    sim_count(m->member->sim, SIM_FAULT_HANDED_OVER);
    return false;
}

bool mount_turn(struct mount *m, int64_t now_ns)
{
    bool any = false;
    if (!hand_over(m, now_ns)) {
        return false;
    }
    if (fs_deadline_ns(m->fs) <= now_ns) {
        fs_on_time(m->fs, now_ns);
        any = true;
    }
    while (m->unread) {
        m->unread = fs_on_readable(m->fs, 0, now_ns) > 0;
        any = true;
    }
    while (m->waiting > 0 && take_reply(m)) {
        any = true;
    }
    return any;
}

/* How changes of elsewhere are shown. */
static enum fs_events draw_events(struct sim *s)
{
    static const enum fs_events all[] = {FS_EVENTS_AUTO,  FS_EVENTS_AUTO,
                                         FS_EVENTS_AUTO,  FS_EVENTS_AUTO,
                                         FS_EVENTS_WRITE, FS_EVENTS_RENAME};
    return all[prng_below(&s->prng, count_of(all))];
}

static struct fs *attach(struct member *member, enum fs_consistency consistency,
                         bool available, int fd, struct fs_options *ret_options)
{
    struct fs_options o;
    struct fault fault;
    struct fs *fs;
    fs_options_default(&o);
    o.uid = o.gid = 0;
    o.events = draw_events(member->sim);
    o.consistency = consistency;
    o.available = available;
    o.publish_idle_ms = 0; /* a value is whole, however long its writer takes */
    must(fs_attach(replica_kv(member->replica), fd, &o, &fs, &fault) == ST_OK);
    set_system(fs);
    *ret_options = o;
    return fs;
}

struct mount *mount_new(struct member *member, enum fs_consistency consistency,
                        bool available, int64_t now_ns)
{
    struct mount *m = xcalloc(1, sizeof *m);
    /* libfuse wants a descriptor; nothing goes through this one. */
    const int none = open("/dev/null", O_RDWR | O_CLOEXEC);
    must(none >= 0);
    m->member = member;
    m->fs = attach(member, consistency, available, none, &m->options);
    m->hands_over_ns = member->sim->options.handovers ? now_ns : INT64_MAX;
    prng_init(&m->chance, member->sim->options.seed ^ (uint64_t)now_ns);
    m->wire = wire_new();
    wire_attach(m->wire, m->fs);
    m->kernel = kernel_new(member, m);
    m->crew = crew_new(member->sim, m->kernel, m->fs);
    m->told = told_new(member->sim, m);
    const struct fuse_init_in init = {
        .major = FUSE_KERNEL_VERSION,
        .minor = 31,
        .max_readahead = 65536,
        .flags = FUSE_ATOMIC_O_TRUNC | FUSE_BIG_WRITES | FUSE_DO_READDIRPLUS |
                 FUSE_MAX_PAGES | FUSE_AUTO_INVAL_DATA | FUSE_PARALLEL_DIROPS |
                 FUSE_POSIX_LOCKS | FUSE_FLOCK_LOCKS};
    mount_tell(m, FUSE_INIT, 0,
               (struct bytes){(const uint8_t *)&init, sizeof init});
    (void)mount_turn(m, now_ns);
    return m;
}

bool mount_has_asked(struct mount *m)
{
    const bool asked = m->asked;
    m->asked = false;
    return asked;
}

struct kernel *mount_kernel(struct mount *m)
{
    return m->kernel;
}

bool mount_is_linearizable(const struct mount *m)
{
    return m->options.consistency == FS_LINEARIZABLE && !m->options.available;
}

void mount_check_end(struct mount *m)
{
    told_check_end(m->told);
}

void mount_free(struct mount *m)
{
    if (m == NULL) {
        return;
    }
    fs_free(m->fs);
    wire_free(m->wire);
    crew_free(m->crew);
    told_free(m->told);
    kernel_free(m->kernel);
    free(m);
}
