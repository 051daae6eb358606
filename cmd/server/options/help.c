/* Help and version texts. */

#include "cmd/server/options/help.h"

#include <stdio.h>
#include <string.h>

#include "cmd/common/version.h"

void help_version(void)
{
    (void)printf("keelfs Version: %s\n"
                 "etcd Version: %s\n",
                 KEELFS_VERSION, ETCD_VERSION);
}

static void help_flag(const struct flag *row)
{
    (void)printf("  --%s%s\n      %s", row->name, flag_placeholder(row->kind),
                 row->help);
    if (row->choices[0] != '\0') {
        (void)printf(row->kind == FLAG_GATE ? " (gate %s)" : " (%s)",
                     row->choices);
    }
    if (row->normal[0] != '\0') {
        (void)printf("; default %s", row->normal);
    }
    if (row->fate != FLAG_USED) {
        (void)printf("\n      [%s]", row->note);
    }
    (void)putchar('\n');
}

void help_server(const struct flag *table, size_t count)
{
    (void)fputs(
        "Usage: keelfs server --data-dir DIR --mount DIR [--mount DIR ...] "
        "[flags]\n"
        "\n"
        "Runs a node with its data in one directory and mounts the keystore at "
        "the others.\n"
        "SIGINT, SIGTERM or SIGHUP unmounts and stops; another one, a second "
        "later or more,\n"
        "ends the process at once.\n"
        "\n"
        "Flags are written --flag=value or --flag value. Each can be given as "
        "a variable\n"
        "too: --data-dir is ETCD_DATA_DIR, --mount is KEELFS_MOUNT (several: "
        "with ':').\n"
        "A flag wins over its variable. Command lines of etcd 3.4 to 3.6 are "
        "taken, those\n"
        "with --experimental- in front of a name too.\n",
        stdout);
    const char *group = "";
    for (size_t i = 0; i < count; i++) {
        if (strcmp(table[i].group, FLAG_GROUP_OLD) == 0) {
            continue;
        }
        if (strcmp(table[i].group, group) != 0) {
            group = table[i].group;
            (void)printf("\n%s:\n", group);
        }
        help_flag(&table[i]);
    }
}
