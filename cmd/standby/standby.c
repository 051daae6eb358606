/* The commands `standby status` and `standby promote`. */

#include "cmd/ctl/commands.h"
#include "cmd/standby/checkpoint.h"

const struct ctl_flag ctl_standby_flags[] = {
    {"prefix", 0, CTL_TEXT, "",
     "<PREFIX> Select the standby whose keys have this prefix in this cluster"},
    {0},
};

static void begin(const struct args *a)
{
    if (a->words_count != 0) {
        ctl_fail(CTL_BAD_ARGS, "the command takes no argument: give the "
                               "standby's prefix with --prefix");
    }
    sites.prefix[SITE_DESTINATION] = bytes_of(args_text(a, "prefix"));
    sites.has_one_cluster = true;
    session_begin(a);
}

int ctl_standby_status(const struct args *a)
{
    begin(a);
    const struct checkpoint found = checkpoint_read_existing();
    checkpoint_print(a, found.value);
    site_free(found.value);
    return 0;
}

int ctl_standby_promote(const struct args *a)
{
    begin(a);
    checkpoint_promote(a);
    return 0;
}
