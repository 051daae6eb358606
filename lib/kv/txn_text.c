#include "lib/kv/txn_text.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "lib/base/hash/crc32c.h"
#include "lib/base/text.h"
#include "lib/kv/attr_record.h"
#include "lib/kv/prefix.h"
#include "lib/kv/words.h"
#include "lib/kv/xattr_codec.h"

static struct bytes copy_bytes(struct txn_text *t, struct bytes b)
{
    return (struct bytes){(const uint8_t *)arena_text(&t->arena, b), b.size};
}

static void *grow(void *array, size_t count, size_t size)
{
    return (count & (count - 1)) == 0 ? xrealloc(array, (count * 2 + 1) * size)
                                      : array;
}

static enum status reject(struct txn_text *t, enum txn_text_mistake mistake,
                          struct fault *reterr, const char *what,
                          const char *which)
{
    t->mistake = mistake;
    return fault_set(reterr, ST_INVALID, "%s%s", what, which);
}

/* --- parsing numbers --- */

/* Parses the whole text like Go's ParseInt.  On failure, *ret_why is the
 * reason.  With base 0, the text's prefix selects the base. */
static bool read_number(const char *text, int base, int64_t *ret,
                        const char **ret_why)
{
    char *end;
    const char *digits = text + (text[0] == '-' || text[0] == '+');
    errno = 0;
    *ret = strtoll(text, &end, base);
    const bool is_number =
        isxdigit((unsigned char)*digits) != 0 && *end == '\0' &&
        (base == 0 || (digits[1] != 'x' && digits[1] != 'X'));
    *ret_why = is_number ? "value out of range" : "invalid syntax";
    return is_number && errno == 0;
}

/* --- compares: TARGET("KEY") OP "OPERAND" --- */

static const struct {
    const char *name;
    enum kv_compare_target target;
} targets[] = {
    {"ver", KV_COMPARE_VERSION}, {"version", KV_COMPARE_VERSION},
    {"c", KV_COMPARE_CREATE},    {"create", KV_COMPARE_CREATE},
    {"m", KV_COMPARE_MOD},       {"mod", KV_COMPARE_MOD},
    {"val", KV_COMPARE_VALUE},   {"value", KV_COMPARE_VALUE},
    {"lease", KV_COMPARE_LEASE},
};

static size_t target_of(const char *name, size_t size)
{
    size_t i = 0;
    while (i < count_of(targets) &&
           (strlen(targets[i].name) != size ||
            memcmp(targets[i].name, name, size) != 0)) {
        i++;
    }
    return i;
}

/* Reads `"KEY")`, or for a mount also `"KEY", "END")`, up to the bracket. */
static bool read_compared_keys(struct txn_text *t, const char **at,
                               struct kv_keys *ret)
{
    scoped_buf text = {0};
    bool is_valid = words_unquote(at, &text);
    *ret = (struct kv_keys){.key = copy_bytes(t, buf_bytes(&text))};
    if (is_valid && t->is_for_mount && **at == ',') {
        *at += 1 + strspn(*at + 1, " \t");
        is_valid = words_unquote(at, &text);
        ret->end = copy_bytes(t, buf_bytes(&text));
    }
    return is_valid && **at == ')';
}

static enum status read_compare(struct txn_text *t, const char *line,
                                struct fault *reterr)
{
    /* The operators, in the order of enum kv_compare_result. */
    static const char results[] = "=><!";
    struct buf operand = {0};
    struct kv_keys keys;
    const char *why;
    const char *at = line + strspn(line, " \t");
    const char *name = at;
    const size_t name_size = strcspn(at, "(");
    const size_t target = target_of(name, name_size);
    at += name_size + (at[name_size] == '(');
    const bool closed = read_compared_keys(t, &at, &keys);
    at += closed ? 1 + strspn(at + 1, " \t") : 0;
    const char *result = *at != '\0' ? strchr(results, *at) : NULL;
    at += result != NULL ? 1 + (*at == '!' && at[1] == '=') : 0;
    at += strspn(at, " \t");
    enum status st = ST_OK;
    if (!closed || result == NULL || !words_unquote(&at, &operand)) {
        st = reject(t, TXN_BAD_LINE, reterr, "malformed comparison: ", line);
    } else if (target == count_of(targets)) {
        t->mistake = TXN_BAD_LINE;
        st = fault_set(reterr, ST_INVALID,
                       "malformed comparison: %s (unknown target %.*s)", line,
                       (int)name_size, name);
    } else {
        struct kv_compare c = {.keys = keys,
                               .target = targets[target].target,
                               .result =
                                   (enum kv_compare_result)(result - results)};
        buf_append_byte(&operand, 0);
        if (c.target == KV_COMPARE_VALUE) {
            c.value =
                copy_bytes(t, (struct bytes){operand.data, operand.size - 1});
        } else if (!read_number((const char *)operand.data,
                                c.target == KV_COMPARE_LEASE ? 16 : 10,
                                &c.number, &why)) {
            st = reject(t, TXN_BAD_LINE, reterr,
                        "invalid txn compare request: ", line);
        }
        t->compares = grow(t->compares, t->compares_count, sizeof c);
        t->compares[t->compares_count++] = c;
    }
    buf_fini(&operand);
    return st;
}

/* --- operations: lines of get, put and del --- */

enum { GET = 1, PUT = 2, DEL = 4, MOUNT_GET = 8, MOUNT_PUT = 16 };

enum flag {
    PREFIX,
    FROM_KEY,
    LIMIT,
    REV,
    KEYS_ONLY,
    COUNT_ONLY,
    PRINT_VALUE_ONLY,
    ORDER,
    SORT_BY,
    CONSISTENCY,
    MIN_CREATE,
    MAX_CREATE,
    MIN_MOD,
    MAX_MOD,
    LEASE,
    PREV_KV,
    IGNORE_VALUE,
    IGNORE_LEASE,
    RANGE,
    MODE,
    UID,
    GID,
    SYMLINK,
    XATTR,
    STAT,
    FLAGS_COUNT
};

static const struct {
    const char *name;
    enum { BOOLEAN, NUMBER, TEXT } kind;
    unsigned commands;
} flags[FLAGS_COUNT] = {
    [PREFIX] = {"prefix", BOOLEAN, GET | DEL},
    [FROM_KEY] = {"from-key", BOOLEAN, GET | DEL},
    [LIMIT] = {"limit", NUMBER, GET},
    [REV] = {"rev", NUMBER, GET},
    [KEYS_ONLY] = {"keys-only", BOOLEAN, GET},
    [COUNT_ONLY] = {"count-only", BOOLEAN, GET},
    [PRINT_VALUE_ONLY] = {"print-value-only", BOOLEAN, GET},
    [ORDER] = {"order", TEXT, GET},
    [SORT_BY] = {"sort-by", TEXT, GET},
    [CONSISTENCY] = {"consistency", TEXT, GET},
    [MIN_CREATE] = {"min-create-rev", NUMBER, GET},
    [MAX_CREATE] = {"max-create-rev", NUMBER, GET},
    [MIN_MOD] = {"min-mod-rev", NUMBER, GET},
    [MAX_MOD] = {"max-mod-rev", NUMBER, GET},
    [LEASE] = {"lease", TEXT, PUT},
    [PREV_KV] = {"prev-kv", BOOLEAN, PUT | DEL},
    [IGNORE_VALUE] = {"ignore-value", BOOLEAN, PUT},
    [IGNORE_LEASE] = {"ignore-lease", BOOLEAN, PUT},
    [RANGE] = {"range", BOOLEAN, DEL},
    [MODE] = {"mode", TEXT, MOUNT_PUT},
    [UID] = {"uid", TEXT, MOUNT_PUT},
    [GID] = {"gid", TEXT, MOUNT_PUT},
    [SYMLINK] = {"symlink", BOOLEAN, MOUNT_PUT},
    [XATTR] = {"xattr", TEXT, MOUNT_PUT},
    [STAT] = {"stat", BOOLEAN, MOUNT_GET},
};

struct op_line {
    struct bytes words[2]; /* the first two arguments that are not flags */
    size_t words_count;    /* number of arguments that are not flags */
    int64_t numbers[FLAGS_COUNT];   /* values of NUMBER and BOOLEAN flags */
    const char *texts[FLAGS_COUNT]; /* each flag's value; NULL if not given */
};

static bool read_bool(const char *text, int64_t *ret)
{
    bool yes = false;
    const bool valid = text_bool(text, &yes);
    *ret = yes;
    return valid;
}

/* Parses --name, --name=value, or --name with the next argument as its
 * value. */
static bool read_flag(struct op_line *l, unsigned command, char *const *words,
                      int count, int *at)
{
    const char *word = words[*at] + 2;
    const size_t size = strcspn(word, "=");
    const char *why;
    for (size_t i = 0; i < FLAGS_COUNT; i++) {
        if ((flags[i].commands & command) == 0 ||
            strlen(flags[i].name) != size ||
            memcmp(flags[i].name, word, size) != 0) {
            continue;
        }
        const char *value = word[size] == '='          ? word + size + 1
                            : flags[i].kind == BOOLEAN ? "true"
                            : *at + 1 < count          ? words[++*at]
                                                       : NULL;
        l->texts[i] = value;
        return value != NULL &&
               (flags[i].kind == TEXT ||
                (flags[i].kind == NUMBER
                     ? read_number(value, 0, &l->numbers[i], &why)
                     : read_bool(value, &l->numbers[i])));
    }
    return false;
}

static bool read_words(struct op_line *l, unsigned command, char *const *words,
                       const size_t *sizes, int count)
{
    bool flags_ended = false; /* "--" was seen */
    for (int i = 1; i < count; i++) {
        if (flags_ended || words[i][0] != '-' || words[i][1] == '\0') {
            if (l->words_count < count_of(l->words)) {
                l->words[l->words_count] =
                    (struct bytes){(const uint8_t *)words[i], sizes[i]};
            }
            l->words_count++;
        } else if (strcmp(words[i], "--") == 0) {
            flags_ended = true;
        } else if (words[i][1] != '-' ||
                   !read_flag(l, command, words, count, &i)) {
            return false;
        }
    }
    return true;
}

static const uint8_t zero[1];
static const struct bytes open_end = {zero, 1};

static enum status read_keys(struct txn_text *t, const struct op_line *l,
                             const char *usage, struct kv_keys *ret,
                             struct fault *reterr)
{
    const bool prefix = l->numbers[PREFIX] != 0;
    const bool from_key = l->numbers[FROM_KEY] != 0;
    if (l->words_count == 0 || l->words_count > 2) {
        return reject(t, TXN_BAD_WORDS, reterr, usage,
                      " command needs one argument as key and an optional "
                      "argument as range_end");
    }
    if (prefix && from_key) {
        return reject(t, TXN_BAD_WORDS, reterr,
                      "`--prefix` and `--from-key` cannot be set at the same "
                      "time, choose one",
                      "");
    }
    if (l->words_count > 1 && (prefix || from_key)) {
        return reject(t, TXN_BAD_WORDS, reterr,
                      "too many arguments, only accept one argument when "
                      "`--prefix` or `--from-key` is set",
                      "");
    }
    *ret = (struct kv_keys){.key = l->words[0]};
    if (l->words_count > 1) {
        ret->end = l->words[1];
    } else if (prefix || from_key) {
        ret->end = prefix ? prefix_end(&t->arena, ret->key) : open_end;
        ret->key = ret->key.size == 0 ? open_end : ret->key;
    }
    return ST_OK;
}

/* Sets *ret to the index of `given` in `names`, or to 0 if none was given. */
static enum status read_choice(struct txn_text *t, const char *given,
                               const char *const *names, size_t count,
                               const char *mistake, unsigned *ret,
                               struct fault *reterr)
{
    *ret = 0;
    if (given == NULL || given[0] == '\0') {
        return ST_OK;
    }
    for (size_t i = 0; i < count; i++) {
        if (strcasecmp(names[i], given) == 0) {
            *ret = (unsigned)i;
            return ST_OK;
        }
    }
    return reject(t, TXN_BAD_CHOICE, reterr, mistake, given);
}

static enum status note_stat(struct txn_text *t, const struct op_line *l,
                             const struct kv_range_spec *r,
                             struct fault *reterr)
{
    const bool is_stat = l->numbers[STAT] != 0;
    const bool is_of_one_key =
        keys_single(&r->keys) && r->revision == 0 && !r->count_only;
    t->has_stats |= is_stat;
    t->has_plain_gets |= !is_stat && t->part == TXN_SUCCESS;
    if (is_stat && (!is_of_one_key || t->part != TXN_SUCCESS)) {
        return reject(t, TXN_BAD_WORDS, reterr,
                      "--stat reads the present version of one key, in the "
                      "second part of a transaction",
                      "");
    }
    return t->has_stats && t->has_plain_gets
               ? reject(t, TXN_BAD_WORDS, reterr,
                        "give --stat to every get of the second part, or to "
                        "none",
                        "")
               : ST_OK;
}

static enum status read_get(struct txn_text *t, const struct op_line *l,
                            struct kv_op *ret, struct fault *reterr)
{
    static const char *const orders[] = {"", "ASCEND", "DESCEND"};
    static const char *const by[] = {"KEY", "VERSION", "CREATE", "MODIFY",
                                     "VALUE"};
    unsigned order = 0, target = 0;
    const char *consistency =
        l->texts[CONSISTENCY] != NULL ? l->texts[CONSISTENCY] : "l";
    struct kv_range_spec *r = &ret->range;
    enum status st = read_keys(t, l, "get", &r->keys, reterr);
    if (st == ST_OK && strcmp(consistency, "l") != 0 &&
        strcmp(consistency, "s") != 0) {
        t->mistake = TXN_BAD_CHOICE;
        st = fault_set(reterr, ST_INVALID, "unknown consistency flag \"%s\"",
                       consistency);
    }
    if (st == ST_OK) {
        st = read_choice(t, l->texts[ORDER], orders, count_of(orders),
                         "bad sort order ", &order, reterr);
    }
    if (st == ST_OK) {
        st = read_choice(t, l->texts[SORT_BY], by, count_of(by),
                         "bad sort target ", &target, reterr);
    }
    r->sort_order = (enum kv_sort_order)order;
    r->sort_target = (enum kv_sort_target)target;
    r->serializable = consistency[0] == 's';
    r->limit = l->numbers[LIMIT];
    r->revision = l->numbers[REV];
    r->keys_only = l->numbers[KEYS_ONLY] != 0;
    r->count_only = l->numbers[COUNT_ONLY] != 0;
    r->min_create_revision = l->numbers[MIN_CREATE];
    r->max_create_revision = l->numbers[MAX_CREATE];
    r->min_mod_revision = l->numbers[MIN_MOD];
    r->max_mod_revision = l->numbers[MAX_MOD];
    return st == ST_OK ? note_stat(t, l, r, reterr) : st;
}

enum { PUT_XATTRS_MAX = 16 };

/* Parses NAME=HEX into the set, and returns what follows it, or NULL. The mount
 * gives the names in user.keelfs. a meaning. */
static const char *read_xattr(const char *text, struct buf *set)
{
    scoped_buf value = {0}, change = {0}, old = *set;
    const struct bytes name = {(const uint8_t *)text, strcspn(text, "=")};
    const char *at = text + name.size + 1;
    bool is_valid = text[name.size] == '=' && name.size <= XATTR_NAME_MAX &&
                    name.size > strlen("user.") &&
                    bytes_starts_with(name, bytes_of("user.")) &&
                    !bytes_starts_with(name, bytes_of("user.keelfs."));
    for (; is_valid && *at != '\0' && *at != ','; at += 2) {
        uint64_t byte = 0;
        is_valid = text_number((struct bytes){(const uint8_t *)at, 2}, 16,
                               UINT8_MAX, &byte);
        buf_append_byte(&value, (uint8_t)byte);
    }
    *set = (struct buf){0};
    fs_xattrs_add(&(struct fs_xattr){.name = name, .value = buf_bytes(&value)},
                  &change);
    fs_xattrs_change(buf_bytes(&old), buf_bytes(&change), set);
    return is_valid ? at : NULL;
}

static bool read_xattrs(const char *text, struct buf *set)
{
    const char *rest = read_xattr(text, set);
    for (size_t count = 1; rest != NULL && *rest == ','; count++) {
        rest = count < PUT_XATTRS_MAX ? read_xattr(rest + 1, set) : NULL;
    }
    return rest != NULL && fs_xattrs_size(buf_bytes(set)) <= FS_XATTRS_MAX;
}

/* A flag that is not given counts as 0. */
static bool read_field(const char *text, unsigned base, uint32_t max,
                       uint32_t *ret)
{
    uint64_t number = 0;
    const bool is_valid =
        text == NULL || text_number(bytes_of(text), base, max, &number);
    *ret = (uint32_t)number;
    return is_valid;
}

static bool is_link_target(struct bytes value)
{
    return value.size > 0 && value.size < PATH_MAX &&
           memchr(value.data, 0, value.size) == NULL;
}

static enum status read_record(struct txn_text *t, const struct op_line *l,
                               struct kv_put *p, struct fault *reterr)
{
    scoped_buf xattrs = {0}, encoded = {0};
    struct fs_record r = {.given = FS_GIVEN_MODE | FS_GIVEN_UID | FS_GIVEN_GID};
    const bool is_link = l->numbers[SYMLINK] != 0;
    const char *mistake = NULL;
    if (l->texts[MODE] == NULL || t->part != TXN_SUCCESS) {
        mistake = "a file's attributes need --mode, and the second part of a "
                  "transaction";
    } else if (!read_field(l->texts[MODE], 8, 07777, &r.mode)) {
        mistake = "--mode takes an octal number up to 7777";
    } else if (!read_field(l->texts[UID], 10, UINT32_MAX - 1, &r.uid) ||
               !read_field(l->texts[GID], 10, UINT32_MAX - 1, &r.gid)) {
        mistake = "--uid and --gid take a decimal ID";
    } else if (l->texts[XATTR] != NULL &&
               (is_link || !read_xattrs(l->texts[XATTR], &xattrs))) {
        mistake = "--xattr takes up to 16 of user.NAME=HEX with commas between "
                  "them, but no name of keelfs's own, and no link";
    } else if (is_link && !is_link_target(p->value)) {
        mistake = "--symlink takes a path as the value";
    }
    if (mistake != NULL) {
        return reject(t, TXN_BAD_WORDS, reterr, mistake, "");
    }
    r.kind = is_link ? DT_LNK : 0;
    r.kind_sum = is_link ? crc32c(0, p->value) : 0;
    r.xattrs = buf_bytes(&xattrs);
    fs_record_write(&r, &encoded);
    p->set_attrs = t->has_modes = true;
    p->attrs = copy_bytes(t, buf_bytes(&encoded));
    return ST_OK;
}

static enum status read_put(struct txn_text *t, const struct op_line *l,
                            struct kv_op *ret, struct fault *reterr)
{
    const char *lease = l->texts[LEASE] != NULL ? l->texts[LEASE] : "0";
    const char *why;
    struct kv_put *p = &ret->put;
    ret->type = KV_OP_PUT;
    p->ignore_value = l->numbers[IGNORE_VALUE] != 0;
    p->ignore_lease = l->numbers[IGNORE_LEASE] != 0;
    p->prev_kv = l->numbers[PREV_KV] != 0;
    if (l->words_count > 1 && p->ignore_value) {
        return reject(
            t, TXN_BAD_WORDS, reterr,
            "put command needs only 1 argument when 'ignore-value' is "
            "set",
            "");
    }
    if (l->words_count == 0 || (l->words_count == 1 && !p->ignore_value)) {
        return reject(t, TXN_BAD_WORDS, reterr,
                      "put command needs 1 argument and input from stdin or 2 "
                      "arguments",
                      "");
    }
    p->key = l->words[0];
    p->value = l->words_count > 1 ? l->words[1] : BYTES_NONE;
    if (!read_number(lease, 16, &p->lease, &why)) {
        t->mistake = TXN_BAD_WORDS;
        return fault_set(reterr, ST_INVALID,
                         "bad lease ID (strconv.ParseInt: parsing \"%s\": %s), "
                         "expecting ID in Hex",
                         lease, why);
    }
    bool has_record = false;
    for (enum flag i = MODE; i <= XATTR; i++) {
        has_record |= l->texts[i] != NULL;
    }
    return has_record ? read_record(t, l, p, reterr) : ST_OK;
}

static enum status read_del(struct txn_text *t, const struct op_line *l,
                            struct kv_op *ret, struct fault *reterr)
{
    ret->type = KV_OP_DELETE_RANGE;
    ret->delete_range.prev_kv = l->numbers[PREV_KV] != 0;
    return read_keys(t, l, "del", &ret->delete_range.keys, reterr);
}

static enum status read_op(struct txn_text *t, const char *line,
                           struct kv_op *ret, struct fault *reterr)
{
    static const struct {
        const char *name;
        unsigned command;
        enum status (*read)(struct txn_text *t, const struct op_line *l,
                            struct kv_op *ret, struct fault *reterr);
    } commands[] = {{"get", GET | MOUNT_GET, read_get},
                    {"put", PUT | MOUNT_PUT, read_put},
                    {"del", DEL, read_del}};
    const unsigned known = t->is_for_mount ? UINT_MAX : GET | PUT | DEL;
    struct op_line l = {.words_count = 0};
    char **words;
    size_t *sizes;
    size_t i = 0;
    const int count = words_split(line, &words, &sizes);
    t->items_count += (size_t)count;
    for (int word = 0; word < count; word++) {
        char *own = words[word];
        words[word] = arena_text(
            &t->arena, (struct bytes){(const uint8_t *)own, sizes[word]});
        free(own);
    }
    while (count > 0 && i < count_of(commands) &&
           strcmp(commands[i].name, words[0]) != 0) {
        i++;
    }
    if (count == 0 || i == count_of(commands) ||
        !read_words(&l, commands[i].command & known, words, sizes, count)) {
        i = count_of(commands);
    }
    free((void *)words);
    free(sizes);
    return i == count_of(commands)
               ? reject(t, TXN_BAD_LINE, reterr, "invalid txn request: ", line)
               : commands[i].read(t, &l, ret, reterr);
}

/* --- parsing the input line by line --- */

static enum status read_line(struct txn_text *t, struct bytes line,
                             struct fault *reterr)
{
    struct kv_op op = {.type = KV_OP_RANGE};
    if (line.size > 0 && memchr(line.data, 0, line.size) != NULL) {
        return reject(t, TXN_BAD_LINE, reterr, "a line contains a NUL byte",
                      "");
    }
    const char *text = arena_text(&t->arena, line);
    const bool blank = text[strspn(text, " \t")] == '\0';
    if (t->part == TXN_WHOLE) {
        return blank ? ST_OK
                     : reject(t, TXN_BAD_LINE, reterr,
                              "unexpected text after the transaction: ", text);
    }
    if (blank) {
        t->part++;
        return ST_OK;
    }
    if (t->part == TXN_COMPARES) {
        return read_compare(t, text, reterr);
    }
    const enum status st = read_op(t, text, &op, reterr);
    struct kv_op **ops = t->part == TXN_SUCCESS ? &t->success : &t->failure;
    size_t *count =
        t->part == TXN_SUCCESS ? &t->success_count : &t->failure_count;
    *ops = grow(*ops, *count, sizeof op);
    (*ops)[(*count)++] = op;
    return st;
}

static enum status check_encoding(struct txn_text *t, struct bytes line,
                                  struct fault *reterr)
{
    const char *why = text_encoding_error(line);
    return why == NULL ? ST_OK
                       : reject(t, TXN_BAD_LINE, reterr,
                                "cannot read the transaction: ", why);
}

enum status txn_text_line(struct txn_text *t, struct bytes line,
                          struct fault *reterr)
{
    enum status st = check_encoding(t, line, reterr);
    if (st == ST_OK) {
        st = read_line(t, text_trim_line(line), reterr);
    }
    return ++t->items_count < WORDS_MAX
               ? st
               : reject(t, TXN_BAD_LINE, reterr,
                        "the transaction is too large: it has too many lines "
                        "or arguments",
                        "");
}

enum status txn_text_check_unended(struct txn_text *t, struct bytes line,
                                   struct fault *reterr)
{
    /* Every transaction ends with an empty line, so a file with CR line endings
     * ends in "\r\r". */
    if (line.size >= 2 && memcmp(line.data + line.size - 2, "\r\r", 2) == 0) {
        return reject(
            t, TXN_BAD_LINE, reterr, "cannot read the transaction: ",
            "the input has CR line endings; convert them to LF or CRLF");
    }
    return check_encoding(t, line, reterr);
}

struct kv_txn_spec txn_text_spec(const struct txn_text *t)
{
    return (struct kv_txn_spec){.compares = t->compares,
                                .compares_count = t->compares_count,
                                .success = t->success,
                                .success_count = t->success_count,
                                .failure = t->failure,
                                .failure_count = t->failure_count};
}

void txn_text_fini(struct txn_text *t)
{
    arena_fini(&t->arena);
    free(t->compares);
    free(t->success);
    free(t->failure);
    *t = (struct txn_text){.part = TXN_COMPARES};
}

/* --- printing the result --- */

static void add_line(struct buf *to, struct bytes text)
{
    buf_append(to, text);
    buf_append_byte(to, '\n');
}

static void add_items(struct buf *to, const struct kv_item *items, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        add_line(to, items[i].key);
        add_line(to, items[i].value);
    }
}

void txn_text_result(struct buf *to, const struct kv_txn_result *result)
{
    txn_text_result_of(to, &(struct txn_text){0}, result, NULL, NULL);
}

void txn_text_result_of(struct buf *to, const struct txn_text *t,
                        const struct kv_txn_result *result,
                        txn_text_stat *put_stat, void *arg)
{
    const bool has_stats = t->has_stats && result->succeeded;
    add_line(to, bytes_of(result->succeeded ? "SUCCESS" : "FAILURE"));
    for (size_t i = 0; i < result->results_count; i++) {
        const struct kv_op_result *r = &result->results[i];
        buf_append_byte(to, '\n');
        switch (r->type) {
        case KV_OP_RANGE:
            if (has_stats && i < t->success_count) {
                put_stat(arg, to, &t->success[i].range, &r->range);
            } else {
                add_items(to, r->range.items, r->range.items_count);
            }
            break;
        case KV_OP_PUT:
            add_line(to, bytes_of("OK"));
            add_items(to, r->put.prev, r->put.prev != NULL);
            break;
        case KV_OP_DELETE_RANGE:
            buf_printf(to, "%" PRId64 "\n", r->delete_range.deleted);
            add_items(to, r->delete_range.prevs,
                      r->delete_range.prevs == NULL
                          ? 0
                          : (size_t)r->delete_range.deleted);
            break;
        case KV_OP_TXN:
            txn_text_result(to, r->txn);
            break;
        case KV_OP_MOVE: /* the text syntax has no move */
            break;
        }
    }
}
