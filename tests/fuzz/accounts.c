/* The text of /etc/passwd. No account may be root or nobody, and each has the
 * name ID of its name. */

#include "lib/kv/accounts.h"
#include "lib/base/text.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct accounts a = {0};
    accounts_parse(&a, ACCOUNT_USER, (struct bytes){data, size});
    for (size_t i = 0; i < a.of[ACCOUNT_USER].count; i++) {
        const struct account *one = &a.of[ACCOUNT_USER].all[i];
        must(one->local_id != 0 && one->local_id != 65534);
        must(one->name_id == name_id_of(bytes_of(one->name)));
        must(is_name_id(one->name_id));
    }
    accounts_fini(&a);
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    if (n == 0) {
        buf_puts(to, "root:x:0:0::/:/bin/sh\npostgres:x:101:104::/:/bin/sh\n"
                     "+nis\nnobody:x:65534:65534::/:\n");
    }
    return n == 0;
}
