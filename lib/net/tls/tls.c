/* The TLS configuration of a client or server, and the reloading of its
 * files. */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "lib/net/tls/tls_internal.h"

static bool is_given(const char *text)
{
    return text != NULL && text[0] != '\0';
}

/* --- reloading changed certificate and key files --- */

static const char *path_of(const struct tls *t, size_t file)
{
    const char *const paths[TLS_FILES] = {
        t->options.cert_file, t->options.key_file, t->options.ca_file,
        t->options.crl_file};
    return paths[file];
}

static bool has_changed(struct tls *t)
{
    bool any = false;
    for (size_t i = 0; i < TLS_FILES; i++) {
        struct stat now = {0};
        const struct stat *before = &t->seen[i];
        if (is_given(path_of(t, i)) && stat(path_of(t, i), &now) != 0) {
            /* The file may be missing briefly while it is replaced. */
            now = (struct stat){0};
        }
        any |= now.st_dev != before->st_dev || now.st_ino != before->st_ino ||
               now.st_size != before->st_size ||
               now.st_mtim.tv_sec != before->st_mtim.tv_sec ||
               now.st_mtim.tv_nsec != before->st_mtim.tv_nsec ||
               now.st_ctim.tv_sec != before->st_ctim.tv_sec ||
               now.st_ctim.tv_nsec != before->st_ctim.tv_nsec;
        t->seen[i] = now;
    }
    return any;
}

/* Refuses to reload from anything but regular files. Opening or reading a FIFO
 * or a device may block, which is acceptable only at startup. */
static enum status check_regular(const struct tls *t, struct fault *reterr)
{
    const size_t used = t->options.verify ? TLS_FILES : TLS_FILE_CA;
    for (size_t i = 0; i < used; i++) {
        /* The mode is 0 if the file is not configured or is missing. */
        const mode_t mode = t->seen[i].st_mode;
        if (mode != 0 && !S_ISREG(mode)) {
            return fault_set(reterr, ST_INVALID, "'%s' is not a regular file",
                             path_of(t, i));
        }
    }
    return ST_OK;
}

static void report(const struct tls *t, bool are_good, const char *text)
{
    if (t->options.on_files != NULL) {
        t->options.on_files(t->options.arg, are_good, text);
    }
}

static void check_files(struct offload *check)
{
    struct tls *t = container_of(check, struct tls, check);
    if (has_changed(t) && check_regular(t, &t->refusal) == ST_OK) {
        (void)!tls_context_load(&t->options, &t->newer, &t->refusal);
    }
}

static void finish_check(struct tls *t)
{
    if (t->newer != NULL) {
        tls_context_release(t->context);
        t->context = t->newer;
        report(t, true, t->context->description);
    } else if (t->refusal.text[0] != '\0') {
        report(t, false, t->refusal.text);
    }
    t->newer = NULL;
    t->refusal.text[0] = '\0';
}

struct tls_context *tls_context_acquire(struct tls *t)
{
    must(pthread_mutex_lock(&t->lock) == 0);
    if (!offload_is_busy(&t->check)) {
        /* Apply the result of an earlier check that has finished meanwhile. */
        finish_check(t);
        if (offload_run(&t->check, check_files)) {
            finish_check(t);
        }
    }
    struct tls_context *c = t->context;
    (void)atomic_fetch_add(&c->users, 1);
    must(pthread_mutex_unlock(&t->lock) == 0);
    return c;
}

/* --- creation and destruction --- */

static const char *copy_text(struct tls *t, const char *text)
{
    must(t->texts_count < count_of(t->texts));
    return is_given(text) ? t->texts[t->texts_count++] = strdup(text) : NULL;
}

enum status tls_new(const struct tls_options *options, struct tls **ret,
                    struct fault *reterr)
{
    must(!options->is_server || is_given(options->key_file));
    must((is_given(options->cert_file) || options->shows_only_key) ==
         is_given(options->key_file));
    struct tls *t = xcalloc(1, sizeof *t);
    t->options = *options;
    t->options.cert_file = copy_text(t, options->cert_file);
    t->options.key_file = copy_text(t, options->key_file);
    t->options.ca_file = copy_text(t, options->ca_file);
    t->options.crl_file = copy_text(t, options->crl_file);
    t->options.allowed_names = copy_text(t, options->allowed_names);
    t->options.allowed_hosts = copy_text(t, options->allowed_hosts);
    t->options.ciphers = copy_text(t, options->ciphers);
    t->options.server_name = copy_text(t, options->server_name);
    must(pthread_mutex_init(&t->lock, NULL) == 0);
    (void)has_changed(t);
    const enum status st = tls_context_load(&t->options, &t->context, reterr);
    if (st != ST_OK) {
        tls_free(t);
        return st;
    }
    *ret = t;
    return ST_OK;
}

void tls_anchor_paths(struct tls *t)
{
    const char **const paths[TLS_FILES] = {
        &t->options.cert_file, &t->options.key_file, &t->options.ca_file,
        &t->options.crl_file};
    /* getcwd() returns NULL if the working directory was removed. */
    char *directory = getcwd(NULL, 0);
    for (size_t i = 0; directory != NULL && i < TLS_FILES; i++) {
        if (*paths[i] != NULL && (*paths[i])[0] != '/') {
            char *path;
            must(asprintf(&path, "%s/%s", directory, *paths[i]) > 0);
            *paths[i] = copy_text(t, path);
            free(path);
        }
    }
    free(directory);
}

static void destroy(struct offload *check)
{
    struct tls *t = container_of(check, struct tls, check);
    tls_context_release(t->newer);
    tls_context_release(t->context);
    must(pthread_mutex_destroy(&t->lock) == 0);
    for (size_t i = 0; i < t->texts_count; i++) {
        free(t->texts[i]);
    }
    free(t);
}

void tls_free(struct tls *t)
{
    if (t != NULL) {
        offload_release(&t->check, destroy);
    }
}

void tls_set_gate(struct tls *t, struct tls_gate *gate)
{
    t->gate = gate;
}

const char *tls_shown(const struct tls *t)
{
    return t->context->description;
}
