/* Sends one request to several enrollment ports at once, so that addresses at
 * which nothing answers cost one timeout in total.  It blocks. */
#ifndef LIB_PKI_SURVEY_H
#define LIB_PKI_SURVEY_H

#include "lib/pki/request.h"

struct pki_reply {
    const char *address;
    enum status status; /* the result of pki_ask() */
    enum tls_cause tls_cause;
    struct buf response;
    struct fault why;
};

struct pki_survey {
    struct pki_reply *replies;
    size_t count;
    char *addresses; /* the memory that the replies' addresses point into */
};

/* `addresses` is "host:port,…"; repeated and empty entries are skipped. */
void pki_survey(const char *addresses, const struct pki_request *q,
                struct pki_survey *ret);
void pki_survey_fini(struct pki_survey *s);

#endif
