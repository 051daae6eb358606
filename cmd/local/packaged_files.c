/* The files of packaging/ that `keelfs install` writes. packaging/meson.build
 * lists the same units for `meson install`.
 *
 * Debian 12's ccache overlooks a change of an embedded file, unless it finds
 * the word __TIME__ here. */

#include "cmd/local/install.h"

#define TEXT (const char *)(const unsigned char[])

/* clang-format off */
const struct packaged_file packaged_files[] = {
    {"backup-copy", TEXT {
#embed "../../packaging/helm/keelfs/files/backup-copy" suffix(, 0)
    }},
    {"keelfs.service", TEXT {
#embed "../../packaging/keelfs.service.in" suffix(, 0)
    }},
    {"keelfs-mount.service", TEXT {
#embed "../../packaging/keelfs-mount.service.in" suffix(, 0)
    }},
    {"keelfs-guard@.service", TEXT {
#embed "../../packaging/keelfs-guard@.service.in" suffix(, 0)
    }},
    {"keelfs-share@.service", TEXT {
#embed "../../packaging/keelfs-share@.service.in" suffix(, 0)
    }},
    {"keelfs-agent@.service", TEXT {
#embed "../../packaging/keelfs-agent@.service.in" suffix(, 0)
    }},
    {"keelfs-register@.service", TEXT {
#embed "../../packaging/keelfs-register@.service.in" suffix(, 0)
    }},
    {"keelfs-render@.service", TEXT {
#embed "../../packaging/keelfs-render@.service.in" suffix(, 0)
    }},
    {"keelfs-leader@.service", TEXT {
#embed "../../packaging/keelfs-leader@.service.in" suffix(, 0)
    }},
    {"keelfs-reload@.service", TEXT {
#embed "../../packaging/keelfs-reload@.service.in" suffix(, 0)
    }},
    {"keelfs-recover-shares.service", TEXT {
#embed "../../packaging/keelfs-recover-shares.service.in" suffix(, 0)
    }},
    {"keelfs-report.service", TEXT {
#embed "../../packaging/keelfs-report.service.in" suffix(, 0)
    }},
    {"keelfs-witness.service", TEXT {
#embed "../../packaging/keelfs-witness.service.in" suffix(, 0)
    }},
    {"keelfs-backup-copy.service", TEXT {
#embed "../../packaging/keelfs-backup-copy.service.in" suffix(, 0)
    }},
    {"keelfs-backup-copy.timer", TEXT {
#embed "../../packaging/keelfs-backup-copy.timer" suffix(, 0)
    }},
    {"keelfs.sysusers", TEXT {
#embed "../../packaging/keelfs.sysusers" suffix(, 0)
    }},
    {"keelfs.default", TEXT {
#embed "../../packaging/keelfs.default" suffix(, 0)
    }},
    {"without-mount.conf", TEXT {
#embed "../../packaging/without-mount.conf" suffix(, 0)
    }},
    {"alerts.yaml", TEXT {
#embed "../../packaging/alerts.yaml" suffix(, 0)
    }},
    {NULL, NULL},
};
/* clang-format on */
