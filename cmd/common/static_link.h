/* What a statically linked program (./dev dist) must do differently. */
#ifndef CMD_COMMON_STATIC_LINK_H
#define CMD_COMMON_STATIC_LINK_H

/* Keeps a static program from loading the machine's NSS modules and OpenSSL
 * providers. They are built for another C library, and would crash it. Does
 * nothing in a dynamically linked program. Call it before any lookup. */
void static_link_prepare(void);

#endif
