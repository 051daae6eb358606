/* A text, which is read as a share's verdict, and as the Environment that
 * systemctl shows. A verdict has only a known outcome and checked names. As a
 * setting's value, the text fills one line of a drop-in, and is read back.
 *
 * With a checksum, it is read as a ledger, whose keys stay within their roots.
 * Split at its NULs, it is the three texts of a merge. */

#include "cmd/share/rules/ledger_codec.h"
#include "cmd/share/rules/merge.h"
#include "cmd/share/settings.h"
#include "lib/base/text.h"
#include "lib/pki/fields.h"
#include "tests/cmd/share/shown_environment.h"
#include "tests/fuzz/fuzz.h"

static void check_verdict(const char *text)
{
    char name[VERDICT_NAME_SIZE];
    struct verdict v = {.serial = 1};
    verdict_parse(text, &v);
    must(v.serial == 1 && v.version.revision >= 0);
    must(v.outcome < OUTCOMES && v.outcome != OUTCOME_TRYING);
    verdict_name(v.machine, name);
    must(v.machine[0] != '\0' ? strcmp(name, v.machine) == 0
                              : v.outcome == OUTCOME_NONE);
    verdict_name(v.holder, name);
    must(v.holder[0] == '\0' || strcmp(name, v.holder) == 0);

    scoped_buf value = {0}, again = {0};
    verdict_format(&v, &value);
    verdict_parse(buf_text(&value), &v);
    verdict_format(&v, &again);
    must(bytes_equal(buf_bytes(&value), buf_bytes(&again)));
}

static void check_ledger(struct bytes data, struct arena *arena)
{
    scoped_buf sealed = {0}, again = {0};
    struct ledger l = {0}, reread = {0};
    buf_append(&sealed, data);
    ledger_seal(&sealed);
    if (!ledger_decode(buf_bytes(&sealed), arena, &l)) {
        must(l.paths.count == 0 && l.roots_count == 0);
        return;
    }
    ledger_each(p, &l)
    {
        must(key_is_valid(&l, p->key) && strstr(p->key, "/../") == NULL);
    }
    (void)ledger_version(&l);
    ledger_encode(&l, &again);
    must(ledger_decode(buf_bytes(&again), arena, &reread));
    ledger_fini(&reread);
    ledger_fini(&l);
}

static void check_merge(struct bytes data)
{
    struct bytes parts[3];
    scoped_buf merged = {0};
    for (size_t i = 0; i < count_of(parts); i++) {
        parts[i] = (struct bytes){data.data, 0};
        while (parts[i].size < data.size && data.data[parts[i].size] != 0) {
            parts[i].size++;
        }
        data = bytes_after(data, parts[i].size + (parts[i].size < data.size));
    }
    const struct merge_texts in = {parts[0], parts[1], parts[2],
                                   parts[0].size % 2 == 0};
    /* No line is written twice, but each may gain a CR and an LF. */
    must(!merge_texts(in, &merged) ||
         merged.size <= 3 * (in.base.size + in.first.size + in.second.size));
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
    check_ledger((struct bytes){data, size}, &arena);
    check_merge((struct bytes){data, size});
    shown_environment_load(text, &variables);
    fuzz_touch(
        bytes_of(share_settings_of(&arena, "app", &variables).roots[0].source));
    put_check(text, &shown);
    shown_environment_load(buf_text(&shown), &variables);
    must(fields_has(&variables, "CHECK", text));
    return 0;
}

static void seed_ledger(struct buf *to)
{
    struct ledger l = {.roots = {{"/a", "/c/a"}, {"/b", "/c/b"}},
                       .roots_count = 2,
                       .joined = 3};
    struct share_path *p = ledger_get(&l, "A/x/y");
    p->base = (struct entry){.kind = ENTRY_FILE, .mode = 0644, .size = 1};
    p->packaged = (struct entry){.kind = ENTRY_LINK, .size = 1};
    p->package = PACKAGE_EDITED;
    versions_add(&p->seen, 1);
    ledger_get(&l, "B")->shared.kind = ENTRY_DIRECTORY;
    scoped_buf sealed = {0};
    ledger_encode(&l, &sealed);
    buf_append(to, (struct bytes){sealed.data, sealed.size - sizeof(uint64_t)});
    ledger_fini(&l);
}

bool fuzz_seed(size_t n, struct buf *to)
{
    static const char merge[] = "a\nb\nc\n\0"
                                "A\r\nb\r\nc\r\nx = 1\r\n\0"
                                "a\nc\ny: 2\n# z";
    if (n < OUTCOMES) {
        const bool is_claim = n == OUTCOME_TRYING;
        const struct verdict v = {.outcome =
                                      is_claim ? OUTCOME_GOOD : (enum outcome)n,
                                  .machine = "web-1",
                                  .cluster = UINT64_MAX,
                                  .version = {0xabc, 0xdef, INT64_MAX},
                                  .holder = {is_claim ? 'b' : '\0'},
                                  .beats = n};
        verdict_format(&v, to);
    } else if (n == OUTCOMES) {
        buf_puts(to, "DIRECTORY=/etc/app/ KEELFS_MOUNT=/a:/b ");
        put_check("printf \"%s\\n\"\n\t'$a'", to);
    } else if (n == OUTCOMES + 1) {
        seed_ledger(to);
    } else if (n == OUTCOMES + 2) {
        buf_append(to, (struct bytes){(const uint8_t *)merge, sizeof merge});
    }
    return n <= OUTCOMES + 2;
}
