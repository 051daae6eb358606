/* The flags of `keelfs server`, one row each: name, kind, etcd's default,
 * choices, what this version does with it and why, group, meaning. */

#include "cmd/server/options/server_flags.h"

#define NO_TRACES                                                              \
    "no traces are sent: /metrics with --metrics=extensive tells how long "    \
    "requests take, and the log names slow ones"
#define OWN_LIMITS                                                             \
    "has no effect: links between members have limits of their own"
#define NO_DISCOVERY                                                           \
    "there is no discovery: name the members with --initial-cluster"
#define MOOT_DISCOVERY "has no effect without discovery"

#define USED(kind, name, normal, choices, help)                                \
    {                                                                          \
        name, FLAG_##kind, normal, choices, FLAG_USED, "", GROUP, help         \
    }
#define LATER(kind, name, normal, choices, note, help)                         \
    {                                                                          \
        name, FLAG_##kind, normal, choices, FLAG_LATER, note, GROUP, help      \
    }
#define MOOT(kind, name, normal, choices, note, help)                          \
    {                                                                          \
        name, FLAG_##kind, normal, choices, FLAG_MOOT, note, GROUP, help       \
    }
#define REFUSED(kind, name, normal, choices, note, help)                       \
    {                                                                          \
        name, FLAG_##kind, normal, choices, FLAG_REFUSED, note, GROUP, help    \
    }

const struct flag server_flags[] = {
#define GROUP FLAG_GROUP_OWN
    USED(LIST, "mount", "", "",
         "directory at which the keystore is mounted; may be given several "
         "times"),
    USED(TEXT, "mount-options", "", "",
         "options of the mounts, separated by commas; a wrong one lists the "
         "right ones"),
    USED(COUNT, "max-value-bytes", "67108864", "",
         "largest file that a mount can write"),
    USED(CHOICE, "history-budget", "auto", "auto on off",
         "set for the cluster whether the oldest history is compacted before "
         "it fills the quota; auto keeps the setting, which is on in a new "
         "cluster without auto-compaction-retention"),
    USED(DURATION, "history-min-age", "0s", "",
         "set for the cluster how long the history budget keeps history, even "
         "if writes are refused"),
    USED(TEXT, "backup-dir", "", "",
         "save verified compact snapshots into this directory on a schedule"),
    USED(DURATION, "backup-interval", "1h", "",
         "wait this long between backups"),
    USED(COUNT, "backup-keep", "24", "",
         "keep this many of the member's backups"),
    USED(COUNT, "loop-spin", "50", "",
         "microseconds that the server looks for more work before it sleeps; "
         "0 where cores are scarce"),
    USED(TEXT, "pki-dir", "", "",
         "directory that 'keelfs init' or 'join' made: renew the certificates "
         "in it, and enroll machines at the port after the peer port"),
    USED(DURATION, "cert-lifetime", "2160h", "",
         "lifetime of the machine certificates that this member issues"),
#undef GROUP

#define GROUP "Member"
    USED(TEXT, "config-file", "", "",
         "YAML file of flags; those of etcd that are given otherwise are "
         "ignored"),
    USED(TEXT, "name", "default", "", "name of this member"),
    USED(TEXT, "data-dir", "", "",
         "directory of the log and the store; ${name}.etcd when not given"),
    USED(TEXT, "wal-dir", "", "",
         "directory of the log, on a disk of its own; in the data directory "
         "when not given"),
    MOOT(COUNT, "snapshot-count", "10000", "",
         "has no effect: the store is moved to disk by size, continuously",
         "applied entries between snapshots"),
    USED(COUNT, "heartbeat-interval", "100", "",
         "milliseconds between the heartbeats of a leader"),
    USED(COUNT, "election-timeout", "1000", "",
         "milliseconds without a heartbeat until an election; at least 5 "
         "heartbeats"),
    MOOT(BOOL, "initial-election-tick-advance", "true", "",
         "has no effect: an only member elects itself at once",
         "shorten the first election after a start"),
    USED(URLS, "listen-peer-urls", "http://localhost:2380", "",
         "where other members connect; not listened on by a cluster of one"),
    USED(URLS, "listen-client-urls", "http://localhost:2379", "",
         "where clients connect"),
    USED(URLS, "listen-client-http-urls", "", "",
         "where plain HTTP is served, and then no longer at the former"),
    MOOT(COUNT, "max-snapshots", "5", "",
         "has no effect: there are no snapshot files", "snapshot files kept"),
    MOOT(COUNT, "max-wals", "5", "",
         "has no effect: log files are recycled as soon as the store has what "
         "they hold",
         "log files kept"),
    USED(BOOL, "memory-mlock", "false", "",
         "keep the process, and what it has read of the store, in memory"),
    USED(
        INT, "quota-backend-bytes", "0", "",
        "size at which the store refuses writes; 0 is 2 GiB, negative is none"),
    MOOT(CHOICE, "backend-bbolt-freelist-type", "map", "map array",
         "has no effect: the store is not bbolt", "kind of free list"),
    MOOT(DURATION, "backend-batch-interval", "100ms", "",
         "has no effect: the store is committed by size",
         "time between commits of the store"),
    MOOT(INT, "backend-batch-limit", "10000", "",
         "has no effect: the store is committed by size",
         "operations between commits of the store"),
    USED(COUNT, "max-txn-ops", "128", "",
         "operations allowed in one transaction"),
    USED(COUNT, "max-request-bytes", "1572864", "",
         "bytes allowed in one request"),
    USED(COUNT, "max-concurrent-streams", "4294967295", "",
         "streams allowed in one connection"),
    USED(DURATION, "grpc-keepalive-min-time", "5s", "",
         "shortest time between pings of a client"),
    USED(DURATION, "grpc-keepalive-interval", "2h", "",
         "time between pings to a client; 0 for none"),
    USED(DURATION, "grpc-keepalive-timeout", "20s", "",
         "wait for the answer to a ping"),
    USED(BOOL, "socket-reuse-port", "false", "",
         "let others listen at the same client ports (SO_REUSEPORT)"),
    MOOT(BOOL, "socket-reuse-address", "false", "",
         "always done: a port that was just left is taken",
         "listen with SO_REUSEADDR"),
    USED(BOOL, "enable-grpc-gateway", "true", "", "serve JSON under /v3/"),
    USED(BOOL, "enable-ui", "true", "",
         "serve a web page under /ui/, which needs the former"),
    MOOT(DURATION, "raft-read-timeout", "5s", "", OWN_LIMITS,
         "time a peer connection may be silent"),
    MOOT(DURATION, "raft-write-timeout", "5s", "", OWN_LIMITS,
         "time a peer connection may be stuck"),
    USED(GATES, "feature-gates", "", "",
         "checks and features as Name=true,...; the names stand below"),
#undef GROUP

#define GROUP "Clustering"
    USED(URLS, "initial-advertise-peer-urls", "http://localhost:2380", "",
         "peer URLs of this member, as told to the cluster"),
    USED(WORDS, "initial-cluster", "default=http://localhost:2380", "",
         "first members as NAME=URL,..."),
    USED(CHOICE, "initial-cluster-state", "new", "new existing",
         "whether the first start makes a cluster or joins one"),
    USED(TEXT, "initial-cluster-token", "etcd-cluster", "",
         "tells clusters with the same members apart"),
    USED(URLS, "advertise-client-urls", "http://localhost:2379", "",
         "client URLs of this member, as told to clients"),
    REFUSED(TEXT, "discovery", "", "", NO_DISCOVERY,
            "URL of a version 2 discovery service"),
    REFUSED(TEXT, "discovery-token", "", "", NO_DISCOVERY,
            "token of the cluster to discover"),
    REFUSED(TEXT, "discovery-endpoints", "", "", NO_DISCOVERY,
            "endpoints of the discovery service"),
    MOOT(DURATION, "discovery-dial-timeout", "2s", "", MOOT_DISCOVERY,
         "limit on connecting to it"),
    MOOT(DURATION, "discovery-request-timeout", "5s", "", MOOT_DISCOVERY,
         "limit on a request to it"),
    MOOT(DURATION, "discovery-keepalive-time", "2s", "", MOOT_DISCOVERY,
         "time between pings to it"),
    MOOT(DURATION, "discovery-keepalive-timeout", "6s", "", MOOT_DISCOVERY,
         "wait for the answer to a ping"),
    MOOT(BOOL, "discovery-insecure-transport", "true", "", MOOT_DISCOVERY,
         "speak to it without TLS"),
    MOOT(BOOL, "discovery-insecure-skip-tls-verify", "false", "",
         MOOT_DISCOVERY, "do not verify its certificate"),
    MOOT(TEXT, "discovery-cert", "", "", MOOT_DISCOVERY,
         "certificate shown to it"),
    MOOT(TEXT, "discovery-key", "", "", MOOT_DISCOVERY,
         "key of that certificate"),
    MOOT(TEXT, "discovery-cacert", "", "", MOOT_DISCOVERY,
         "certificates that verify it"),
    MOOT(TEXT, "discovery-user", "", "", MOOT_DISCOVERY,
         "user, or user:password"),
    MOOT(TEXT, "discovery-password", "", "", MOOT_DISCOVERY, "password"),
    MOOT(CHOICE, "discovery-fallback", "exit", "exit proxy", MOOT_DISCOVERY,
         "what to do when discovery fails"),
    MOOT(TEXT, "discovery-proxy", "", "", MOOT_DISCOVERY,
         "HTTP proxy on the way to it"),
    REFUSED(TEXT, "discovery-srv", "", "", NO_DISCOVERY,
            "DNS domain whose SRV records name the members"),
    MOOT(TEXT, "discovery-srv-name", "", "", MOOT_DISCOVERY,
         "suffix of the SRV records"),
    USED(BOOL, "strict-reconfig-check", "true", "",
         "refuse member changes that would cost the quorum"),
    MOOT(BOOL, "pre-vote", "true", "",
         "has no effect: members always ask first",
         "ask before an election whether it could be won"),
    USED(TEXT, "auto-compaction-retention", "0", "",
         "history kept by compaction: a time or a number of revisions; 0 "
         "for no such limit"),
    USED(CHOICE, "auto-compaction-mode", "periodic", "periodic revision",
         "what auto-compaction-retention counts"),
    MOOT(CHOICE, "v2-deprecation", "write-only",
         "not-yet write-only write-only-skip-check write-only-drop-data gone",
         "has no effect: there is no version 2 store",
         "phase of the end of the version 2 store"),
#undef GROUP

#define GROUP "Security"
    USED(TEXT, "cert-file", "", "",
         "certificate shown to clients at https:// and unixs:// URLs; read "
         "again when it changes, as all these files"),
    USED(TEXT, "key-file", "", "", "key of that certificate"),
    USED(BOOL, "client-cert-auth", "false", "",
         "clients must show a certificate; its common name is the user when "
         "they give no other"),
    USED(TEXT, "client-cert-file", "", "",
         "certificate shown at the client ports of other members "
         "(InitialCorruptCheck), instead of --cert-file"),
    USED(TEXT, "client-key-file", "", "", "key of that certificate"),
    USED(TEXT, "client-crl-file", "", "", "revoked client certificates"),
    USED(WORDS, "client-cert-allowed-cn", "", "",
         "common names allowed in client certificates; in etcd only a file "
         "can say so"),
    USED(WORDS, "client-cert-allowed-hostname", "", "",
         "host names and addresses allowed in client certificates"),
    USED(TEXT, "trusted-ca-file", "", "",
         "authorities that verify clients, who must show a certificate then; "
         "those of the system when not given"),
    USED(BOOL, "auto-tls", "false", "",
         "make a certificate for clients when --cert-file is not given"),
    USED(TEXT, "peer-cert-file", "", "",
         "certificate shown to other members, at https:// URLs and when "
         "connecting to them"),
    USED(TEXT, "peer-key-file", "", "", "key of that certificate"),
    USED(BOOL, "peer-client-cert-auth", "false", "",
         "members that connect must show a certificate"),
    USED(TEXT, "peer-client-cert-file", "", "",
         "certificate shown when connecting, instead of --peer-cert-file"),
    USED(TEXT, "peer-client-key-file", "", "", "key of that certificate"),
    USED(TEXT, "peer-trusted-ca-file", "", "",
         "authorities that verify members, who must show a certificate then; "
         "those of the system when not given"),
    USED(WORDS, "peer-cert-allowed-cn", "", "",
         "common names allowed in certificates of members"),
    USED(WORDS, "peer-cert-allowed-hostname", "", "",
         "host names and addresses allowed in certificates of members"),
    USED(BOOL, "peer-auto-tls", "false", "",
         "make a certificate for members when --peer-cert-file is not given: "
         "encrypted, but nobody is verified"),
    USED(COUNT, "self-signed-cert-validity", "1", "",
         "years that certificates made here are valid"),
    USED(TEXT, "peer-crl-file", "", "", "revoked certificates of members"),
    USED(BOOL, "peer-skip-client-san-verification", "false", "",
         "let members connect from addresses that their certificate does not "
         "name"),
    USED(WORDS, "cipher-suites", "", "",
         "TLS 1.2 cipher suites allowed; good ones when not given"),
    USED(WORDS, "cors", "*", "",
         "origins whose scripts may read what browsers get; * for all"),
    USED(WORDS, "host-whitelist", "*", "",
         "host names accepted in plain HTTP requests; * for all"),
    USED(CHOICE, "tls-min-version", "TLS1.2", "TLS1.2 TLS1.3",
         "lowest TLS version allowed"),
    USED(CHOICE, "tls-max-version", "", "TLS1.2 TLS1.3",
         "highest TLS version allowed"),
#undef GROUP

#define GROUP "Auth"
    USED(TEXT, "auth-token", "simple", "",
         "kind of token: simple, or jwt,sign-method=RS256,priv-key=FILE,"
         "pub-key=FILE,ttl=5m"),
    USED(COUNT, "bcrypt-cost", "10", "",
         "work to hash a new password; 4 to 31, each one doubles it"),
    USED(COUNT, "auth-token-ttl", "300", "",
         "seconds that a simple token lives without being used"),
#undef GROUP

#define GROUP "Metrics"
    MOOT(BOOL, "enable-pprof", "false", "",
         "has no effect: these are profiles of Go's runtime, and this is a C "
         "program: use perf",
         "serve profiles over HTTP"),
    USED(CHOICE, "metrics", "basic", "basic extensive",
         "detail of the metrics; extensive: how long requests take, too"),
    USED(URLS, "listen-metrics-urls", "", "",
         "where /metrics and /health are served too"),
    LATER(BOOL, "enable-distributed-tracing", "false", "", NO_TRACES,
          "send traces"),
    LATER(TEXT, "distributed-tracing-address", "localhost:4317", "", NO_TRACES,
          "collector of traces"),
    LATER(TEXT, "distributed-tracing-service-name", "etcd", "", NO_TRACES,
          "name of this service in traces"),
    LATER(TEXT, "distributed-tracing-instance-id", "", "", NO_TRACES,
          "name of this member in traces"),
    LATER(COUNT, "distributed-tracing-sampling-rate", "0", "", NO_TRACES,
          "traces kept of a million"),
#undef GROUP

#define GROUP "Logging"
    MOOT(CHOICE, "logger", "zap", "zap capnslog", "has no effect",
         "kept for old command lines"),
    USED(WORDS, "log-outputs", "default", "",
         "where lines are written, separated by commas: default (stderr), "
         "stdout, systemd/journal, or files"),
    USED(CHOICE, "log-level", "info",
         "debug info warn error dpanic panic fatal",
         "least important lines written"),
    USED(CHOICE, "log-format", "console", "json console",
         "form of the lines (in etcd json is the default)"),
    USED(BOOL, "enable-log-rotation", "false", "",
         "begin the log's file anew when it is large"),
    USED(TEXT, "log-rotation-config-json",
         "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": "
         "false, \"compress\": false}",
         "",
         "how large it gets (MB), how long (days) and how many old ones are "
         "kept"),
    USED(DURATION, "warning-unary-request-duration", "300ms", "",
         "log requests that take longer, at most one in a second"),
#undef GROUP

#define GROUP "Checks and tuning"
    USED(GATE, "initial-corrupt-check", "false", "InitialCorruptCheck",
         "read everything, and compare it with the other members, before "
         "anybody is served"),
    MOOT(GATE, "compact-hash-check-enabled", "false", "CompactHashCheck",
         "always done: members' states are compared after compactions",
         "compare compacted history"),
    MOOT(GATE, "enable-lease-checkpoint", "false", "LeaseCheckpoint",
         "always done: a new leader knows how long leases have left",
         "tell members how long leases have left"),
    MOOT(GATE, "enable-lease-checkpoint-persist", "false",
         "LeaseCheckpointPersist",
         "always done: a new leader knows how long leases have left",
         "keep on disk how long leases have left"),
    MOOT(GATE, "stop-grpc-service-on-defrag", "false",
         "StopGRPCServiceOnDefrag",
         "has no effect: requests are served while a member defragments",
         "serve nothing meanwhile"),
    MOOT(GATE, "txn-mode-write-with-shared-buffer", "true",
         "TxnModeWriteWithSharedBuffer",
         "has no effect: the store is not bbolt",
         "share a buffer between reads and writes"),
    LATER(GATE, "set-member-local-addr", "false", "SetMemberLocalAddr",
          "not done: the system's routes choose the address",
          "connect to peers from the advertised address"),
    MOOT(GATE, "fast-lease-keep-alive", "true", "FastLeaseKeepAlive",
         "has no effect: keepalives wait for nothing that they need not",
         "answer keepalives sooner"),
    MOOT(GATE, "priority-request", "false", "PriorityRequest",
         "has no effect: no request waits for a queue of others",
         "let urgent requests pass"),
    USED(GATE, "read-leases", "false", "ReadLeases",
         "let followers answer linearizable reads themselves, with writes that "
         "wait for them; trusts clocks, see docs/OPERATIONS.md; takes "
         "effect once every member has it"),
    USED(DURATION, "corrupt-check-time", "0s", "",
         "time between comparisons of the members' states, a minute at least, "
         "beside those after compactions; 0 for none"),
    MOOT(DURATION, "compact-hash-check-time", "1m", "",
         "has no effect: states are compared after compactions, at most once "
         "a minute",
         "time between comparisons of compacted history"),
    MOOT(INT, "compaction-batch-limit", "1000", "",
         "has no effect: what was compacted is swept beside the writes to disk",
         "revisions compacted in one step"),
    MOOT(DURATION, "compaction-sleep-interval", "10ms", "",
         "has no effect: what was compacted is swept beside the writes to disk",
         "rest between steps of a compaction"),
    USED(DURATION, "watch-progress-notify-interval", "10m", "",
         "time between progress notices to watchers"),
    MOOT(DURATION, "warning-apply-duration", "100ms", "",
         "has no effect: --warning-unary-request-duration is for the whole "
         "request",
         "log requests whose application takes longer"),
    USED(COUNT, "bootstrap-defrag-threshold-megabytes", "0", "",
         "defragment after the start when this much is gained; 0 for never"),
    USED(COUNT, "max-learners", "1", "",
         "learners allowed in the cluster at once"),
    MOOT(DURATION, "downgrade-check-time", "5s", "",
         "has no effect: nothing can be downgraded to",
         "time between looks at a downgrade"),
    USED(COUNT, "snapshot-catchup-entries", "5000", "",
         "log entries kept for slow followers"),
#undef GROUP

#define GROUP "Unsafe"
    USED(BOOL, "force-new-cluster", "false", "",
         "continue as a single-node cluster with this member's data; refused "
         "while enough other members respond to form a quorum, ignored by a "
         "reload"),
    MOOT(BOOL, "unsafe-no-fsync", "false", "",
         "has no effect: what is acknowledged is on disk",
         "do not sync the log to disk"),
#undef GROUP

#define GROUP   FLAG_GROUP_OLD
#define NO_V2   "has no effect: there is no version 2 API"
#define NO_MORE "has no effect"
    USED(BOOL, "debug", "false", "", "--log-level=debug of 3.4"),
    USED(WORDS, "log-output", "", "", "--log-outputs of 3.4"),
    MOOT(TEXT, "log-package-levels", "", "",
         "has no effect: --log-level is for all", "levels by package"),
    MOOT(BOOL, "enable-v2", "false", "", NO_V2, "serve version 2"),
    MOOT(TEXT, "enable-v2v3", "", "", NO_V2, "serve version 2 from a prefix"),
    REFUSED(CHOICE, "proxy", "off", "off readonly on",
            "there is no version 2 proxy", "be a proxy"),
    MOOT(COUNT, "proxy-failure-wait", "5000", "", NO_MORE, "of the proxy"),
    MOOT(COUNT, "proxy-refresh-interval", "30000", "", NO_MORE, "of the proxy"),
    MOOT(COUNT, "proxy-dial-timeout", "1000", "", NO_MORE, "of the proxy"),
    MOOT(COUNT, "proxy-write-timeout", "5000", "", NO_MORE, "of the proxy"),
    MOOT(COUNT, "proxy-read-timeout", "0", "", NO_MORE, "of the proxy"),
    MOOT(BOOL, "next-cluster-version-compatible", "false", "", NO_MORE,
         "let 3.4 join 3.5"),
#define GONE(name) MOOT(GONE, name, "", "", NO_MORE, "of version 0.4")
    GONE("cluster-active-size"),
    GONE("cluster-remove-delay"),
    GONE("cluster-sync-interval"),
    GONE("config"),
    GONE("force"),
    GONE("max-result-buffer"),
    GONE("max-retry-attempts"),
    GONE("peer-heartbeat-interval"),
    GONE("peer-election-timeout"),
    GONE("retry-interval"),
    GONE("snapshot"),
    GONE("v"),
    GONE("vv"),
#undef GROUP
};

const size_t server_flags_count = count_of(server_flags);
