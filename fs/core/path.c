/* The mapping between keys and paths.
 *
 * A component is written as itself, unless that would be too long for a name,
 * or would be read as something else.  A long one has its beginning cut off,
 * and the rest is written as a component in the directory of that beginning;
 * how much is cut off depends on nothing behind it.  Reading a name is checked
 * by writing it again: what does not come back unchanged is not a name.
 */

#include "fs/core/path.h"

#include "lib/base/must.h"
#include "lib/base/text.h"
#include "lib/kv/prefix.h"

/* All names that mean something else than themselves. */
static const struct special {
    const char *name;
    enum { COMPONENT, VALUE, ROOT, CONTROL, ESCAPED, CONTINUED } meaning;
    const char *component;
} specials[] = {
    {"%", COMPONENT, ""},             /* as in "a//b", and "a/" with a value */
    {"%2E", COMPONENT, "."},          /* the kernel's */
    {"%2E%2E", COMPONENT, ".."},      /* the kernel's */
    {FS_VALUE_NAME, VALUE, NULL},     /* of the key that is the directory */
    {FS_ROOT_NAME, ROOT, NULL},       /* keys outside the prefix "/" */
    {FS_CONTROL_NAME, CONTROL, NULL}, /* in the mount's root only */
    {"%=", ESCAPED, NULL},   /* begins a name: "%00" is a NUL, "%25" a '%' */
    {"%+", CONTINUED, NULL}, /* begins a name: a component's beginning */
};

static bool is(struct bytes b, const char *text)
{
    return bytes_equal(b, bytes_of(text));
}

/* A quick test that rules out most names: every name and component in
 * `specials` is empty, or begins with '%' or '.'. */
static bool may_be_special(struct bytes text)
{
    return text.size == 0 || text.data[0] == '%' || text.data[0] == '.';
}

/* What a name means; NULL: itself.  `top`: in the mount's root. */
static const struct special *special_of(struct bytes name, bool top)
{
    for (size_t i = 0; i < count_of(specials) && may_be_special(name); i++) {
        const struct special *s = &specials[i];
        const bool begins = s->meaning == ESCAPED || s->meaning == CONTINUED;
        if ((begins ? bytes_starts_with(name, bytes_of(s->name))
                    : is(name, s->name)) &&
            (top || s->meaning != CONTROL)) {
            return s;
        }
    }
    return NULL;
}

/* --- writing --- */

/* How many bytes of a part, from its beginning, can be written in `room` (which
 * holds at least any special name, escaped).  `spare` is left in escaped text,
 * so that the answer is the same for all that may follow. */
static size_t fitting(struct bytes part, size_t room, size_t spare)
{
    const struct bytes start = {part.data, part.size < 2 ? part.size : 2};
    bool escaped = special_of(start, false) != NULL;
    size_t escapes = 0;
    for (size_t i = 0; i < part.size; i++) {
        const bool escape = part.data[i] == 0 || part.data[i] == '%';
        escaped = escaped || part.data[i] == 0;
        escapes += escape ? 1 : 0;
        const size_t size = i + 1 + (escaped ? 2 + 2 * escapes : 0);
        if (size + (escaped && !escape ? spare : 0) > room) {
            return i;
        }
    }
    return part.size;
}

static void add(struct fs_name *name, struct bytes text)
{
    must(name->size + text.size <= FS_NAME_MAX);
    memcpy(name->text + name->size, text.data, text.size);
    name->size += text.size;
}

static void add_part(struct fs_name *name, struct bytes part, bool top)
{
    for (size_t i = 0; i < count_of(specials); i++) {
        if (specials[i].meaning == COMPONENT &&
            is(part, specials[i].component)) {
            add(name, bytes_of(specials[i].name));
            return;
        }
    }
    if (special_of(part, top) == NULL &&
        memchr(part.data, 0, part.size) == NULL) {
        add(name, part);
        return;
    }
    add(name, bytes_of("%="));
    for (size_t i = 0; i < part.size; i++) {
        add(name, part.data[i] == 0     ? bytes_of("%00")
                  : part.data[i] == '%' ? bytes_of("%25")
                                        : (struct bytes){part.data + i, 1});
    }
}

/* The name of a component, or of what the directories of its beginning have
 * left of it.  ret's sizes are the part's. */
static void name_part(struct bytes part, bool top, struct fs_name *ret)
{
    ret->size = 0;
    ret->covered = ret->alike = part.size;
    if (!may_be_special(part) && part.size <= FS_NAME_MAX &&
        memchr(part.data, 0, part.size) == NULL) {
        ret->more = false;
        add(ret, part);
        return;
    }
    const size_t fits = fitting(part, FS_NAME_MAX, 0);
    ret->more = fits < part.size;
    if (ret->more) {
        ret->covered = fitting(part, FS_NAME_MAX - 2, 2);
        ret->alike = fits + 1;
        add(ret, bytes_of("%+"));
        part.size = ret->covered;
    }
    add_part(ret, part, top && !ret->more);
}

static struct bytes component_at(struct bytes key, size_t at)
{
    size_t end = at;
    while (end < key.size && key.data[end] != '/') {
        end++;
    }
    return (struct bytes){key.data + at, end - at};
}

static bool is_reserved(struct bytes key)
{
    return bytes_equal(component_at(key, 0), FS_RESERVED);
}

size_t fs_path_component(struct bytes directory)
{
    size_t at = directory.size;
    while (at > 0 && directory.data[at - 1] != '/') {
        at--;
    }
    return at;
}

/* Whether a component is continued in the directory of its first `at` bytes. */
static bool is_continued_at(struct bytes component, size_t at)
{
    struct fs_name name = {.more = true};
    size_t end = 0;
    while (end < at && name.more) {
        name_part(bytes_after(component, end), false, &name);
        end += name.covered;
    }
    return end == at && name.more;
}

bool fs_path_name(struct bytes prefix, struct bytes directory, struct bytes key,
                  struct fs_name *ret_name)
{
    must(bytes_starts_with(key, directory));
    const size_t start = fs_path_component(directory);
    const size_t at = directory.size - start;
    const struct bytes component = component_at(key, start);
    if ((at > 0 && !is_continued_at(component, at)) || is_reserved(key)) {
        return false;
    }
    name_part(bytes_after(component, at), bytes_equal(directory, prefix),
              ret_name);
    ret_name->covered += directory.size;
    ret_name->alike += directory.size;
    return true;
}

/* --- reading --- */

/* Appends the part that is written so; false when none is. */
static bool read_part(struct bytes text, struct buf *to)
{
    if (!bytes_starts_with(text, bytes_of("%="))) {
        buf_append(to, text);
        return true;
    }
    for (size_t i = 2; i < text.size; i++) {
        if (text.data[i] != '%') {
            buf_append_byte(to, text.data[i]);
            continue;
        }
        const struct bytes digits = {text.data + i + 1,
                                     text.size - i > 2 ? 2 : 0};
        if (!is(digits, "00") && !is(digits, "25")) {
            return false;
        }
        buf_append_byte(to, is(digits, "00") ? 0 : '%');
        i += 2;
    }
    return true;
}

static bool resolve_value(struct bytes prefix, struct bytes directory,
                          struct buf *ret_key)
{
    if (directory.size < 2 || fs_path_is_continued(directory) ||
        bytes_equal(directory, prefix)) {
        return false;
    }
    buf_append(ret_key, (struct bytes){directory.data, directory.size - 1});
    return true;
}

/* Whether a key that begins with this one has that name in the directory. */
static bool is_name_of(struct bytes prefix, struct bytes directory,
                       struct bytes key, struct bytes text, bool more)
{
    struct fs_name name;
    return fs_path_name(prefix, directory, key, &name) && name.more == more &&
           bytes_equal(text, fs_name_bytes(&name));
}

/* Makes a key of a continued directory's beginning: it appends what takes the
 * most room, and too much. */
static void continue_name(struct buf *beginning)
{
    static const uint8_t rest[FS_NAME_MAX] = {0};
    buf_append(beginning, (struct bytes){rest, sizeof rest});
}

static bool resolve_continued(struct bytes prefix, struct bytes directory,
                              struct bytes name, struct buf *ret_key)
{
    if (!read_part(bytes_after(name, 2), ret_key)) {
        return false;
    }
    const size_t size = ret_key->size;
    continue_name(ret_key);
    const bool is_one =
        is_name_of(prefix, directory, buf_bytes(ret_key), name, true);
    ret_key->size = size;
    return is_one;
}

enum status fs_path_resolve(struct bytes prefix, struct bytes directory,
                            struct bytes name, enum fs_name_kind *ret_kind,
                            struct buf *ret_key)
{
    buf_clear(ret_key);
    if (name.size == 0 || name.size > FS_NAME_MAX || is(name, ".") ||
        is(name, "..") || memchr(name.data, '/', name.size) != NULL ||
        memchr(name.data, 0, name.size) != NULL) {
        return ST_INVALID;
    }
    const struct special *s = special_of(name, bytes_equal(directory, prefix));
    bool good = false;
    switch (s == NULL ? ESCAPED : s->meaning) {
    case COMPONENT:
        *ret_kind = FS_NAME_ORDINARY;
        buf_append(ret_key, directory);
        buf_append(ret_key, bytes_of(s->component));
        good = ret_key->size > 0 &&
               is_name_of(prefix, directory, buf_bytes(ret_key), name, false);
        break;
    case ESCAPED:
        *ret_kind = FS_NAME_ORDINARY;
        buf_append(ret_key, directory);
        good = read_part(name, ret_key) &&
               is_name_of(prefix, directory, buf_bytes(ret_key), name, false);
        break;
    case CONTINUED:
        *ret_kind = FS_NAME_CONTINUED;
        buf_append(ret_key, directory);
        good = resolve_continued(prefix, directory, name, ret_key);
        break;
    case VALUE:
        *ret_kind = FS_NAME_VALUE;
        good = resolve_value(prefix, directory, ret_key);
        break;
    case ROOT:
        *ret_kind = FS_NAME_ROOT;
        good = is(prefix, "/") && is(directory, "/");
        break;
    case CONTROL: /* its names are others' affair */
        break;
    }
    return good ? ST_OK : ST_INVALID;
}

/* --- whole paths --- */

static void append_name(struct buf *to, struct bytes name, bool first)
{
    if (!first) {
        buf_append_byte(to, '/');
    }
    buf_append(to, name);
}

bool fs_path_of(struct bytes prefix, struct bytes key, bool file,
                struct buf *to)
{
    const bool outside = !bytes_starts_with(key, prefix);
    if ((outside && !is(prefix, "/")) || is_reserved(key)) {
        return false;
    }
    bool first = true;
    if (outside) {
        append_name(to, bytes_of(FS_ROOT_NAME), first);
        first = false;
    }
    size_t at = outside ? 0 : prefix.size;
    while (at < key.size) {
        struct bytes part = component_at(key, at);
        at += part.size + 1; /* and the '/' */
        struct fs_name name;
        do {
            name_part(part, first, &name);
            append_name(to, fs_name_bytes(&name), first);
            first = false;
            part = bytes_after(part, name.covered);
        } while (name.more);
    }
    if (file && (key.size == 0 || key.data[key.size - 1] == '/')) {
        append_name(to, bytes_of("%"), first);
    }
    return !file || key.size > 0;
}

bool fs_path_split(struct bytes prefix, struct bytes key, bool file,
                   size_t *ret_directory_size, struct fs_name *ret_name)
{
    const bool outside = !bytes_starts_with(key, prefix);
    if (key.size == 0 || (outside && !is(prefix, "/")) || is_reserved(key)) {
        return false;
    }
    const size_t first = outside ? 0 : prefix.size;
    struct bytes whole = key;
    struct buf continued = {.size = 0};
    if (!file && key.size <= first) {
        return false; /* the root */
    }
    if (!file && fs_path_is_continued(key)) {
        buf_append(&continued, key);
        continue_name(&continued);
        whole = buf_bytes(&continued);
    } else if (!file) {
        whole.size--;
    }
    size_t at = fs_path_component(whole);
    for (;;) {
        name_part(bytes_after(whole, at), !outside && at == first, ret_name);
        if (!ret_name->more || at + ret_name->covered >= key.size) {
            break;
        }
        at += ret_name->covered;
    }
    buf_fini(&continued);
    ret_name->covered += at;
    ret_name->alike += at;
    *ret_directory_size = at;
    return true;
}

void fs_path_end(struct bytes beginning, struct buf *ret)
{
    buf_clear(ret);
    ret->size =
        prefix_end_write(buf_reserve(ret, beginning.size + 1), beginning);
}

void fs_path_for_log(struct bytes prefix, struct bytes key, struct buf *to)
{
    scoped_buf path = {.size = 0};
    const struct bytes shown =
        fs_path_of(prefix, key, true, &path) ? buf_bytes(&path) : key;
    const size_t end = to->size + FS_PATH_LOGGED_MAX;
    for (size_t i = 0; i < shown.size && to->size < end;) {
        const uint8_t byte = shown.data[i];
        const size_t size = text_character(shown.data + i, shown.size - i);
        const bool is_plain = size > 0 && byte >= ' ' && byte != 0x7f &&
                              byte != '\\' && byte != '\'';
        if (is_plain) {
            buf_append(to, (struct bytes){shown.data + i, size});
            i += size;
        } else {
            buf_printf(to, "\\x%02x", byte);
            i++;
        }
    }
}
