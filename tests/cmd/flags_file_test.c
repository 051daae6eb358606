/* Configuration files in etcd's format. */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/server/options/server_flags.h"
#include "cmd/server/options/server_options.h"
#include "lib/base/buf.h"
#include "tests/support/test.h"

struct rig {
    struct flags flags;
    struct fault fault;
    char path[32];
    char trace[2048];
};

static void note(void *arg, const char *line)
{
    struct rig *r = arg;
    const size_t size = strlen(r->trace);
    (void)snprintf(r->trace + size, sizeof r->trace - size, "%s\n",
                   strncmp(line, r->path, strlen(r->path)) == 0
                       ? line + strlen(r->path)
                       : line);
}

static enum status read_text(struct rig *r, const char *text)
{
    *r = (struct rig){.path = "/tmp/flags-file-XXXXXX"};
    const int fd = mkstemp(r->path);
    must(fd >= 0);
    must(write(fd, text, strlen(text)) == (ssize_t)strlen(text));
    must(close(fd) == 0);
    flags_init(&r->flags, server_flags, server_flags_count);
    const enum status st = flags_read_file(&r->flags, r->path, &r->fault);
    must(unlink(r->path) == 0);
    return st;
}

static const char *review(struct rig *r)
{
    must(flags_review(&r->flags, note, r, &r->fault) == ST_OK);
    return r->trace;
}

TEST(flags_file, a_number_is_seconds_only_in_the_settings_that_etcd_lacks)
{
    static const struct {
        const char *name, *text;
        int64_t wanted_ms;
    } rows[] = {
        {"backup-interval", "30", 30000},
        {"backup-interval", "0.3", 300},
        {"backup-interval", "1h30m", 5400000},
        {"backup-interval", "3600000000000", 3600000},
        {"backup-interval", "500000000", 500},
        {"history-min-age", "86400", 86400000},
        {"cert-lifetime", "315360000", 315360000000},
        {"grpc-keepalive-timeout", "30000000", 30},
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        struct rig r;
        char line[96];
        (void)snprintf(line, sizeof line, "%s: %s\n", rows[i].name,
                       rows[i].text);
        EXPECT_INT(read_text(&r, line), ST_OK);
        EXPECT_INT(flags_duration_ns(&r.flags, rows[i].name),
                   rows[i].wanted_ms * 1000000);
        flags_fini(&r.flags);
    }
}

TEST(flags_file, only_read_leases_has_variables_with_both_prefixes)
{
    static struct {
        char first[48], second[48];
        bool is_on;
    } rows[] = {
        {"KEELFS_READ_LEASES=false", "KEELFS_DATA_DIR=/elsewhere", false},
        {"KEELFS_READ_LEASES=off # it is suspended", "A=1", false},
        {"KEELFS_READ_LEASES=true", "ETCD_READ_LEASES=false", false},
        {"ETCD_READ_LEASES=true", "KEELFS_READ_LEASES=true", true},
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        struct flags f;
        char *const environment[] = {rows[i].first, rows[i].second, NULL};
        flags_init(&f, server_flags, server_flags_count);
        EXPECT_INT(flags_read_environment(&f, environment, NULL), ST_OK);
        EXPECT(flags_bool(&f, "read-leases") == rows[i].is_on);
        EXPECT(!flags_given(&f, "data-dir"));
        flags_fini(&f);
    }
}

TEST(flags_file, a_meaningless_read_leases_variable_is_only_a_warning)
{
    struct rig r = {.path = "unused"};
    char pair[] = "KEELFS_READ_LEASES=disabled";
    flags_init(&r.flags, server_flags, server_flags_count);
    EXPECT_INT(flags_read_environment(&r.flags, (char *[]){pair, NULL}, NULL),
               ST_OK);
    EXPECT(!flags_given(&r.flags, "read-leases"));
    EXPECT(strstr(review(&r), "KEELFS_READ_LEASES: ignored") != NULL);
    flags_fini(&r.flags);
}

TEST(flags_file, values_lists_and_groups_are_flags)
{
    struct rig r;
    EXPECT_INT(read_text(&r, "name: 'n 1'\n"
                             "data-dir:\n"
                             "wal-dir: ~\n"
                             "snapshot-count: 10000\n"
                             "quota-backend-bytes: 8_000\n"
                             "strict-reconfig-check: no\n"
                             "listen-client-urls: http://a:1,\n"
                             "  http://b:2\n"
                             "listen-peer-urls: [http://c:3, 'http://d:4']\n"
                             "initial-cluster:\n"
                             "log-outputs: [stderr]\n"
                             "grpc-keepalive-timeout: 3000000000\n"
                             "grpc-keepalive-interval: 90s\n"
                             "experimental-snapshot-catch-up-entries: 7\n"
                             "feature-gates: InitialCorruptCheck=true\n"
                             "client-transport-security:\n"
                             "  cert-file:\n"
                             "  client-cert-auth: false\n"
                             "  allowed-cn: [a, b]\n"
                             "peer-transport-security: {auto-tls: false}\n"
                             "mount: [/a, '/b c']\n"),
               ST_OK);
    const struct flags *f = &r.flags;
    EXPECT_TEXT(flags_text(f, "name"), "n 1");
    EXPECT_TEXT(flags_text(f, "data-dir"), "");
    EXPECT(!flags_given(f, "wal-dir"));
    EXPECT(!flags_given(f, "initial-cluster"));
    EXPECT_INT(flags_int(f, "quota-backend-bytes"), 8000);
    EXPECT(!flags_bool(f, "strict-reconfig-check"));
    EXPECT_TEXT(flags_text(f, "listen-client-urls"), "http://a:1,http://b:2");
    EXPECT_TEXT(flags_text(f, "listen-peer-urls"), "http://c:3,http://d:4");
    EXPECT_INT(flags_duration_ns(f, "grpc-keepalive-timeout"), 3000000000);
    EXPECT_INT(flags_duration_ns(f, "grpc-keepalive-interval"), 90000000000);
    EXPECT_INT(flags_int(f, "snapshot-catchup-entries"), 7);
    EXPECT(flags_bool(f, "initial-corrupt-check"));
    EXPECT_TEXT(flags_text(f, "client-cert-allowed-cn"), "a,b");
    EXPECT_INT(flags_setting(f, "mount")->count, 2);
    EXPECT_TEXT(flags_setting(f, "mount")->values[1], "/b c");
    flags_fini(&r.flags);
}

/* The names are those that etcd 3.4 takes from these files. */
TEST(flags_file, merge_keys_have_etcds_precedence)
{
    static const char *const rows[][2] = {
        {"<<: {name: b}\n", "b"},
        {"<<: {name: b}\nname: a\n", "a"},
        {"name: a\n<<: {name: b}\n", "b"},
        {"<<: [{name: b}, {name: c}]\n", "b"},
        {"<<: {name: b}\n<<: {name: c}\n", "c"},
        {"<<: {name: b}\nname: ~\n", "default"},
        {"x: &x {name: b}\ny: &y {<<: *x}\n<<: [*y, *x]\n", "b"},
        {"'<<': {name: b}\n", "default"},
        {"!!merge '<<': {name: b}\n", "b"},
        {"NAME: b\n", "b"},
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        struct rig r;
        EXPECT_INT(read_text(&r, rows[i][0]), ST_OK);
        EXPECT_TEXT(flags_text(&r.flags, "name"), rows[i][1]);
        flags_fini(&r.flags);
    }
}

TEST(flags_file, protections_are_read_however_etcd_accepts_them)
{
    struct rig r;
    EXPECT_INT(read_text(&r, "<<: {peer-transport-security: {key-file: /k}}\n"
                             "peer-transport-security: &verify\n"
                             "  client-cert-auth: true\n"
                             "  trusted-ca-file: /peers\n"
                             "  ca-file: /obsolete\n"
                             "client-transport-security:\n"
                             "  client-cert-auth: false\n"
                             "  <<: *verify\n"
                             "  trusted-ca-file: /clients\n"
                             "ClientTLSInfo: {CRLFile: /crl}\n"
                             "PeerTLSInfo: {AllowedCN: member}\n"
                             "---\n"
                             "name: n\n"),
               ST_OK);
    EXPECT(flags_bool(&r.flags, "client-cert-auth"));
    EXPECT(flags_bool(&r.flags, "peer-client-cert-auth"));
    EXPECT(!flags_given(&r.flags, "peer-key-file"));
    EXPECT_TEXT(flags_text(&r.flags, "trusted-ca-file"), "/clients");
    EXPECT_TEXT(flags_text(&r.flags, "client-crl-file"), "/crl");
    EXPECT_TEXT(flags_text(&r.flags, "peer-cert-allowed-cn"), "member");
    EXPECT(strstr(review(&r), "line 7: client-cert-auth: overridden") != NULL);
    EXPECT(strstr(r.trace, "line 13: the rest of the file is ignored") != NULL);
    flags_fini(&r.flags);
}

/* The keys that etcd 3.4 to 3.6 read from their files, except Go-specific
 * options. */
static const char etcds_keys[] =
    "advertise-client-urls auth-token auth-token-ttl auto-compaction-mode "
    "auto-compaction-retention backend-batch-interval backend-batch-limit "
    "backend-bbolt-freelist-type bcrypt-cost "
    "bootstrap-defrag-threshold-megabytes cipher-suites "
    "compact-hash-check-time compaction-batch-limit compaction-sleep-interval "
    "corrupt-check-time cors data-dir debug discovery discovery-proxy "
    "discovery-srv discovery-srv-name distributed-tracing-address "
    "distributed-tracing-instance-id distributed-tracing-sampling-rate "
    "distributed-tracing-service-name downgrade-check-time election-timeout "
    "enable-distributed-tracing enable-grpc-gateway enable-log-rotation "
    "enable-pprof enable-v2 feature-gates force-new-cluster "
    "grpc-keepalive-interval grpc-keepalive-min-time grpc-keepalive-timeout "
    "heartbeat-interval host-whitelist initial-advertise-peer-urls "
    "initial-cluster initial-cluster-state initial-cluster-token "
    "initial-election-tick-advance listen-client-http-urls listen-client-urls "
    "listen-metrics-urls listen-peer-urls log-format log-level log-output "
    "log-outputs log-package-levels log-rotation-config-json logger "
    "max-concurrent-streams max-learners max-request-bytes max-snapshots "
    "max-txn-ops max-wals memory-mlock metrics name "
    "next-cluster-version-compatible pre-vote quota-backend-bytes "
    "self-signed-cert-validity snapshot-catchup-entries snapshot-count "
    "strict-reconfig-check tls-max-version tls-min-version unsafe-no-fsync "
    "v2-deprecation wal-dir warning-apply-duration "
    "warning-unary-request-duration watch-progress-notify-interval "
    "experimental-compact-hash-check-enabled "
    "experimental-enable-lease-checkpoint "
    "experimental-enable-lease-checkpoint-persist experimental-enable-v2v3 "
    "experimental-initial-corrupt-check "
    "experimental-peer-skip-client-san-verification "
    "experimental-snapshot-catch-up-entries "
    "experimental-stop-grpc-service-on-defrag "
    "experimental-txn-mode-write-with-shared-buffer ";

/* Danger: a setting that a user relies on is silently ignored. */
TEST(flags_file, every_key_of_etcd_is_a_flag)
{
    static const char *const inside[] = {
        "cert-file",       "key-file",         "client-cert-file",
        "client-key-file", "client-cert-auth", "trusted-ca-file",
        "auto-tls",        "allowed-cn",       "allowed-hostname"};
    static const char *const around[] = {"client-transport-security",
                                         "peer-transport-security"};
    char text[160];
    struct rig r;
    for (size_t at = 0, length; etcds_keys[at] != '\0'; at += length + 1) {
        length = strcspn(etcds_keys + at, " ");
        (void)snprintf(text, sizeof text, "%.*s: x\n", (int)length,
                       etcds_keys + at);
        if (read_text(&r, text) == ST_OK && r.flags.notes_count > 0) {
            fail_msg("%s", r.flags.notes[0]);
        }
        flags_fini(&r.flags);
    }
    for (size_t i = 0; i < count_of(inside) * count_of(around); i++) {
        (void)snprintf(text, sizeof text, "%s: {%s: x}\n",
                       around[i % count_of(around)],
                       inside[i / count_of(around)]);
        if (read_text(&r, text) == ST_OK && r.flags.notes_count > 0) {
            fail_msg("%s", r.flags.notes[0]);
        }
        flags_fini(&r.flags);
    }
}

/* etcd ignores unknown keys silently; keelfs reports them. */
TEST(flags_file, what_is_unknown_or_not_done_is_told_with_its_line)
{
    struct rig r;
    EXPECT_INT(read_text(&r, "nmae: x\n\nmax-wals: 3\n"), ST_OK);
    EXPECT_TEXT(
        review(&r),
        ", line 1: nmae: unknown setting, ignored\n, line 3: max-wals: "
        "this flag has no effect: keelfs reuses old WAL files automatically "
        "once their entries are saved in the store\n");
    flags_fini(&r.flags);
}

/* As in etcd, the file overrides etcd's flags. Flags that only keelfs has still
 * apply. */
TEST(flags_file, it_rules_alone_over_etcds_flags)
{
    struct rig r = {.path = "/tmp/flags-file-XXXXXX"};
    char name[] = "--name=line";
    char mount[] = "--mount=/line";
    char *const line[] = {name, mount};
    char variable[] = "ETCD_MAX_TXN_OPS=x";
    char *const environment[] = {variable, NULL};
    const int fd = mkstemp(r.path);
    must(fd >= 0 && write(fd, "name: file\nmount: /file\n", 24) == 24);
    must(close(fd) == 0);
    flags_init(&r.flags, server_flags, server_flags_count);
    EXPECT_INT(flags_read_line(&r.flags, 2, line, &r.fault), ST_OK);
    EXPECT_INT(flags_read_file(&r.flags, r.path, &r.fault), ST_OK);
    EXPECT_INT(flags_read_environment(&r.flags, environment, &r.fault), ST_OK);
    EXPECT_TEXT(flags_text(&r.flags, "name"), "file");
    EXPECT_TEXT(flags_text(&r.flags, "mount"), "/line");
    EXPECT_INT(flags_int(&r.flags, "max-txn-ops"), 128);
    EXPECT(strstr(review(&r), "--name: this flag is ignored, because") != NULL);
    EXPECT(strstr(r.trace, "ETCD_MAX_TXN_OPS: this environment variable is "
                           "ignored, because") != NULL);
    must(unlink(r.path) == 0);
    flags_fini(&r.flags);
}

TEST(flags_file, what_is_wrong_is_told_with_its_line)
{
    static const struct {
        const char *text, *part;
    } rows[] = {
        {"name: [", "line"},
        {"- a\n", "must consist of lines of the form 'name: value'"},
        {"name: {a: b}\n",
         "line 1: 'name': this setting must be a single value"},
        {"\nname: [[a]]\n",
         "line 2: 'name': this setting must be a single value"},
        {"socket-options: 5\n", "'socket-options': this setting is a YAML "
                                "section: it must be followed by "
                                "indented lines of the form 'name: value'"},
        {"[a]: b\n", "must be a plain string"},
        {"heartbeat-interval: ten\n",
         "line 1: heartbeat-interval: 'ten' is not a whole number"},
        {"peer-transport-security:\n  client-cert-auth: maybe\n",
         "line 2: peer-client-cert-auth: 'maybe' is neither true nor false"},
        {"corrupt-check-time: 1s\nexperimental-corrupt-check-time: 2s\n",
         "are two names for the same flag"},
        {"\xff", "line 1"},
        {"<<: ~\n", "'<<': a merge key must be followed by a mapping"},
        {"<<: [[{name: a}]]\n", "a merge key must be followed by a mapping"},
        {"&a {<<: *a}\n", "merged into itself"},
        {"name: !!binary Yg==\n", "!!binary is not supported"},
        {"client-transport-security: {client_cert_auth: true}\n",
         "would leave --client-cert-auth off"},
        {"peer-transport-security: {ca-file: /ca}\n",
         "would leave --peer-trusted-ca-file off"},
        {"peer-transport-security: {peer-client-cert-auth: true}\n",
         "write 'client-cert-auth'"},
        {"client-transport-security: {allowed-cn: ['', ' ']}\n",
         "contains no name"},
        {"name: a\r\n# caf\xe9 au lait\r\n",
         "line 2: invalid trailing UTF-8 octet; save"},
        {"name:\xc2\xa0n\nmount: m\n", "no-break spaces"},
        {"socket-options:\n\xc2\xa0reuse-port: true\n",
         "contains a no-break space"},
        {"socket-options:\n\treuse-port: true\n", "spaces, not tabs"},
        {"name: \"a\\0b\"\n", "'name': the value contains a NUL byte"},
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        struct rig r;
        EXPECT_INT(read_text(&r, rows[i].text), ST_INVALID);
        if (strstr(r.fault.text, rows[i].part) == NULL) {
            fail_msg("row %zu: '%s' does not say '%s'", i, r.fault.text,
                     rows[i].part);
        }
        flags_fini(&r.flags);
    }
    struct rig r;
    EXPECT_INT(read_text(&r, ""), ST_OK);
    flags_fini(&r.flags);
}

TEST(flags_file, nesting_size_and_aliases_are_bounded)
{
    static const struct {
        const char *start, *repeated;
        size_t times;
        const char *part;
    } rows[] = {
        {"name: ", "[", 100000, "levels deep"},
        {"name: ", "{a: ", 50000, "levels deep"},
        {"", "- ", 100000, "levels deep"},
        {"name: [", "&a b,", 40000, "keys and values"},
        {"name: ", "x", 70000, "longer than the limit of 64 KiB"},
        {"", "#", 300000, "too large"},
        {"a: &a {b: ~, c: ~, d: ~, e: ~, f: ~, g: ~, h: ~, i: ~}\n",
         "socket-options: *a\n", 4000, "use fewer aliases"},
        {"a: &a {<<: [&b {<<: [&c {<<: [&d {}, *d, *d, *d]}, *c, *c]}, *b]}\n",
         "<<: *a\n", 4000, "use fewer aliases"},
    };
    for (size_t i = 0; i < count_of(rows); i++) {
        struct rig r;
        struct buf text = {0};
        buf_append(&text, bytes_of(rows[i].start));
        for (size_t j = 0; j < rows[i].times; j++) {
            buf_append(&text, bytes_of(rows[i].repeated));
        }
        buf_append_byte(&text, 0);
        EXPECT_INT(read_text(&r, (const char *)text.data), ST_INVALID);
        if (strstr(r.fault.text, rows[i].part) == NULL) {
            fail_msg("row %zu: '%s'", i, r.fault.text);
        }
        flags_fini(&r.flags);
        buf_fini(&text);
    }
}
