#include "cmd/share/unit/owners_monitor.h"

#include "lib/base/file.h"

#define LOCAL_OWNERS "owners"
#define LAST_CHECK   "owners-check"

void owners_monitor_remember(const struct runner *r)
{
    scoped_buf data = {0};
    struct owners_record local = {0};
    owners_record_local(r->world.ledger.roots[0].local, &local);
    owners_record_encode(&local, &data);
    (void)!file_write(r->records.directory, LOCAL_OWNERS, 0600,
                      buf_bytes(&data), NULL);
    owners_record_fini(&local);
}

void owners_monitor_recall(const struct runner *r, struct owners_record *to)
{
    scoped_buf data = {0};
    (void)!records_read(&r->records, LOCAL_OWNERS, &data, NULL);
    owners_record_decode(buf_bytes(&data), to);
}

static void load(struct owners_monitor *m, const struct runner *r)
{
    scoped_buf data = {0};
    (void)!records_read(&r->records, LAST_CHECK, &data, NULL);
    struct reader stored = reader_of(buf_bytes(&data));
    m->marking = read_u8(&stored) != 0 ? OWNERS_NAMES : OWNERS_NUMBERS;
    m->was_marked = read_u8(&stored) != 0;
    m->checked = read_u64(&stored);
    buf_append(&m->findings, read_sized(&stored));
    m->source_changes = reader_done(&stored) ? r->source.changes : 0;
    m->is_loaded = true;
}

static void store(const struct owners_monitor *m, const struct runner *r)
{
    scoped_buf data = {0};
    write_u8(&data, m->marking == OWNERS_NAMES);
    write_u8(&data, m->was_marked);
    write_u64(&data, m->checked);
    write_sized(&data, buf_bytes(&m->findings));
    (void)!file_write(r->records.directory, LAST_CHECK, 0600, buf_bytes(&data),
                      NULL);
}

/* Root's public files raise no finding, and another's may be stored anew. */
static uint64_t name_inputs(const struct owners_monitor *m,
                            const struct runner *r)
{
    scoped_buf all = {0};
    write_u64(&all, r->world.ledger.accounts);
    write_u8(&all, (uint8_t)m->marking);
    write_sized(&all, bytes_of(r->settings.owners));
    ledger_each(p, &r->world.ledger)
    {
        const struct entry *e = &p->shared;
        const bool is_roots = (e->uid | e->gid) == 0;
        const bool has_mode =
            e->kind == ENTRY_FILE || e->kind == ENTRY_DIRECTORY;
        if (has_mode && (!is_roots || (e->mode & S_IROTH) == 0)) {
            write_sized(&all, p->node.key);
            write_u32(&all, e->mode);
            write_u32(&all, e->uid);
            write_u32(&all, e->gid);
            write_svarint(&all, m->findings.size > 0 ? p->revision : 0);
        }
    }
    return hash_of(buf_bytes(&all));
}

static bool check(const struct owners_monitor *m, const struct runner *r,
                  struct buf *ret)
{
    const struct share_settings *s = &r->settings;
    const bool expects_names =
        s->owners[0] == '\0' ? m->was_marked : strcmp(s->owners, "names") == 0;
    struct owners_record local = {0};
    owners_monitor_recall(r, &local);
    const bool is_whole =
        owners_check(s->name, r->world.ledger.roots[0].source, &local,
                     expects_names ? OWNERS_NAMES : OWNERS_NUMBERS,
                     &r->world.ledger, r->local.events, ret);
    owners_record_fini(&local);
    return is_whole;
}

bool owners_monitor_step(struct owners_monitor *m, struct runner *r)
{
    scoped_buf findings = {0};
    if (r->source.roots[0].is_file || r->source.side.is_plain) {
        return true;
    }
    if (!m->is_loaded) {
        load(m, r);
    }
    if (m->source_changes != r->source.changes) {
        m->source_changes = r->source.changes;
        m->marking = owners_of(r->world.ledger.roots[0].source);
        m->was_marked |= m->marking == OWNERS_NAMES;
    }
    if (name_inputs(m, r) == m->checked) {
        return true;
    }
    local_scan_take_events(&r->local); /* such as those of its own state */
    if (r->local.due_ns != 0 || !check(m, r, &findings)) {
        return false;
    }
    buf_clear(&m->findings);
    buf_append(&m->findings, buf_bytes(&findings));
    m->checked = name_inputs(m, r);
    store(m, r);
    return true;
}
