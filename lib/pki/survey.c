#include "lib/pki/survey.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/must.h"

/* This allows an old and a new address for each member of the largest
 * cluster. */
#define ADDRESSES_MAX 128

struct job {
    struct pki_request request;
    struct pki_reply *reply;
    pthread_t thread;
    bool has_thread;
};

static void *ask(void *arg)
{
    struct job *j = arg;
    struct pki_reply *r = j->reply;
    r->status = pki_ask(r->address, &j->request, &r->response, &r->why);
    r->tls_cause = j->request.tls_cause;
    return NULL;
}

static void add(struct pki_survey *s, const char *address)
{
    bool is_new = address[0] != '\0' && s->count < ADDRESSES_MAX;
    for (size_t i = 0; i < s->count; i++) {
        is_new &= strcmp(s->replies[i].address, address) != 0;
    }
    if (is_new) {
        s->replies[s->count++].address = address;
    }
}

void pki_survey(const char *addresses, const struct pki_request *q,
                struct pki_survey *ret)
{
    *ret = (struct pki_survey){.replies =
                                   xcalloc(ADDRESSES_MAX, sizeof *ret->replies),
                               .addresses = strdup(addresses)};
    char *rest = ret->addresses, *address;
    while ((address = strsep(&rest, ",\n")) != NULL) {
        add(ret, address);
    }
    const size_t count = ret->count;
    struct job *jobs = xcalloc(count + 1, sizeof *jobs);
    for (size_t i = 0; i < count; i++) {
        jobs[i] = (struct job){.request = *q, .reply = &ret->replies[i]};
        jobs[i].has_thread =
            pthread_create(&jobs[i].thread, NULL, ask, &jobs[i]) == 0;
    }
    for (size_t i = 0; i < count; i++) {
        if (jobs[i].has_thread) {
            must(pthread_join(jobs[i].thread, NULL) == 0);
        } else {
            (void)ask(&jobs[i]);
        }
    }
    free(jobs);
}

void pki_survey_fini(struct pki_survey *s)
{
    for (size_t i = 0; i < s->count; i++) {
        buf_fini(&s->replies[i].response);
    }
    free(s->replies);
    free(s->addresses);
}
