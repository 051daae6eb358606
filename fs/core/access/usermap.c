#include "fs/core/access/usermap.h"

#include <stdlib.h>
#include <string.h>

#define WORD_MAX 256

/* The next word of the line; false: there is none, or it is too long. */
static bool take_word(struct bytes *line, char ret[WORD_MAX])
{
    size_t at = 0, size = 0;
    while (at < line->size && strchr(" \t\r", line->data[at]) != NULL) {
        at++;
    }
    while (at < line->size && strchr(" \t\r", line->data[at]) == NULL &&
           size < WORD_MAX - 1) {
        ret[size++] = (char)line->data[at++];
    }
    ret[size] = 0;
    *line = bytes_after(*line, at);
    return size > 0;
}

static bool uid_from(const char *word,
                     bool (*uid_of)(const char *name, uint32_t *ret),
                     uint32_t *ret)
{
    char *end;
    if (*word < '0' || *word > '9') {
        return uid_of(word, ret);
    }
    const unsigned long long uid = strtoull(word, &end, 10);
    *ret = (uint32_t)uid;
    return *end == 0 && uid < UINT32_MAX;
}

static const char *take_line(struct fs_usermap *m, struct bytes line,
                             bool (*uid_of)(const char *name, uint32_t *ret))
{
    char local[WORD_MAX], name[WORD_MAX], more[WORD_MAX];
    struct fs_usermap_line l = {.at = m->names.size};
    if (!take_word(&line, local) || local[0] == '#') {
        return NULL;
    }
    if (!take_word(&line, name) || take_word(&line, more)) {
        return "it must be LOCALUSER STOREUSER";
    }
    if (strcmp(name, "-") != 0) {
        l.size = strlen(name);
        buf_append(&m->names, bytes_of(name));
    }
    if (strcmp(local, "*") == 0) {
        m->others = m->has_others ? m->others : l;
        m->has_others = true;
        return NULL;
    }
    if (!uid_from(local, uid_of, &l.uid)) {
        return "there is no such local user";
    }
    m->lines = xrealloc(m->lines, (m->lines_count + 1) * sizeof l);
    m->lines[m->lines_count++] = l;
    return NULL;
}

enum status fs_usermap_parse(struct bytes text,
                             bool (*uid_of)(const char *name, uint32_t *ret),
                             struct fs_usermap *ret, struct fault *reterr)
{
    *ret = (struct fs_usermap){.lines = NULL};
    for (size_t number = 1; text.size > 0; number++) {
        const uint8_t *end = memchr(text.data, '\n', text.size);
        const size_t size = end != NULL ? (size_t)(end - text.data) : text.size;
        const struct bytes line = {text.data, size};
        const char *why = memchr(line.data, 0, size) != NULL
                              ? "it is no text"
                              : take_line(ret, line, uid_of);
        if (why != NULL) {
            fs_usermap_fini(ret);
            return fault_set(reterr, ST_INVALID, "line %zu, '%.*s': %s", number,
                             size < 80 ? (int)size : 80,
                             (const char *)line.data, why);
        }
        text = bytes_after(text, end != NULL ? size + 1 : size);
    }
    return ST_OK;
}

bool fs_usermap_find(const struct fs_usermap *m, uint32_t uid,
                     struct bytes *ret)
{
    const struct fs_usermap_line *l = m->has_others ? &m->others : NULL;
    for (size_t i = 0; i < m->lines_count; i++) {
        if (m->lines[i].uid == uid) {
            l = &m->lines[i];
            break;
        }
    }
    *ret = l != NULL && l->size > 0
               ? (struct bytes){m->names.data + l->at, l->size}
               : BYTES_NONE;
    return l != NULL;
}

void fs_usermap_fini(struct fs_usermap *m)
{
    free(m->lines);
    buf_fini(&m->names);
    *m = (struct fs_usermap){.lines = NULL};
}
