/* The files are laid out as in the kernel's cgroup-v2.rst and cgroup-v1/. */

#include "lib/base/capacity.h"

#include <stdio.h>
#include <stdlib.h>

#include "tests/support/test.h"

static uint64_t limit_after(const char *script)
{
    char root[] = "/tmp/keelfs-capacity-XXXXXX", command[512], path[64];
    EXPECT(mkdtemp(root) != NULL);
    (void)snprintf(command, sizeof command, "cd %s && %s", root, script);
    EXPECT_INT(system(command), 0); /* NOLINT(cert-env33-c) */
    (void)snprintf(path, sizeof path, "%s/cgroup", root);
    const uint64_t limit = capacity_cgroup_bytes(path, root);
    (void)snprintf(command, sizeof command, "rm -r %s", root);
    EXPECT_INT(system(command), 0); /* NOLINT(cert-env33-c) */
    return limit;
}

TEST(capacity, the_lowest_limit_of_a_cgroup_and_its_ancestors_applies)
{
    EXPECT_INT(
        limit_after("echo 0::/a/b >cgroup; mkdir -p a/b c;"
                    "echo max >a/b/memory.max; echo 900 >a/b/memory.high;"
                    "echo 700 >a/memory.max; echo 1 >c/memory.max"),
        700);
}

TEST(capacity, a_container_has_its_version_1_cgroup_as_the_root)
{
    EXPECT_INT(
        limit_after("printf '5:cpu:/x\\n4:memory:/docker/1\\n' >cgroup;"
                    "mkdir memory; echo 800 >memory/memory.limit_in_bytes"),
        800);
}

TEST(capacity, missing_or_malformed_files_set_no_limit)
{
    EXPECT(limit_after("true") == UINT64_MAX);
    EXPECT(limit_after("printf 'x\\n0::/\\n' >cgroup; echo -1 >memory.max") ==
           UINT64_MAX);
}
