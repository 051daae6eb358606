/* The oldest release whose members and mounts work beside this one's. */
#ifndef LIB_BASE_OLDEST_RELEASE_H
#define LIB_BASE_OLDEST_RELEASE_H

#define OLDEST_RELEASE "0.12.0"

#endif
