/* Calls one function of cmd/share/owners/owners.h and prints its text, for
 * share_owners_test.py. The exit status is 1 if the result is false. */

#include <stdio.h>

#include "cmd/common/child.h"
#include "cmd/share/owners/owners.h"
#include "lib/base/text.h"

static enum share_owners form_of(const char *word)
{
    return strcmp(word, "names") == 0 ? OWNERS_NAMES : OWNERS_NUMBERS;
}

static bool call(const char *name, char **words, int count, struct buf *text)
{
    if (strcmp(name, "of") == 0) {
        buf_puts(text,
                 owners_of(words[0]) == OWNERS_NAMES ? "names" : "numbers");
    } else if (strcmp(name, "preview") == 0 && count == 2) {
        const size_t files = owners_preview(words[0], form_of(words[1]), text);
        buf_printf(text, "%zu\n", files);
    } else if (strcmp(name, "convert") == 0 && count == 2) {
        return owners_convert(words[0], form_of(words[1]), text);
    } else if (strcmp(name, "check") == 0 && count == 3) {
        static struct owners_record local;
        owners_record_local(words[2], &local);
        return owners_check("app", words[0], &local, form_of(words[1]), NULL,
                            -1, text);
    } else {
        return false;
    }
    return true;
}

int main(int argc, char **argv)
{
    scoped_buf text = {0};
    if (argc < 3) {
        return 2;
    }
    child_init();
    const bool result = call(argv[1], argv + 2, argc - 2, &text);
    (void)fputs(buf_text(&text), stdout);
    return result ? 0 : 1;
}
