/* The election, registration or rendering that a command line names, and its
 * settings. Mistakes end the process. */
#ifndef CMD_ENABLE_INSTANCE_H
#define CMD_ENABLE_INSTANCE_H

#include "cmd/local/local_machine.h"

enum instance_kind { KIND_ELECTION, KIND_REGISTRATION, KIND_RENDERING };

struct instance {
    enum instance_kind kind;
    const char *title; /* such as "The election of redis" */
    const char *name;
    const char *unit;       /* such as keelfs-leader@NAME.service */
    const char *service;    /* NAME.service, or NULL for a rendering */
    const char *dir, *file; /* of the settings */
    struct machine machine;
    struct arena arena;
};

void instance_open(struct instance *i, const struct args *a);
/* Returns formatted text that lives as long as the instance. */
const char *instance_text(struct instance *i, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Changes the text of a settings file as the command line says. Returns false
 * if it already has those settings. Sets `ret` to all settings, as fields. */
bool instance_change_settings(const struct instance *i, const struct args *a,
                              struct buf *text, struct buf *ret);

#endif
