#include "cmd/deploy/agent/elected.h"

#include <stdio.h>
#include <sys/stat.h>

#include "admin/deploy/leaders.h"
#include "cmd/service/service.h"
#include "lib/base/clock.h"
#include "lib/base/file.h"

static enum status check(const char *name, int size, int64_t since_ns,
                         struct fault *reterr)
{
    char dir[PATH_MAX], path[PATH_MAX];
    scoped_buf why = {0};
    struct stat file;
    enum status st = ST_OK;
    (void)snprintf(dir, sizeof dir, LEADERS_STATE "%.*s", size, name);
    if (stat(path_join(dir, LEADERS_ENDED, path), &file) == 0 &&
        clock_ns(CLOCK_REALTIME) - file.st_mtim.tv_sec * SECOND_NS -
                file.st_mtim.tv_nsec <
            loop_now_ns() - since_ns) {
        st = fault_set(reterr, ST_INVALID,
                       "the elected service %.*s has ended: %s", size, name,
                       file_read(dir, LEADERS_ENDED, &why, NULL) == ST_OK
                           ? buf_text(&why)
                           : "see its log");
    }
    return st;
}

enum status elected_check(const char *name, const char *health,
                          const struct units *daemons, int64_t since_ns,
                          struct fault *reterr)
{
    enum status st = check(name, (int)strlen(name), since_ns, reterr);
    for (size_t i = 0; st == ST_OK && i < daemons->count; i++) {
        const char *id = daemons->all[i].id;
        const char *suffix = strrchr(id, '.');
        st = suffix != NULL ? check(id, (int)(suffix - id), since_ns, reterr)
                            : ST_OK;
    }
    for (const char *at = health;
         st == ST_OK && (at = strstr(at, LEADERS_STATE)) != NULL;) {
        at += strlen(LEADERS_STATE);
        st = check(at, (int)strcspn(at, "/"), since_ns, reterr);
    }
    return st;
}
