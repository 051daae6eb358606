/* What `keelfs agent` and `keelfs deploy` read from the store: archives,
 * trials and reports. */

#include "admin/deploy/records.h"
#include "cmd/deploy/release.h"
#include "tests/fuzz/fuzz.h"

#define RELEASE                                                                \
    "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define BLOCK_SIZE 512

static void use_as_archive(struct bytes input)
{
    struct release r;
    if (release_unpack(input, &r, NULL) == ST_OK) {
        must(r.files[0].path[0] == '\0' && S_ISDIR(r.files[0].mode));
        for (size_t i = 1; i < r.count; i++) {
            const char *path = r.files[i].path;
            must(path[0] != '/' && strncmp(path, "../", 3) != 0);
            must(strstr(path, "/../") == NULL);
            must((r.files[i].mode & 07000) == 0);
            fuzz_touch(r.files[i].contents);
        }
    }
    release_fini(&r);
}

/* Repairs the checksum of each header, so that mutations reach its fields. */
static void repair(struct buf *archive)
{
    for (size_t at = 0; at + BLOCK_SIZE <= archive->size; at += BLOCK_SIZE) {
        uint8_t *block = archive->data + at;
        unsigned sum = 0;
        if (memcmp(block + 257, "ustar", 5) == 0) {
            memset(block + 148, ' ', 8);
            for (size_t i = 0; i < BLOCK_SIZE; i++) {
                sum += block[i];
            }
            for (size_t i = 6; i-- > 0; sum /= 8) {
                block[148 + i] = (uint8_t)('0' + sum % 8);
            }
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = {data, size};
    struct buf copy = {0};
    struct trial trial;
    struct report report, again;
    char id[RELEASE_ID_SIZE], message[RELEASE_MESSAGE_SIZE];
    must(!stable_parse(input, id) || strlen(id) == sizeof id - 1);
    if (trial_parse(input, &trial)) {
        must(strspn(trial.release, RELEASE) == sizeof trial.release - 1);
        must(!record_has_word(trial.machines, "a b"));
    }
    report_parse(input, &report);
    for (const char *c = report.error; *c != '\0'; c++) {
        must(*c >= ' ' && *c <= '~');
    }
    record_message(input, message);
    must(strpbrk(message, "\n\r\033") == NULL);
    report_write(&report, &copy);
    must(copy.size <= REPORT_SIZE_MAX);
    report_parse(buf_bytes(&copy), &again);
    must(again.state == report.state && strcmp(again.error, report.error) == 0);
    buf_clear(&copy);
    buf_append(&copy, input);
    repair(&copy);
    use_as_archive(buf_bytes(&copy));
    buf_fini(&copy);
    return 0;
}

static void write_archive(struct buf *to)
{
    static const struct release_file files[] = {
        {.path = "", .mode = S_IFDIR | 0755},
        {.path = "a", .mode = S_IFDIR | 0755, .user = "root"},
        {.path = "a/" RELEASE RELEASE, .mode = S_IFREG, .contents.size = 9},
        {.path = "b", .mode = S_IFLNK | 0777, .contents.size = 1}};
    struct release r = {0};
    for (size_t i = 0; i < count_of(files); i++) {
        uint8_t *contents;
        must(release_add(&r, &files[i], &contents, NULL) == ST_OK);
        memset(contents, 'a', files[i].contents.size);
    }
    must(release_pack(&r, to, NULL) == ST_OK);
    release_fini(&r);
}

bool fuzz_seed(size_t n, struct buf *to)
{
    if (n == 0) {
        write_archive(to);
    } else if (n == 1) {
        trial_write(&(struct trial){"0123456789abcdef", RELEASE, 2,
                                    bytes_of(" a b"), bytes_of(" a"),
                                    bytes_of(" b:22"), true, true},
                    to);
    } else if (n == 2) {
        report_write(&(struct report){.state = REPORT_FAILED,
                                      .release = RELEASE,
                                      .confirmed = RELEASE_ORIGINAL,
                                      .attempt = "0123456789abcdef",
                                      .step = 2,
                                      .error = "check failed",
                                      .plan = "replaces a",
                                      .tested = 2,
                                      .answers = "01"},
                     to);
    } else if (n == 3) {
        buf_append(to, bytes_of(RELEASE "\n"));
    }
    return n < 4;
}
