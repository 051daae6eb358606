/* How much memory and how many descriptors this process may use. The limits on
 * what clients and local users can make it hold are fractions of these. */
#ifndef LIB_BASE_CAPACITY_H
#define LIB_BASE_CAPACITY_H

#include <stdint.h>

/* The machine's memory, or the lowest limit of this process's cgroups. */
uint64_t capacity_memory_bytes(void);
/* The lowest memory limit of the cgroups that `membership` lists, in the format
 * of /proc/self/cgroup, or UINT64_MAX. They are mounted below `root`. */
uint64_t capacity_cgroup_bytes(const char *membership, const char *root);
/* The descriptors that remain for connections, beside a member's own files. */
uint64_t capacity_descriptors(void);

#endif
