#include "cmd/setup/dropped.h"

#include <fnmatch.h>
#include <glob.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/ctl/message.h"
#include "cmd/local/departure.h"
#include "cmd/local/mount_access.h"
#include "cmd/setup/provision.h"
#include "lib/base/quote.h"
#include "lib/base/text.h"
#include "lib/net/peer/peer_address.h"
#include "lib/pki/records.h"

/* The lines that a setup writes by itself, or for one of the flags below. */
static const char generated[] =
    "@(ETCD_@(NAME|DATA_DIR|INITIAL_CLUSTER*|*_@(CLIENT|PEER)_URLS)=*|"
    "ETCD_?(PEER_)@(@(CERT|KEY|TRUSTED_CA)_FILE|CLIENT_CERT_AUTH)=*|"
    "ETCD_PEER_@(CERT_ALLOWED_HOSTNAME|SKIP_CLIENT_SAN_VERIFICATION)=*|"
    "KEELFS_@(MOUNT|MOUNT_OPTIONS|BACKUP_DIR|PKI_DIR|MACHINE)=*|"
    "KEELFS_ACCESS_VERSION=*|KEELFS_CERT_LIFETIME=7776000s|"
    "KEELFS_BACKUP_@(MAX_BYTES=" BACKUPS_BYTES "|KEEP_DAILY=" BACKUPS_DAILY
    "|KEEP_WEEKLY=" BACKUPS_WEEKLY "))";

/* --- finding the choices --- */

static void add(struct buf *choices, const char *name, const char *value,
                const char *usual)
{
    if (strcmp(value, usual) != 0) {
        fields_set(choices, name, value);
    }
}

static const char *without_root(const struct machine *m, const char *path)
{
    const size_t size = strlen(m->root);
    return strncmp(path, m->root, size) == 0 ? path + size : path;
}

static void add_member_choices(const struct machine *m,
                               const struct buf *settings, struct buf *to)
{
    char backups[PATH_MAX] = "/var/backups/keelfs";
    struct peer_address url;
    union peer_socket_address unused;
    struct fault why;
    if (peer_address_parse(fields_get(settings, "ETCD_ADVERTISE_CLIENT_URLS"),
                           &url, &why) == ST_OK) {
        /* The machine's own IP address is detected again, and may have changed
         * by then. */
        struct member_address own;
        int64_t port;
        const bool is_public = address_read_settings(settings, &own, &port) &&
                               address_is_translated(&own);
        if (is_public || !peer_address_is_numeric(&url, &unused)) {
            fields_set(to, "--address", url.host);
        }
        add(to, "--port", url.port, "2379");
    }
    add(to, "--mount-options", fields_get(settings, "KEELFS_MOUNT_OPTIONS"),
        "");
    if (m->state[0] != '\0') {
        (void)path_join(without_root(m, m->state), "backups", backups);
    }
    add(to, "--backup-dir",
        without_root(m, fields_get(settings, "KEELFS_BACKUP_DIR")), backups);
    if (settings_override(m, "ETCD_DATA_DIR") == NULL) {
        add(to, "ETCD_DATA_DIR", fields_get(settings, "ETCD_DATA_DIR"),
            m->data);
    }
}

static void add_mount_choices(const struct buf *settings, struct buf *to)
{
    scoped_buf prefix = {0};
    bool is_read_only;
    const char *others = mount_access_read(
        fields_get(settings, "KEELFS_MOUNT_OPTIONS"), &prefix, &is_read_only);
    add(to, "--prefix", prefix.size > 0 ? buf_text(&prefix) : "/", "/");
    add(to, "--read-only", is_read_only ? "true" : "", "");
    add(to, "--mount-options", others, "");
}

static void find_choices(const struct machine *m, struct buf *ret)
{
    char host[HOST_NAME_MAX + 1] = "";
    scoped_buf settings = {0};
    if (!settings_read(m, SETTINGS_JOINED, &settings)) {
        return;
    }
    (void)gethostname(host, sizeof host - 1);
    const char *name =
        fields_get(&settings, m->is_member ? "ETCD_NAME" : "KEELFS_MACHINE");
    add(ret, "--name", name[0] != '\0' ? name : host, host);
    add(ret, "--mount", without_root(m, fields_get(&settings, "KEELFS_MOUNT")),
        "/cluster");
    if (m->is_member) {
        add_member_choices(m, &settings, ret);
    } else {
        add_mount_choices(&settings, ret);
    }
    registry_each (line, &settings) {
        /* Other variables may hold secrets. */
        const bool is_ours =
            fnmatch("@(ETCD|KEELFS)_*", line, FNM_EXTMATCH) == 0;
        if (is_ours && fnmatch(generated, line, FNM_EXTMATCH) != 0) {
            buf_puts(ret, line);
            buf_append_byte(ret, 0);
        }
    }
}

/* Appends a choice as it is typed, after a blank. */
static void put_choice(struct buf *to, const char *choice)
{
    const size_t size = strcspn(choice, "=");
    buf_printf(to, " %.*s=", (int)size, choice);
    quote_shell_word(to, choice + size + (choice[size] == '='));
}

static void print_enabling(const char *share, const char *when)
{
    scoped_buf word = {0};
    quote_shell_word(&word, share);
    ctl_note("Note: 'keelfs leave' has turned off the share of %s, which keeps "
             "its present files. To turn it on %s, run:",
             strchr(share, '@') + 1, when);
    ctl_note("  systemctl enable --now %s", buf_text(&word));
    ctl_note("If the cluster lacks the directory, that gives all machines this "
             "one's files. If a restored cluster has other files, the share "
             "changes nothing, and 'keelfs status' says how to choose.");
}

/* --- leaving --- */

static void save(const char *dir, const char *name, struct bytes contents)
{
    struct fault why;
    if (file_write(dir, name, 0600, contents, &why) != ST_OK) {
        ctl_warn(
            "%s; keep this output, because the next setup cannot repeat it",
            why.text);
    }
}

static void record_shares(const struct machine *m, const char *dir)
{
    char pattern[PATH_MAX];
    scoped_buf seen = {0};
    glob_t links = {0};
    (void)glob(path_join(m->root,
                         "etc/systemd/system/*.wants/keelfs-share@*.service",
                         pattern),
               0, NULL, &links);
    for (size_t i = 0; i < links.gl_pathc; i++) {
        char *share = basename(links.gl_pathv[i]);
        share[strlen(share) - strlen(".service")] = '\0';
        if (fields_has(&seen, share, "")) {
            fields_set(&seen, share, "seen");
            save(dir, share, bytes_of(""));
            print_enabling(share, "after the next join");
        }
    }
    globfree(&links);
}

static void print_choices(const struct machine *m, const struct buf *choices)
{
    scoped_buf flags = {0};
    registry_each (choice, choices) {
        scoped_buf line = {0};
        put_choice(choice[0] == '-' ? &flags : &line, choice);
        if (line.size > 0) {
            ctl_note("Note: to keep the setting%s, add it to %s/%s %s the next "
                     "join.",
                     buf_text(&line), m->is_member ? m->root : m->etc,
                     m->is_member ? OVERRIDES : MOUNT_SETTINGS,
                     m->is_member ? "before" : "after");
        }
    }
    const bool has_identity = !fields_has(choices, "--name", "") ||
                              !fields_has(choices, "--address", "");
    if (flags.size > 0) {
        ctl_note(
            "Note: to get the same setup, give the next join these flags%s:",
            has_identity
                ? " (but give a copy of a machine its own name and address)"
                : "");
        ctl_note(" %s", buf_text(&flags));
    }
}

void dropped_record(void)
{
    char dir[PATH_MAX];
    scoped_buf choices = {0};
    struct machine m;
    machine_open(&m);
    /* Any user's `keelfs status` lists it. save() reports a failure. */
    if (mkdir(departure_dir(&m, dir), 0755) == 0) {
        (void)chmod(dir, 0755);
    }
    if (!m.is_member && !m.is_mount) {
        return; /* an unfinished setup leaves the earlier record as it is */
    }
    find_choices(&m, &choices);
    if (choices.size > 0) {
        save(dir, DROPPED_CHOICES, buf_bytes(&choices));
    }
    print_choices(&m, &choices);
    if (m.has_systemd) {
        record_shares(&m, dir);
    }
}

/* --- the next setup --- */

static bool is_named(const char *choice, const char *names)
{
    scoped_buf pattern = {0};
    buf_printf(&pattern, "@(%s)=*", names);
    return fnmatch(buf_text(&pattern), choice, FNM_EXTMATCH) == 0;
}

/* Returns true if the new setup has a value of its own for this choice, or no
 * use for it. */
static bool is_settled(const struct machine *m, const struct buf *current,
                       const char *choice)
{
    scoped_buf name = {0};
    buf_printf(&name, "%.*s", (int)strcspn(choice, "="), choice);
    registry_each (other, current) {
        if (is_named(other, buf_text(&name))) {
            return true;
        }
    }
    const char *of_other_kind = m->is_member
                                    ? "--prefix|--read-only"
                                    : "--address|--port|--backup-dir|ETCD_*";
    return is_named(choice, of_other_kind) ||
           settings_override(m, buf_text(&name)) != NULL;
}

static void put_remedy(struct buf *to, const struct machine *m,
                       const char *choice)
{
    if (is_named(choice, "--address|--port")) {
        buf_puts(to, "give it to 'keelfs move'");
    } else if (is_named(choice, "--prefix|--read-only")) {
        buf_puts(to, "give it to 'keelfs machine set' on a member");
    } else if (is_named(choice, "--name|ETCD_DATA_DIR|ETCD_WAL_DIR")) {
        buf_puts(to, "leave, and set this machine up with it");
    } else {
        buf_printf(to, "%s %s/%s, and restart the service",
                   is_named(choice, "--mount-options")
                       ? "add the options to KEELFS_MOUNT_OPTIONS in"
                   : is_named(choice, "--mount") ? "set KEELFS_MOUNT in"
                   : is_named(choice, "--backup-dir")
                       ? "set KEELFS_BACKUP_DIR in"
                       : "set it in",
                   m->etc, m->is_member ? MEMBER_SETTINGS : MOUNT_SETTINGS);
    }
}

void dropped_recall(void)
{
    char dir[PATH_MAX], file[PATH_MAX];
    scoped_buf former = {0}, current = {0}, shares = {0};
    struct machine m;
    machine_open(&m);
    if (file_read(departure_dir(&m, dir), DROPPED_CHOICES, &former, NULL) !=
        ST_OK) {
        buf_clear(&former);
    }
    find_choices(&m, &current);
    registry_each (choice, &former) {
        if (!is_settled(&m, &current, choice)) {
            scoped_buf typed = {0}, remedy = {0};
            put_choice(&typed, choice);
            put_remedy(&remedy, &m, choice);
            ctl_note("Note: before 'keelfs leave', this machine had%s. To get "
                     "that back, %s.",
                     buf_text(&typed), buf_text(&remedy));
        }
    }
    departure_shares(&m, &shares);
    registry_each (share, &shares) {
        print_enabling(share, "again");
    }
    (void)unlink(path_join(dir, DROPPED_CHOICES, file));
    (void)rmdir(dir); /* fails while a share is off */
}
