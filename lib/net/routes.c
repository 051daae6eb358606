#include "lib/net/routes.h"

#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/file.h"
#include "lib/base/must.h"

#define PORTS_PER_MEMBER 3

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static char directory[PATH_MAX];

static void use(const char *dir, bool replaces)
{
    must(pthread_mutex_lock(&lock) == 0);
    if (replaces || directory[0] == '\0') {
        (void)snprintf(directory, sizeof directory, "%s", dir);
    }
    must(pthread_mutex_unlock(&lock) == 0);
}

void routes_use(const char *dir)
{
    use(dir, true);
}

void routes_use_by_default(const char *dir)
{
    use(dir, false);
}

bool routes_next(char **text, const char **ret_advertised,
                 const char **ret_actual)
{
    for (char *line; (line = strsep(text, "\n")) != NULL;) {
        *ret_advertised = strsep(&line, " ");
        *ret_actual = line;
        if (line != NULL) {
            return true;
        }
    }
    return false;
}

static bool apply(const char *advertised, const char *actual,
                  const struct peer_address *to, struct peer_address *ret)
{
    struct peer_address from, via;
    struct fault unused;
    char text[sizeof via.text + 32];
    if (peer_address_parse(advertised, &from, &unused) != ST_OK ||
        strcmp(from.host, to->host) != 0 ||
        peer_address_parse(actual, &via, &unused) != ST_OK ||
        via.path[0] != '\0') {
        return false;
    }
    const long below = strtol(from.port, NULL, 10) - strtol(to->port, NULL, 10);
    (void)snprintf(text, sizeof text, "%.*s%ld",
                   (int)(strlen(via.text) - strlen(via.port)), via.text,
                   strtol(via.port, NULL, 10) - below);
    if (below < 0 || below >= PORTS_PER_MEMBER ||
        peer_address_parse(text, &via, &unused) != ST_OK) {
        return false;
    }
    *ret = via;
    return true;
}

bool routes_find(const struct peer_address *to, struct peer_address *ret)
{
    char dir[PATH_MAX];
    scoped_buf file = {0};
    must(pthread_mutex_lock(&lock) == 0);
    memcpy(dir, directory, sizeof dir);
    must(pthread_mutex_unlock(&lock) == 0);
    if (dir[0] == '\0' || to->path[0] != '\0' ||
        file_read(dir, ROUTES_FILE, &file, NULL) != ST_OK) {
        return false;
    }
    char *rest = (char *)file.data;
    for (const char *advertised, *actual;
         routes_next(&rest, &advertised, &actual);) {
        if (apply(advertised, actual, to, ret)) {
            return true;
        }
    }
    return false;
}
