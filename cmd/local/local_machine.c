#include "cmd/local/local_machine.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "admin/enroll/route_search.h"
#include "cmd/common/container.h"
#include "cmd/ctl/advice.h"
#include "cmd/ctl/message.h"
#include "lib/base/dir.h"
#include "lib/base/file.h"
#include "lib/base/text.h"
#include "lib/net/routes.h"

#define LOCAL_TIMEOUT_MS 30000

/* Puts the settings and the data on a container's only volume. A container that
 * was given its own /etc/keelfs keeps a host's paths. */
static void use_state_dir(struct machine *m)
{
    const char *state = getenv(CONTAINER_STATE_DIR);
    const char *data = getenv("ETCD_DATA_DIR");
    if (state == NULL || state[0] != '/' ||
        (file_exists(m->root, "etc/keelfs") && !file_exists(state, "etc"))) {
        return;
    }
    (void)snprintf(m->state, sizeof m->state, "%s", state);
    (void)path_join(state, "etc", m->etc);
    (void)path_join(state, "etc/pki", m->pki);
    (void)path_join(state, "data", m->data);
    if (data != NULL && data[0] == '/') {
        (void)snprintf(m->data, sizeof m->data, "%s", data);
    }
}

void machine_open(struct machine *m)
{
    const char *root = getenv("KEELFS_ROOT");
    *m = (struct machine){.root = ""};
    if (root != NULL && root[0] != '\0' && realpath(root, m->root) == NULL) {
        ctl_fail(CTL_BAD_ARGS, "cannot use KEELFS_ROOT '%s': %s", root,
                 strerror(errno));
    }
    (void)path_join(m->root, "etc/keelfs", m->etc);
    (void)path_join(m->root, "etc/keelfs/pki", m->pki);
    (void)path_join(m->root, "var/lib/keelfs", m->data);
    use_state_dir(m);
    routes_use_by_default(m->pki);
    m->is_member = file_exists(m->etc, MEMBER_SETTINGS);
    m->is_mount = file_exists(m->etc, MOUNT_SETTINGS);
    m->has_systemd = file_exists(m->root, "run/systemd/system");
}

const char *machine_mount_state(const struct machine *m, char ret[PATH_MAX])
{
    const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");
    if (m->state[0] != '\0') {
        return path_join(m->state, "mount", ret);
    }
    if (m->root[0] == '\0' && state != NULL && state[0] == '/') {
        return path_join(state, "keelfs", ret);
    }
    if (m->root[0] != '\0' || geteuid() == 0) {
        return path_join(m->root, "var/lib/keelfs-mount", ret);
    }
    ret[0] = '\0';
    return home != NULL && home[0] == '/'
               ? path_join(home, ".local/state/keelfs", ret)
               : ret;
}

void machine_check_prefix(const struct args *a)
{
    if (args_given(a, "prefix") && !pki_is_prefix(args_text(a, "prefix"))) {
        ctl_fail(CTL_BAD_ARGS,
                 "--prefix must end with a slash, and must not contain a "
                 "comma, a quote or a control character");
    }
}

/* --- files --- */

void machine_write(const char *dir, const char *name, mode_t mode,
                   const char *text)
{
    struct fault why;
    ctl_check(file_write(dir, name, mode, bytes_of(text), &why), &why);
}

void machine_delete(const char *dir, const char *name)
{
    struct fault why;
    ctl_check(file_delete(dir, name, &why), &why);
}

void machine_make_directory(const char *path, mode_t mode)
{
    struct fault why;
    /* Ignore the umask: the service may run as another user. */
    const mode_t mask = umask(0);
    enum status st = file_make_parents(path, 0755, &why);
    if (st == ST_OK && mkdir(path, mode) != 0 && errno != EEXIST) {
        st = fault_sys(&why, errno, "cannot create '%s'", path);
    }
    (void)umask(mask);
    if (st != ST_OK) {
        ctl_fail(CTL_ERROR, "%s%s", why.text,
                 st == ST_DENIED ? "; run as root" : "");
    }
}

bool machine_is_empty(const char *dir)
{
    scoped_dir d = dir_open(dir);
    const bool is_empty = dir_is_empty(&d, "@(lost+found|.new-*)");
    if (d.error != 0 && d.error != ENOENT) {
        ctl_fail(CTL_ERROR, "cannot read '%s': %s%s", dir, strerror(d.error),
                 d.error == EACCES ? "; run as root" : "");
    }
    return is_empty || d.error == ENOENT;
}

void machine_sleep_ms(int64_t ms)
{
    (void)nanosleep(&(struct timespec){ms / 1000, ms % 1000 * 1000000}, NULL);
}

/* --- this machine's ID, and requests to its member --- */

void machine_id(const char *pki, char ret[PKI_ID_SIZE])
{
    const size_t prefix = strlen(PKI_MACHINE_USER);
    char name[PKI_NAME_SIZE];
    scoped_buf cert = {0};
    ret[0] = '\0';
    if (file_read(pki, PKI_CERT, &cert, NULL) == ST_OK &&
        pki_cert_name(buf_bytes(&cert), name) &&
        strncmp(name, PKI_MACHINE_USER, prefix) == 0 &&
        pki_is_id(name + prefix)) {
        memcpy(ret, name + prefix, PKI_ID_SIZE);
    }
}

void machine_read_address(const char *word, struct buf *to)
{
    word += strncmp(word, "https://", 8) == 0 ? 8 : 0;
    const char *colon = strrchr(word, ':');
    if (word[0] == '[' ? strstr(word, "]:") != NULL
                       : colon != NULL && colon == strchr(word, ':')) {
        buf_puts(to, word);
    } else if (word[0] == '[') {
        buf_printf(to, "%s:%d", word, ENROLLMENT_PORT);
    } else {
        pki_write_address(word, ENROLLMENT_PORT, to);
    }
}

static bool write_own_address(const struct buf *settings, struct buf *to)
{
    const char *urls = fields_get(settings, "ETCD_INITIAL_ADVERTISE_PEER_URLS");
    return route_write_private(
               urls, fields_get(settings, "ETCD_LISTEN_PEER_URLS"),
               fields_get(settings, "ETCD_LISTEN_CLIENT_URLS"), to) ||
           pki_write_enrollment(urls, to);
}

enum status machine_request(const struct machine *m, const char *operation,
                            const struct buf *request, struct buf *response,
                            struct fault *reterr)
{
    scoped_buf settings = {0}, address = {0};
    if (m->is_mount && !m->is_member) {
        ctl_fail(CTL_ERROR, "this machine only mounts the cluster: run this "
                            "command as root on a member");
    }
    if (!m->is_member && advice_context.credentials != CREDENTIALS_UNREADABLE) {
        ctl_fail(CTL_ERROR,
                 "this machine was not set up with 'keelfs init' or 'keelfs "
                 "join': run this command as root on a member that was");
    }
    if (!settings_read(m, SETTINGS_EFFECTIVE, &settings) ||
        !write_own_address(&settings, &address)) {
        ctl_fail(CTL_ERROR,
                 "cannot read this member's address from '%s/%s': run this "
                 "command as root on a member that was set up with 'keelfs "
                 "init' or 'keelfs join'",
                 m->etc, MEMBER_SETTINGS);
    }
    return pki_ask(buf_text(&address),
                   &(struct pki_request){.dir = m->pki,
                                         .operation = operation,
                                         .body = buf_bytes(request),
                                         .timeout_ms = LOCAL_TIMEOUT_MS},
                   response, reterr);
}

const char *machine_own_name(struct arena *arena)
{
    char host[HOST_NAME_MAX + 1] = "";
    scoped_buf joined = {0};
    struct machine m;
    machine_open(&m);
    (void)gethostname(host, sizeof host - 1);
    (void)settings_read(&m, SETTINGS_JOINED, &joined);
    const char *name =
        fields_get(&joined, m.is_member ? "ETCD_NAME" : "KEELFS_MACHINE");
    name = arena_text(arena, bytes_of(name[0] != '\0' ? name : host));
    return name;
}

/* --- systemd --- */

const char *machine_unit(bool is_member)
{
    return is_member ? "keelfs.service" : "keelfs-mount.service";
}
