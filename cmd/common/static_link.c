#include "cmd/common/static_link.h"

#include <elf.h>
#include <nss.h>
#include <openssl/crypto.h>
#include <sys/auxv.h>

#include "lib/base/must.h"

static bool is_static(void)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr) */
    const Elf64_Phdr *headers = (const Elf64_Phdr *)getauxval(AT_PHDR);
    for (size_t i = 0; i < getauxval(AT_PHNUM); i++) {
        if (headers[i].p_type == PT_INTERP) {
            return false;
        }
    }
    return true;
}

void static_link_prepare(void)
{
    static const char *const databases[] = {"passwd", "group", "initgroups",
                                            "services", "protocols"};
    if (!is_static()) {
        return;
    }
    /* "files" and "dns" are part of the C library. These calls fail only if
     * nsswitch.conf is malformed, and then so does every lookup. */
    (void)__nss_configure_lookup("hosts", "files dns");
    for (size_t i = 0; i < count_of(databases); i++) {
        (void)__nss_configure_lookup(databases[i], "files");
    }
    must(OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL) == 1);
}
