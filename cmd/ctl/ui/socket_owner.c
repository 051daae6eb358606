#include "cmd/ctl/ui/socket_owner.h"

#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

/* Columns of /proc/net/tcp (proc(5)), numbered from the column "st" as 0. */
enum { COLUMN_UID = 4, COLUMN_INODE = 6, COLUMNS };

/* Reads the socket's owner from the columns. Returns false for a socket that
 * its process has closed: that stays in the table for a while, with inode 0 and
 * often with root's UID in place of its owner's. */
static bool read_owner(char *columns, uid_t *ret)
{
    const char *column[COLUMNS];
    char *rest = NULL;
    for (size_t i = 0; i < COLUMNS; i++) {
        column[i] = strtok_r(i == 0 ? columns : NULL, " ", &rest);
        if (column[i] == NULL) {
            return false;
        }
    }
    if (strcmp(column[COLUMN_INODE], "0") == 0) {
        return false;
    }
    *ret = (uid_t)strtoul(column[COLUMN_UID], NULL, 10);
    return true;
}

bool socket_owner(int fd, uid_t *ret)
{
    struct sockaddr_in own = {0}, peer = {0};
    socklen_t own_size = sizeof own, peer_size = sizeof peer;
    char wanted[40], line[256];
    bool found = false;
    if (getsockname(fd, (struct sockaddr *)&own, &own_size) != 0 ||
        getpeername(fd, (struct sockaddr *)&peer, &peer_size) != 0) {
        return false;
    }
    (void)snprintf(wanted, sizeof wanted, ": %08X:%04X %08X:%04X ",
                   peer.sin_addr.s_addr, ntohs(peer.sin_port),
                   own.sin_addr.s_addr, ntohs(own.sin_port));
    FILE *table = fopen("/proc/net/tcp", "re");
    if (table == NULL) {
        return false;
    }
    while (!found && fgets(line, sizeof line, table) != NULL) {
        char *match = strstr(line, wanted);
        found = match != NULL && read_owner(match + strlen(wanted), ret);
    }
    (void)fclose(table);
    return found;
}
