#include "fs/core/access/usermap.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/text.h"

#define WORD_MAX 256

/* Removes the next word from the line. Returns false if there is none. */
static bool next_word(struct bytes *line, char ret[WORD_MAX])
{
    size_t at = 0, size = 0;
    while (at < line->size && strchr(" \t", line->data[at]) != NULL) {
        at++;
    }
    while (at < line->size && strchr(" \t", line->data[at]) == NULL &&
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

static const char *parse_line(struct fs_usermap *m, struct bytes line,
                              bool (*uid_of)(const char *name, uint32_t *ret))
{
    char local[WORD_MAX], name[WORD_MAX], more[WORD_MAX];
    struct fs_usermap_line l = {.at = m->names.size};
    if (!next_word(&line, local) || local[0] == '#') {
        return NULL;
    }
    const bool has_name = next_word(&line, name);
    if (strlen(local) == WORD_MAX - 1) {
        return "the Linux user name in this line of the usermap file is too "
               "long";
    }
    if (!has_name || next_word(&line, more)) {
        return "each line of the usermap file must have two fields: a Linux "
               "user, then a keelfs user";
    }
    if (strstr(name, "\xc2\xa0") != NULL) {
        return "it has a no-break space";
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
        return "the Linux user named in the usermap file does not exist on "
               "this machine";
    }
    m->lines = xrealloc(m->lines, (m->lines_count + 1) * sizeof l);
    m->lines[m->lines_count++] = l;
    return NULL;
}

/* A line ends with LF, CRLF or CR. */
static struct bytes next_line(struct bytes *text)
{
    struct bytes line = {text->data, 0};
    while (line.size < text->size && text->data[line.size] != '\n' &&
           text->data[line.size] != '\r') {
        line.size++;
    }
    *text = bytes_after(*text, line.size);
    *text = bytes_after(
        *text, bytes_starts_with(*text, bytes_of("\r\n")) ? 2 : text->size > 0);
    return text_skip_bom(line);
}

enum status fs_usermap_parse(struct bytes text,
                             bool (*uid_of)(const char *name, uint32_t *ret),
                             struct fs_usermap *ret, struct fault *reterr)
{
    *ret = (struct fs_usermap){.lines = NULL};
    if (text_encoding_error(text) != NULL) {
        return fault_set(reterr, ST_INVALID, "line 1: %s",
                         text_encoding_error(text));
    }
    for (size_t number = 1; text.size > 0; number++) {
        const struct bytes line = next_line(&text);
        const size_t size = line.size;
        const char *why = memchr(line.data, 0, size) != NULL
                              ? "the line is not text"
                              : parse_line(ret, line, uid_of);
        if (why != NULL) {
            fs_usermap_fini(ret);
            return fault_set(reterr, ST_INVALID, "line %zu, '%.*s': %s", number,
                             size < 80 ? (int)size : 80,
                             (const char *)line.data, why);
        }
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
