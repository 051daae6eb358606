/* The names of the records of machines, tokens and CAs. */
#ifndef LIB_PKI_RECORDS_H
#define LIB_PKI_RECORDS_H

#include "lib/pki/certificates.h"
#include "lib/pki/fields.h"

/* A record's name is a prefix and an ID. admin/enroll/README.md lists the
 * fields. */
#define RECORD_ANY     "keelfs."
#define RECORD_MACHINE PKI_MACHINE_USER
#define RECORD_TOKEN   "keelfs.token."
#define RECORD_USE     "keelfs.use."
#define RECORD_REMOVED "keelfs.removed."
#define RECORD_CA      "keelfs.ca."
#define RECORD_CLIENT  "keelfs.client."

#define RECORD_NAME_SIZE 128
/* Writes prefix + id to `ret`, and returns `ret`. */
char *record_name(const char *prefix, const char *id,
                  char ret[RECORD_NAME_SIZE]);

/* Iterates over a struct buf of IDs, each terminated by a NUL. */
#define registry_each(id, list)                                                \
    for (const char *(id) = (const char *)(list)->data;                        \
         (id) != NULL && (id) < (const char *)(list)->data + (list)->size;     \
         (id) += strlen(id) + 1)

#endif
