#include "cmd/local/unit_edits.h"

#include <glob.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/file.h"
#include "lib/base/must.h"
#include "lib/pki/fields.h"

#define BLANKS " \t\r"

/* Removes the next word from the text, and unquotes it in place. */
static char *take_word(char **text)
{
    char *word = *text + strspn(*text, BLANKS), *at = word, *to = word;
    if (*word == '\0') {
        return NULL;
    }
    for (char quote = '\0';
         *at != '\0' && (quote != '\0' || strchr(BLANKS, *at) == NULL); at++) {
        if (*at == quote) {
            quote = '\0';
        } else if (quote == '\0' && (*at == '"' || *at == '\'')) {
            quote = *at;
        } else {
            *to++ = *at;
        }
    }
    *text = at + (*at != '\0');
    *to = '\0';
    return word;
}

/* Keeps only what decides the directories. The settings files set the rest, and
 * override Environment=. */
static void read_words(char *text, struct buf *to)
{
    static const char *const names[][2] = {{"ETCD_DATA_DIR", "data-dir"},
                                           {"ETCD_WAL_DIR", "wal-dir"},
                                           {"ETCD_CONFIG_FILE", "config-file"}};
    for (char *value; (value = take_word(&text)) != NULL;) {
        /* The packaged unit's default does not consider KEELFS_ROOT. */
        const bool is_default =
            strcmp(value, "ETCD_DATA_DIR=/var/lib/keelfs") == 0;
        const char *name = strsep(&value, "=");
        const size_t dashes = strspn(name, "-");
        for (size_t i = 0; i < count_of(names); i++) {
            if (strcmp(name + dashes, names[i][dashes > 0]) != 0 ||
                (value == NULL && (value = take_word(&text)) == NULL)) {
                continue;
            }
            fields_set(to,
                       strpbrk(value, "%$\\") != NULL ? UNIT_UNEXPANDED
                                                      : names[i][0],
                       is_default ? "" : value);
        }
    }
}

static void read_line(char *value, struct unit_edits *u)
{
    char *left = strsep(&value, "=");
    const char *name = take_word(&left);
    if (name == NULL || value == NULL) {
        return;
    }
    struct buf *to = strcmp(name, "Environment") == 0       ? &u->variables
                     : strcmp(name, "EnvironmentFile") == 0 ? &u->files
                     : strcmp(name, "ExecStart") == 0       ? &u->flags
                                                            : NULL;
    value += strspn(value, BLANKS "-");
    if (to != NULL && *value == '\0') {
        buf_clear(to);
    } else if (to == &u->files) {
        buf_append(to, bytes_of(value));
        buf_append_byte(to, 0);
    } else if (to != NULL) {
        read_words(value, to);
    }
}

static void read_unit(const char *path, struct unit_edits *u)
{
    scoped_buf text = {0}, line = {0};
    bool is_service = false;
    char *rest =
        file_read("", path, &text, NULL) == ST_OK ? (char *)text.data : NULL;
    for (const char *part; (part = strsep(&rest, "\n")) != NULL;) {
        part += strspn(part, BLANKS);
        if (*part == '#' || *part == ';') {
            continue;
        }
        buf_append(&line, bytes_of(part));
        while (line.size > 0 &&
               strchr(BLANKS, line.data[line.size - 1]) != NULL) {
            line.size--;
        }
        if (line.size > 0 && line.data[line.size - 1] == '\\') {
            line.data[line.size - 1] = ' ';
            continue;
        }
        if (buf_text(&line)[0] == '[') {
            is_service = strcmp(buf_text(&line), "[Service]") == 0;
        } else if (is_service) {
            read_line((char *)line.data, u);
        }
        buf_clear(&line);
    }
}

/* Of drop-ins with one name, the one that counts comes first: /etc, /run, /usr.
 */
static int by_name(const void *a, const void *b)
{
    const char *x = *(char *const *)a, *y = *(char *const *)b;
    const int order = strcmp(basename(x), basename(y));
    return order != 0 ? order : strcmp(x, y);
}

void unit_edits_read(const char *root, const char *unit, struct unit_edits *u)
{
    char path[PATH_MAX + NAME_MAX];
    glob_t found;
    (void)snprintf(path, sizeof path, "%s/etc/systemd/system/%s", root, unit);
    read_unit(path, u);
    (void)snprintf(
        path, sizeof path,
        "%s/{etc,run,usr/lib,usr/local/lib}/systemd/system/%s.d/*.conf", root,
        unit);
    if (glob(path, GLOB_BRACE, NULL, &found) != 0) {
        return;
    }
    char **all = found.gl_pathv;
    qsort((void *)all, found.gl_pathc, sizeof all[0], by_name);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        if (i == 0 || strcmp(basename(all[i]), basename(all[i - 1])) != 0) {
            read_unit(all[i], u);
        }
    }
    globfree(&found);
}
