/* A text, which is read as a share's verdict, and as the Environment that
 * systemctl shows. A verdict has only a known outcome and a checked name. As a
 * setting's value, the text fills one line of a drop-in, and is read back. */

#include <sys/xattr.h>

#include "cmd/share/settings.h"
#include "cmd/share/verdict.h"
#include "lib/base/text.h"
#include "lib/pki/fields.h"
#include "tests/cmd/share/shown_environment.h"
#include "tests/fuzz/fuzz.h"

static struct buf *seed;

__typeof__(lsetxattr) fake_lsetxattr __asm__("__wrap_lsetxattr");
int fake_lsetxattr(const char *path, const char *name, const void *value,
                   size_t size, int flags)
{
    (void)path;
    (void)name;
    (void)flags;
    buf_append(seed, (struct bytes){value, size});
    return 0;
}

static void check_verdict(const char *text)
{
    char name[VERDICT_NAME_SIZE];
    struct verdict v = {.serial = 1};
    verdict_parse(text, &v);
    must(v.serial == 1 && v.version.revision >= 0);
    must(v.outcome <= OUTCOME_TIMED_OUT);
    verdict_name(v.machine, name);
    must(v.machine[0] != '\0' ? strcmp(name, v.machine) == 0
                              : v.outcome == OUTCOME_NONE);
}

/* Appends the assignment as systemd has it after expanding specifiers. */
static void put_check(const char *value, struct buf *to)
{
    scoped_buf variables = {0}, drop_in = {0};
    fields_set(&variables, "CHECK", value);
    share_drop_in_change(&drop_in, &variables);
    const char *c = strchr(buf_text(&drop_in), '"');
    for (; *c != '\n'; c++) {
        if (*c == '%') {
            c++;
            must(*c == '%');
        }
        buf_append_byte(to, (uint8_t)*c);
    }
    must(c[1] == '\0');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    scoped_arena arena = {0};
    scoped_buf variables = {0}, shown = {0};
    const char *text = arena_text(&arena, (struct bytes){data, size});
    check_verdict(text);
    shown_environment_load(text, &variables);
    fuzz_touch(bytes_of(share_settings_of(&arena, "app", &variables).source));
    put_check(text, &shown);
    shown_environment_load(buf_text(&shown), &variables);
    must(fields_has(&variables, "CHECK", text));
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    if (n <= OUTCOME_TIMED_OUT) {
        const struct verdict v = {.outcome = (enum outcome)n,
                                  .machine = "web-1",
                                  .cluster = UINT64_MAX,
                                  .version = {0xabc, 0xdef, INT64_MAX},
                                  .beats = n};
        seed = to;
        must(verdict_replace("", &v) == 0);
    } else if (n == OUTCOME_TIMED_OUT + 1) {
        buf_puts(to, "DIRECTORY=/etc/app/ KEELFS_MOUNT=/a:/b ");
        put_check("printf \"%s\\n\"\n\t'$a'", to);
    }
    return n <= OUTCOME_TIMED_OUT + 1;
}
