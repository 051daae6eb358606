/* Distinguishes a machine from a copy of it, such as a cloned virtual
 * machine.
 *
 * Both have the same key, but a different *site*: a hash of the kernel's boot
 * ID and of the key file's device and inode number.  A reboot changes the site
 * too, so a site is never stored, and only compared between processes that run
 * at the same time. */
#ifndef LIB_PKI_COPY_H
#define LIB_PKI_COPY_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/pki/token.h"

#define PKI_SITE_MS 2000 /* timeout for asking a member for its site */

void pki_site(const char *dir, char ret[PKI_HASH_SIZE]);

/* Adds two fields to the request: "site", the hash that pki_site() computes,
 * and "uptime", in milliseconds. */
void pki_describe_caller(const char *dir, int64_t started_ns,
                         struct buf *request);

/* Returns ST_EXISTS, with a message that says how to join as a new machine.
 * `address` is the address of the machine from which this one was cloned, or
 * NULL if it is not known. */
enum status pki_refuse_copy(const char *address, struct fault *reterr) MUST_USE;

/* Checks whether this machine is a copy of the member `id`, whose files are in
 * `dir`. Returns ST_EXISTS if that member responds at one of these enrollment
 * addresses with a different site (the hash that pki_site() computes), and
 * ST_OK otherwise. The call blocks. */
enum status pki_find_original(const char *dir, const char *id,
                              const char *addresses,
                              struct fault *reterr) MUST_USE;

#endif
