/* Damage to the file: thousands of bits; FLIPS=n for more. */

#include <stdlib.h>

#include "flips.h"
#include "tests/store/rig.h"

TEST(damage, thousands_of_flipped_bits_are_never_served)
{
    const char *flips = getenv("FLIPS");
    const unsigned count =
        flips != NULL ? (unsigned)strtoul(flips, NULL, 10) : 2500;
    flips_run(&(struct flips_options){.seed = test_seed(), .flips = count / 2});
    flips_run(&(struct flips_options){
        .seed = test_seed(), .flips = count / 2, .binned_size_min = 1});
}
