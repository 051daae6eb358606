/* `watch` prints the events of one range, or of several with -i, and can run a
 * command for each event. After a lost connection, it reconnects and resumes
 * without missing an event. */

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/common/child.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/commands/keys.h"
#include "cmd/ctl/commands/mount_path.h"
#include "cmd/ctl/print.h"
#include "cmd/ctl/session.h"
#include "lib/base/buf.h"
#include "lib/base/text.h"
#include "lib/kv/words.h"
#include "lib/net/loop.h"

const struct ctl_flag ctl_watch_flags[] = {
    {"prefix", 0, CTL_BOOL, "false", "Watch all keys that start with KEY"},
    {"rev", 0, CTL_INT, "0", "Start watching at this revision"},
    {"prev-kv", 0, CTL_BOOL, "false",
     "Also print each changed key with the value that it had before the "
     "change"},
    {"progress-notify", 0, CTL_BOOL, "false",
     "Ask the server to report its current revision periodically, even when no "
     "watched key changes"},
    {"interactive", 'i', CTL_BOOL, "false",
     "Read commands from standard input, one per line: 'watch [flags] KEY "
     "[END] [-- COMMAND]' starts a watch, and 'progress' prints the current "
     "revision"},
    {0},
};

#define WATCHES_MAX 256

struct watcher {
    Etcdserverpb__WatchCreateRequest request;
    char **command; /* run for each event; NULL if none */
    int64_t id, next;
    bool prints_progress, is_canceled;
};

static struct watcher watches[WATCHES_MAX];
static size_t watches_count;

/* --- adding watches --- */

[[noreturn]] static void fail_usage(const char *text)
{
    ctl_fail(CTL_BAD_ARGS, "%s", text);
}

/* Adds a watch. Returns NULL on success, or an error message. */
static const char *add(const struct args *a)
{
    const char *const variables[] = {getenv("ETCDCTL_WATCH_KEY"),
                                     getenv("ETCDCTL_WATCH_RANGE_END")};
    const char *words[2] = {0};
    struct watcher *w = &watches[watches_count];
    const size_t count = a->words_before_dashes;
    const bool by_variable =
        count == 0 && variables[0] != NULL && variables[0][0] != '\0';
    if (watches_count == WATCHES_MAX || count > 2 ||
        (count == 0 && !by_variable)) {
        return "bad number of arguments";
    }
    for (size_t i = 0; i < 2; i++) {
        words[i] = by_variable ? variables[i] : i < count ? a->words[i] : NULL;
    }
    const bool prefix = args_bool(a, "prefix");
    if (prefix && words[1] != NULL && words[1][0] != '\0') {
        return "`range_end` and `--prefix` are mutually exclusive";
    }
    mount_path_check(words[0], MOUNT_PATH_BRIEF_MS);
    *w = (struct watcher){.id = -1};
    etcdserverpb__watch_create_request__init(&w->request);
    w->request.key = keys_bytes(words[0]);
    if (prefix) {
        w->request.range_end = keys_prefix_end(w->request.key);
    } else if (words[1] != NULL) {
        w->request.range_end = keys_bytes(words[1]);
    }
    if (w->request.key.len == 0) {
        w->request.key = keys_open_end();
    }
    w->next = args_int(a, "rev");
    w->request.prev_kv = args_bool(a, "prev-kv");
    /* Progress notifications advance w->next even without events, so that the
     * watch does not resume at a compacted revision after a reconnection. */
    w->request.progress_notify = true;
    w->prints_progress = args_bool(a, "progress-notify");
    if (a->words_count > count) {
        w->command =
            (char **)xcalloc(a->words_count - count + 1, sizeof(char *));
        for (size_t i = count; i < a->words_count; i++) {
            w->command[i - count] = strdup(a->words[i]);
        }
    }
    watches_count++;
    return NULL;
}

static void create(struct stream *s, struct watcher *w)
{
    w->request.start_revision = w->next;
    w->id = -1;
    stream_watch(s, &w->request);
}

/* --- printing events --- */

static void set_quoted(const char *name, ProtobufCBinaryData data)
{
    char *text = NULL;
    size_t size;
    FILE *f = open_memstream(&text, &size);
    print_quoted_to(f, (struct bytes){data.data, data.len});
    (void)fclose(f);
    (void)setenv(name, text, 1);
}

struct occurrence {
    int64_t revision;
    const Mvccpb__Event *event;
};

static bool export_event(const void *arg)
{
    const struct occurrence *o = arg;
    char number[32];
    const bool put = o->event->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
    (void)snprintf(number, sizeof number, "%" PRId64, o->revision);
    (void)setenv("ETCD_WATCH_REVISION", number, 1);
    (void)setenv("ETCD_WATCH_EVENT_TYPE", put ? "\"PUT\"" : "\"DELETE\"", 1);
    set_quoted("ETCD_WATCH_KEY", o->event->kv->key);
    set_quoted("ETCD_WATCH_VALUE", o->event->kv->value);
    return true;
}

static void run_command(const struct watcher *w, int64_t revision,
                        const Mvccpb__Event *e)
{
    (void)fflush(stdout);
    const pid_t pid =
        child_start(&(struct child){.words = (const char *const *)w->command,
                                    .prepare = export_event,
                                    .arg = &(struct occurrence){revision, e}});
    const int status = child_wait(pid);
    if (pid < 0) {
        ctl_note("command \"%s\" error (%s)", w->command[0], strerror(errno));
    } else if (status != 0) {
        ctl_note("command \"%s\" error (exit status %d)", w->command[0],
                 status);
    }
}

static void print_event(const struct args *a, const Mvccpb__Event *e)
{
    const char *type =
        e->type == MVCCPB__EVENT__EVENT_TYPE__PUT ? "PUT" : "DELETE";
    if (print_form(a) == FORM_FIELDS) {
        (void)printf("\"Type\" : %s\n", type);
        if (e->prev_kv != NULL) {
            print_kv_fields("Prev", e->prev_kv);
        }
        print_kv_fields("", e->kv);
        return;
    }
    (void)puts(type);
    if (e->prev_kv != NULL) {
        print_kv(a, e->prev_kv, false);
    }
    print_kv(a, e->kv, false);
}

/* Prints the response in the JSON form that Go produces for the etcd client's
 * WatchResponse. */
static void print_json_response(const Etcdserverpb__WatchResponse *r)
{
    (void)fputs("{\"Header\":", stdout);
    print_json(&r->header->base);
    (void)fputs(",\"Events\":[", stdout);
    for (size_t i = 0; i < r->n_events; i++) {
        (void)fputs(i > 0 ? "," : "", stdout);
        print_json(&r->events[i]->base);
    }
    (void)printf("],\"CompactRevision\":%" PRId64
                 ",\"Canceled\":%s,\"Created\":%s}\n",
                 r->compact_revision, r->canceled ? "true" : "false",
                 r->created ? "true" : "false");
}

static void print_events(const struct args *a, const struct watcher *w,
                         const Etcdserverpb__WatchResponse *r)
{
    const enum form form = print_form(a);
    if (form == FORM_TABLE) {
        print_unsupported(a);
    }
    if (form == FORM_JSON) {
        print_json_response(r);
    } else if (form == FORM_FIELDS) {
        print_header(r->header);
    }
    for (size_t i = 0; i < r->n_events; i++) {
        if (form == FORM_PROTOBUF) {
            print_protobuf(&r->events[i]->base);
        } else if (form != FORM_JSON) {
            print_event(a, r->events[i]);
        }
        if (w->command != NULL) {
            run_command(w, r->header->revision, r->events[i]);
        }
    }
}

static struct watcher *find(int64_t id)
{
    for (size_t i = 0; i < watches_count; i++) {
        if (!watches[i].is_canceled && watches[i].id == id) {
            return &watches[i];
        }
    }
    return NULL;
}

static void canceled(const struct args *a, struct watcher *w,
                     const Etcdserverpb__WatchResponse *r)
{
    const char *why = r->compact_revision != 0
                          ? "etcdserver: mvcc: required revision has been "
                            "compacted"
                      : r->cancel_reason[0] != '\0'
                          ? r->cancel_reason
                          : "etcdserver: mvcc: required revision is a future "
                            "revision";
    w->is_canceled = true;
    (void)fflush(stdout);
    (void)fprintf(stderr, "watch was canceled (%s)\n", why);
    ctl_explain(why);
    if (!args_bool(a, "interactive")) {
        ctl_fail(CTL_INTERRUPTED, "watch is canceled by the server");
    }
}

static void handle_response(const struct args *a,
                            const Etcdserverpb__WatchResponse *r)
{
    /* Creation responses arrive in the order of their requests. */
    struct watcher *w = find(r->created ? -1 : r->watch_id);
    const int64_t revision = r->header->revision;
    mount_path_warn();
    if (r->created && w != NULL) {
        w->id = r->watch_id;
        w->next = w->next == 0 && revision > 0 ? revision + 1 : w->next;
    }
    if (r->canceled && w != NULL) {
        canceled(a, w, r);
    } else if (r->n_events > 0 && w != NULL) {
        w->next = r->events[r->n_events - 1]->kv->mod_revision + 1;
        print_events(a, w, r);
    } else if (!r->created && r->n_events == 0) {
        /* This is a progress notification. Move the watch's resume revision
         * past it. A response to the `progress` command has no watch ID, and
         * must not move any watch, because older servers may report too high a
         * revision in it. */
        if (w != NULL && revision >= w->next) {
            w->next = revision + 1;
        }
        if (w == NULL || w->prints_progress) {
            (void)printf("progress notify: %" PRId64 "\n", revision);
        }
    }
    (void)fflush(stdout);
}

/* --- interactive commands --- */

static bool has_input;          /* standard input is readable */
static struct loop_poll *input; /* NULL for a file, which is always readable */

static void readable(void *arg, int fd)
{
    (void)arg;
    (void)fd;
    has_input = true;
    /* Stop polling until read_line() has run. */
    loop_poll_want(input, false, false);
}

static void command(struct stream *s, char *line)
{
    static const struct ctl_command watch = {.name = "watch",
                                             .flags = ctl_watch_flags};
    char **words; /* never freed: the watch points into them */
    struct args a;
    struct fault fault;
    const int count = words_split(line, &words, NULL);
    if (count > 0 && strcmp(words[0], "progress") == 0) {
        stream_watch(s, NULL);
        return;
    }
    const char *why = "only support watch";
    if (count > 0 && strcmp(words[0], "watch") == 0) {
        why = args_read(&a, &watch, count - 1, words + 1, &fault) == ST_OK
                  ? add(&a)
                  : fault.text;
    }
    if (why == NULL) {
        create(s, &watches[watches_count - 1]);
    } else {
        (void)fprintf(stderr, "Invalid command %s (%s)\n", line, why);
    }
}

static void read_line(struct stream *s)
{
    static struct buf pending;
    uint8_t more[4096];
    const ssize_t got = read(STDIN_FILENO, more, sizeof more);
    if (got <= 0) {
        ctl_fail(CTL_BAD_INPUT, "Error reading watch request line: EOF");
    }
    buf_append(&pending, (struct bytes){more, (size_t)got});
    uint8_t *end;
    while ((end = memchr(pending.data, '\n', pending.size)) != NULL) {
        const size_t size = (size_t)(end - pending.data);
        const struct bytes text =
            text_trim_line((struct bytes){pending.data, size});
        char *line = strndup((const char *)text.data, text.size);
        memmove(pending.data, end + 1, pending.size - size - 1);
        pending.size -= size + 1;
        command(s, line);
        free(line);
    }
    if (pending.size > WORDS_MAX) {
        ctl_fail(CTL_BAD_INPUT,
                 "cannot read a watch command from standard input: the line is "
                 "too long (the limit is 512 KiB)");
    }
    if (input != NULL) {
        has_input = false;
        loop_poll_want(input, true, false);
    }
}

/* --- running and resuming the watch stream --- */

/* After a reconnection, each watch resumes after the last event that was
 * printed. */
static void create_all(struct stream *s)
{
    for (size_t i = 0; i < watches_count; i++) {
        if (!watches[i].is_canceled) {
            create(s, &watches[i]);
        }
    }
}

int ctl_watch(const struct args *a)
{
    struct stream s;
    const bool interactive = args_bool(a, "interactive");
    const char *why = interactive && a->words_count == 0 ? NULL : add(a);
    if (why != NULL) {
        fail_usage(why);
    }
    session_begin(a);
    stream_open(&s, SESSION_WATCH);
    create_all(&s);
    has_input = interactive && !loop_can_poll(STDIN_FILENO);
    if (interactive && !has_input) {
        input = loop_poll_start(session_loop(), STDIN_FILENO, readable, NULL);
    }
    while (!session_interrupted) {
        Etcdserverpb__WatchResponse *r = stream_next(
            &s, &etcdserverpb__watch_response__descriptor, &has_input);
        if (r != NULL) {
            handle_response(a, r);
            protobuf_c_message_free_unpacked(&r->base, NULL);
        } else if (has_input) {
            read_line(&s);
        } else if (!stream_is_lost(&s)) {
            ctl_fail(CTL_ERROR, "%s", s.why);
        } else {
            stream_reopen(&s, SESSION_WATCH);
            create_all(&s);
        }
    }
    return 0;
}
