/* Compares which ports of a stage's machines answer before and after the
 * switch. The deployer tests them, and so do a few agents, the witnesses: the
 * deployer alone may run on the machine that is tested. */
#ifndef CMD_DEPLOY_PORT_WITNESSES_H
#define CMD_DEPLOY_PORT_WITNESSES_H

#include "cmd/deploy/inventory.h"
#include "cmd/deploy/ports.h"

#define WITNESSES_MAX 3

/* A zeroed struct has no witnesses and no ports. Names are borrowed. */
struct witnesses {
    struct buf names, ports; /* for the key `trial` */
    struct port_test own;
    size_t ports_count;

    /* The fields below are private to port_witnesses.c. */
    const char *agents[WITNESSES_MAX], *owners[TRIAL_PORTS_MAX];
    size_t count;
    char before[WITNESSES_MAX + 1][TRIAL_PORTS_MAX + 1];
};
void witnesses_fini(struct witnesses *w);

/* Adds a witness. Returns false if there are enough already. */
bool witnesses_add(struct witnesses *w, const char *machine);
void witnesses_clear_ports(struct witnesses *w);
/* Adds a machine's ports. Returns false, and adds none, if they do not fit. */
bool witnesses_add_ports(struct witnesses *w, const char *machine,
                         const char *ports);

/* Call these two once all tests of a step have ended. */
void witnesses_note_before(struct witnesses *w, const struct fleet *f);
/* Returns the number of ports that answered before, and no longer do. With
 * `prints`, it names them on standard error. */
size_t witnesses_count_closed(const struct witnesses *w, const struct fleet *f,
                              bool prints);

#endif
