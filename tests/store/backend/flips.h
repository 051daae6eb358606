/* Random single-bit damage to the store's file. */
#ifndef TESTS_STORE_BACKEND_FLIPS_H
#define TESTS_STORE_BACKEND_FLIPS_H

#include <stdint.h>

struct flips_options {
    uint64_t seed;
    unsigned flips;
    uint32_t binned_size_min; /* as in store_options */
};

/* Fails the test when anything wrong was served, naming seed and bit. */
void flips_run(const struct flips_options *options);

#endif
