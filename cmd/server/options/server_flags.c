/* The flags of `keelfs server`, one row each: name, kind, etcd's default,
 * choices, what this version does with it and why, group, meaning. */

#include "cmd/server/options/server_flags.h"

#define NO_TRACES                                                              \
    "this flag has no effect: distributed tracing is not supported; to "       \
    "measure request latency, use --metrics=extensive"
#define OWN_LIMITS                                                             \
    "this flag has no effect: the timeouts of connections between members "    \
    "cannot be set separately in keelfs"
#define NO_DISCOVERY                                                           \
    "automatic discovery of members is not supported: list the members in "    \
    "--initial-cluster"
#define MOOT_DISCOVERY                                                         \
    "this flag has no effect: automatic discovery of members is not supported"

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
         "Mount the keystore as a filesystem on this directory; repeat the "
         "flag to mount it on several directories"),
    USED(TEXT, "mount-options", "", "",
         "<OPTIONS> Apply these comma-separated options to every --mount "
         "directory; the section \"Mount options\" lists them"),
    USED(SIZE, "max-value-bytes", "67108864", "",
         "Limit the size of a file written through a mount to this many bytes"),
    USED(BOOL, "legacy-auth", "false", "",
         "Let clients list the members and renew leases without a valid login, "
         "as etcd 3.4 does; older versions of Patroni need this"),
    USED(CHOICE, "history-budget", "auto", "auto on off",
         "Discard the oldest revisions automatically when the store nears its "
         "size quota ('on'), or do not ('off'). The setting is saved for the "
         "whole cluster; 'auto' keeps the saved setting. In a new cluster, the "
         "setting is 'on' unless you use --auto-compaction-retention"),
    USED(TIME, "history-min-age", "0s", "",
         "Prevent --history-budget from discarding revisions younger than this "
         "age, even if the store fills up as a result. The setting applies to "
         "the whole cluster"),
    USED(TEXT, "access-log", "", "",
         "<FILE> Append a line of JSON to this file for each API request, with "
         "its user, address, keys and result, but without values"),
    USED(JOINED, "access-log-prefix", "", "",
         "<PREFIX> Limit the access log to requests that overlap these "
         "comma-separated key prefixes; refusals, logins, snapshots and "
         "administrative changes are always recorded"),
    USED(TEXT, "backup-dir", "", "",
         "<DIR> Save a backup of the store in this directory every "
         "--backup-interval, and check each backup for damage"),
    USED(TIME, "backup-interval", "1h", "",
         "Wait this long between the automatic backups to --backup-dir"),
    USED(COUNT, "backup-keep", "24", "",
         "Keep this many of this member's newest backups in --backup-dir, and "
         "delete older ones"),
    USED(COUNT, "backup-keep-daily", "0", "",
         "Also keep the first backup of each of this many days"),
    USED(COUNT, "backup-keep-weekly", "0", "",
         "Also keep the first backup of each of this many weeks"),
    USED(SIZE, "backup-max-bytes", "0", "",
         "Delete some of this member's backups, but never its newest, when "
         "their total size exceeds this limit or the disk is nearly full; 0 "
         "means no limit"),
    USED(COUNT, "loop-spin", "50", "",
         "Busy-wait for new requests for this many microseconds before "
         "sleeping, to lower latency; use 0 if CPU cores are scarce"),
    USED(
        TEXT, "pki-dir", "", "",
        "<DIR> Use the TLS certificates that 'keelfs init' or 'keelfs join' "
        "put in this directory, and renew them automatically. The member also "
        "listens for 'keelfs join' requests, on its peer port number plus one"),
    USED(TIME, "cert-lifetime", "2160h", "",
         "Set the validity period of the TLS certificates that this member "
         "issues to the cluster's machines"),
#undef GROUP

#define GROUP "Member"
    USED(TEXT, "config-file", "", "",
         "<FILE> Read the server's settings from this YAML file. Of the other "
         "flags and environment variables, only those specific to keelfs (such "
         "as --mount) then apply"),
    USED(TEXT, "name", "default", "", "<NAME> Set this member's name"),
    USED(
        TEXT, "data-dir", "", "",
        "<DIR> Keep the member's data (the store and its write-ahead log) in "
        "this directory; default NAME.etcd, where NAME is the value of --name"),
    USED(TEXT, "wal-dir", "", "",
         "<DIR> Keep the write-ahead log (WAL) in this directory instead of "
         "the data directory"),
    MOOT(COUNT, "snapshot-count", "10000", "",
         "this flag has no effect: keelfs writes its store to disk "
         "continuously, so it needs no periodic Raft snapshots",
         "Take a Raft snapshot each time this many Raft log entries have been "
         "committed"),
    USED(MILLISECONDS, "heartbeat-interval", "100", "",
         "Set the leader's heartbeat interval, in milliseconds"),
    USED(MILLISECONDS, "election-timeout", "1000", "",
         "Start a leader election after this many milliseconds without a "
         "heartbeat from the leader; must be at least 5 times "
         "--heartbeat-interval"),
    MOOT(BOOL, "initial-election-tick-advance", "true", "",
         "this flag has no effect: a single-node keelfs cluster always elects "
         "its leader immediately",
         "Let a member that has just started call its first leader election "
         "without waiting for the full --election-timeout"),
    USED(URLS, "listen-peer-urls", "http://localhost:2380", "",
         "Listen on these URLs for connections from other members. A "
         "single-node cluster listens only if this flag or "
         "--initial-advertise-peer-urls is given"),
    USED(URLS, "listen-client-urls", "http://localhost:2379", "",
         "Listen for clients on these URLs. Without this flag and without "
         "authentication, a new server that has a mount admits only root and "
         "its own user"),
    USED(URLS, "listen-client-http-urls", "", "",
         "Serve plain HTTP requests (everything except gRPC) on these URLs, "
         "instead of on --listen-client-urls"),
    MOOT(COUNT, "max-snapshots", "5", "",
         "this flag has no effect: it limits the number of etcd's *.snap "
         "files, which keelfs does not create",
         "Keep at most this many Raft snapshot files in the data directory"),
    MOOT(COUNT, "max-wals", "5", "",
         "this flag has no effect: keelfs reuses old WAL files automatically "
         "once their entries are saved in the store",
         "Keep at most this many write-ahead log (WAL) files"),
    USED(BOOL, "memory-mlock", "false", "",
         "Lock the server's memory in RAM, including the parts of the store "
         "that have been read, so that nothing is swapped out"),
    USED(SIGNED_SIZE, "quota-backend-bytes", "0", "",
         "Refuse writes when the store exceeds this many bytes; 0 means 2 GiB, "
         "and a negative value means no limit"),
    MOOT(CHOICE, "backend-bbolt-freelist-type", "map", "map array",
         "this flag has no effect: it tunes etcd's storage engine, bbolt, "
         "which keelfs does not use",
         "Choose how etcd's storage engine, bbolt, tracks free pages"),
    MOOT(DURATION, "backend-batch-interval", "100ms", "",
         "this flag has no effect: keelfs decides by itself when to write "
         "buffered changes to its database files",
         "Write buffered changes to the database file at this interval"),
    MOOT(INT, "backend-batch-limit", "10000", "",
         "this flag has no effect: keelfs decides by itself when to write "
         "buffered changes to its database files",
         "Write buffered changes to the database file after this many "
         "operations"),
    USED(COUNT, "max-txn-ops", "128", "",
         "Refuse transactions that contain more than this many operations"),
    USED(SIZE, "max-request-bytes", "1572864", "",
         "Refuse client requests that are larger than this many bytes"),
    USED(COUNT, "max-concurrent-streams", "4294967295", "",
         "Limit the number of gRPC streams that one client connection may have "
         "open at a time"),
    USED(DURATION, "grpc-keepalive-min-time", "5s", "",
         "Require each client to wait at least this long between its keepalive "
         "pings"),
    USED(DURATION, "grpc-keepalive-interval", "2h", "",
         "Send keepalive pings to clients at this interval, to detect dead "
         "connections; 0 disables the pings"),
    USED(DURATION, "grpc-keepalive-timeout", "20s", "",
         "Close a client's connection if the client does not acknowledge sent "
         "data or a keepalive ping within this time"),
    USED(BOOL, "socket-reuse-port", "false", "",
         "Let other processes listen on the same client ports (SO_REUSEPORT)"),
    MOOT(BOOL, "socket-reuse-address", "false", "",
         "this flag has no effect: keelfs always sets SO_REUSEADDR on its "
         "listening sockets",
         "Set the option SO_REUSEADDR on listening sockets"),
    USED(BOOL, "enable-grpc-gateway", "true", "",
         "Serve the etcd API as JSON over HTTP, under the path /v3/"),
    USED(BOOL, "enable-ui", "true", "",
         "Serve the web UI under /ui/; requires --enable-grpc-gateway"),
    MOOT(DURATION, "raft-read-timeout", "5s", "", OWN_LIMITS,
         "Set the timeout for reading from a connection to another member"),
    MOOT(DURATION, "raft-write-timeout", "5s", "", OWN_LIMITS,
         "Set the timeout for writing to a connection to another member"),
    USED(GATES, "feature-gates", "", "",
         "Turn optional features on or off, using etcd's feature gate syntax: "
         "a comma-separated list of Name=true or Name=false. In this help, a "
         "flag that can also be set this way is marked \"(gate Name)\""),
#undef GROUP

#define GROUP "Clustering"
    USED(URLS, "initial-advertise-peer-urls", "http://localhost:2380", "",
         "Tell the other members to connect to this member at these URLs"),
    USED(WORDS, "initial-cluster", "default=http://localhost:2380", "",
         "<MEMBERS> List the members of a new cluster as NAME=PEER_URL, "
         "separated by commas"),
    USED(CHOICE, "initial-cluster-state", "new", "new existing",
         "Choose whether the member's first start creates a new cluster or "
         "joins an existing one"),
    USED(TEXT, "initial-cluster-token", "etcd-cluster", "",
         "<TOKEN> Set a unique token that distinguishes this cluster from "
         "others with the same member list"),
    USED(URLS, "advertise-client-urls", "http://localhost:2379", "",
         "Tell clients to connect to this member at these URLs"),
    REFUSED(TEXT, "discovery", "", "", NO_DISCOVERY,
            "<URL> Find the other members through this etcd v2 discovery URL"),
    REFUSED(TEXT, "discovery-token", "", "", NO_DISCOVERY,
            "<TOKEN> Set the token that identifies this cluster in etcd's "
            "discovery service"),
    REFUSED(TEXT, "discovery-endpoints", "", "", NO_DISCOVERY,
            "<URLS> Find the other members through the etcd discovery service "
            "at these addresses"),
    MOOT(DURATION, "discovery-dial-timeout", "2s", "", MOOT_DISCOVERY,
         "Wait at most this long for a connection to etcd's member discovery "
         "service"),
    MOOT(DURATION, "discovery-request-timeout", "5s", "", MOOT_DISCOVERY,
         "Wait at most this long for etcd's member discovery service to "
         "respond to a request"),
    MOOT(DURATION, "discovery-keepalive-time", "2s", "", MOOT_DISCOVERY,
         "Send keepalive pings to etcd's member discovery service at this "
         "interval"),
    MOOT(DURATION, "discovery-keepalive-timeout", "6s", "", MOOT_DISCOVERY,
         "Wait at most this long for etcd's member discovery service to "
         "respond to a keepalive ping"),
    MOOT(BOOL, "discovery-insecure-transport", "true", "", MOOT_DISCOVERY,
         "Connect to etcd's member discovery service without TLS"),
    MOOT(
        BOOL, "discovery-insecure-skip-tls-verify", "false", "", MOOT_DISCOVERY,
        "Do not verify the TLS certificate of etcd's member discovery service"),
    MOOT(TEXT, "discovery-cert", "", "", MOOT_DISCOVERY,
         "<FILE> Present this TLS client certificate to etcd's member "
         "discovery service"),
    MOOT(TEXT, "discovery-key", "", "", MOOT_DISCOVERY,
         "<FILE> Read the private key of the certificate in --discovery-cert "
         "from this file"),
    MOOT(TEXT, "discovery-cacert", "", "", MOOT_DISCOVERY,
         "<FILE> Verify the TLS certificate of etcd's member discovery service "
         "with the CA certificates in this file"),
    MOOT(TEXT, "discovery-user", "", "", MOOT_DISCOVERY,
         "<USER> Log in to etcd's member discovery service as USER or "
         "USER:PASSWORD"),
    MOOT(TEXT, "discovery-password", "", "", MOOT_DISCOVERY,
         "<PASSWORD> Set the password of --discovery-user"),
    MOOT(CHOICE, "discovery-fallback", "exit", "exit proxy", MOOT_DISCOVERY,
         "Choose whether to exit or to run as a proxy if automatic discovery "
         "of the other members fails"),
    MOOT(TEXT, "discovery-proxy", "", "", MOOT_DISCOVERY,
         "<URL> Connect to etcd's member discovery service through this HTTP "
         "proxy"),
    REFUSED(TEXT, "discovery-srv", "", "", NO_DISCOVERY,
            "<DOMAIN> Find the other members through the DNS SRV records of "
            "this domain"),
    MOOT(TEXT, "discovery-srv-name", "", "", MOOT_DISCOVERY,
         "<NAME> Append this suffix to the DNS SRV name that is looked up to "
         "find the other members"),
    USED(BOOL, "strict-reconfig-check", "true", "",
         "Refuse to add or remove a member if too few running members would "
         "remain to form a quorum"),
    MOOT(BOOL, "pre-vote", "true", "",
         "this flag has no effect: keelfs always runs Raft's pre-vote phase "
         "before an election",
         "Run Raft's pre-vote phase before an election"),
    USED(TEXT, "auto-compaction-retention", "0", "",
         "<AMOUNT> Discard old revisions automatically, keeping this much "
         "history: a duration or a number of revisions (see "
         "--auto-compaction-mode). 0 turns this automatic compaction off"),
    USED(CHOICE, "auto-compaction-mode", "periodic", "periodic revision",
         "Interpret the value of --auto-compaction-retention as a duration "
         "('periodic') or as a number of revisions ('revision')"),
    MOOT(CHOICE, "v2-deprecation", "write-only",
         "not-yet write-only write-only-skip-check write-only-drop-data gone",
         "this flag has no effect: keelfs does not support etcd's old v2 data "
         "store",
         "Select a stage in etcd's removal of its old v2 data store, from "
         "'not-yet' (still supported) to 'gone' (removed)"),
#undef GROUP

#define GROUP "Security"
    USED(TEXT, "cert-file", "", "",
         "<FILE> Present this TLS certificate to clients that connect to "
         "https:// and unixs:// URLs. The server rereads certificate and key "
         "files when they change"),
    USED(TEXT, "key-file", "", "",
         "<FILE> Read the private key of the server certificate (--cert-file) "
         "from this file"),
    USED(BOOL, "client-cert-auth", "false", "",
         "Require a TLS certificate from every client. Unless the client logs "
         "in with a password, the certificate's common name (CN) is used as "
         "its user name"),
    USED(TEXT, "client-cert-file", "", "",
         "<FILE> Present this TLS client certificate when "
         "--initial-corrupt-check connects to the other members' client ports; "
         "default: the certificate in --cert-file"),
    USED(TEXT, "client-key-file", "", "",
         "<FILE> Read the private key of the certificate in --client-cert-file "
         "from this file"),
    USED(TEXT, "client-crl-file", "", "",
         "<FILE> Reject client certificates that are listed in this "
         "certificate revocation list (CRL) file"),
    USED(WORDS, "client-cert-allowed-cn", "", "",
         "<NAMES> Accept a client certificate only if its common name (CN) is "
         "in this list"),
    USED(WORDS, "client-cert-allowed-hostname", "", "",
         "<HOSTS> Accept a client certificate only if it is valid for one of "
         "these host names or IP addresses"),
    USED(TEXT, "trusted-ca-file", "", "",
         "<FILE> Require a TLS certificate from every client, and verify it "
         "with the CA certificates in this file. If you set --client-cert-auth "
         "without this flag, the system's CA certificates are used"),
    USED(BOOL, "auto-tls", "false", "",
         "Generate a self-signed certificate for client connections if "
         "--cert-file is not set"),
    USED(TEXT, "peer-cert-file", "", "",
         "<FILE> Present this certificate to other members on incoming and "
         "outgoing TLS connections"),
    USED(TEXT, "peer-key-file", "", "",
         "<FILE> Read the private key of the certificate in --peer-cert-file "
         "from this file"),
    USED(BOOL, "peer-client-cert-auth", "false", "",
         "Require a TLS certificate from other members that connect to this "
         "member"),
    USED(TEXT, "peer-client-cert-file", "", "",
         "<FILE> Present this TLS certificate, instead of --peer-cert-file, on "
         "outgoing connections to other members"),
    USED(TEXT, "peer-client-key-file", "", "",
         "<FILE> Read the private key of the certificate in "
         "--peer-client-cert-file from this file"),
    USED(TEXT, "peer-trusted-ca-file", "", "",
         "<FILE> Require a TLS certificate from every other member, and verify "
         "it with the CA certificates in this file. Without this flag, any "
         "verification of members uses the system's CA certificates"),
    USED(WORDS, "peer-cert-allowed-cn", "", "",
         "<NAMES> Accept another member's certificate only if its common name "
         "(CN) is in this list"),
    USED(WORDS, "peer-cert-allowed-hostname", "", "",
         "<HOSTS> Accept another member's certificate only if it is valid for "
         "one of these host names or IP addresses"),
    USED(BOOL, "peer-auto-tls", "false", "",
         "Generate a self-signed certificate for connections between members "
         "if --peer-cert-file is not set. Traffic is then encrypted, but the "
         "members' identities are not verified"),
    USED(COUNT, "self-signed-cert-validity", "1", "",
         "Make the self-signed certificates that --auto-tls and "
         "--peer-auto-tls generate valid for this many years"),
    USED(TEXT, "peer-crl-file", "", "",
         "<FILE> Reject other members' certificates that are listed in this "
         "certificate revocation list (CRL) file"),
    USED(BOOL, "peer-skip-client-san-verification", "false", "",
         "Accept a connection from another member even if its IP address is "
         "not listed in its TLS certificate"),
    USED(WORDS, "cipher-suites", "", "",
         "<CIPHERS> Allow only these TLS 1.2 cipher suites instead of the "
         "secure defaults"),
    USED(WORDS, "cors", "*", "",
         "<ORIGINS> Allow cross-origin (CORS) requests from these origins; * "
         "allows all. With --mount, none is allowed unless you give this flag"),
    USED(WORDS, "host-whitelist", "*", "",
         "<HOSTS> Accept an HTTP request without TLS only if its Host header "
         "is one of these names; * accepts every name. With --mount, web pages "
         "and local clients must use an address or a name of this machine "
         "unless you give this flag"),
    USED(CHOICE, "tls-min-version", "TLS1.2", "TLS1.2 TLS1.3",
         "Set the lowest TLS version allowed"),
    USED(CHOICE, "tls-max-version", "", "TLS1.2 TLS1.3",
         "Set the highest TLS version allowed"),
#undef GROUP

#define GROUP "Auth"
    USED(TEXT, "auth-token", "simple", "",
         "<OPTIONS> Choose the type of token that clients receive when they "
         "log in: 'simple', or 'jwt' with options, as in "
         "jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m"),
    USED(COUNT, "bcrypt-cost", "10", "",
         "Set the bcrypt cost for hashing new passwords, from 4 to 31; adding "
         "1 doubles the time that hashing takes"),
    USED(SECONDS, "auth-token-ttl", "300", "",
         "Expire a client's login token after this many seconds without use; "
         "applies to --auth-token=simple"),
#undef GROUP

#define GROUP "Metrics"
    MOOT(BOOL, "enable-pprof", "false", "",
         "this flag has no effect: pprof works only for Go programs; to "
         "profile keelfs, use perf",
         "Serve Go profiling data (pprof) over HTTP"),
    USED(CHOICE, "metrics", "basic", "basic extensive",
         "Choose how much /metrics reports; 'extensive' adds histograms of "
         "request latency"),
    USED(URLS, "listen-metrics-urls", "", "",
         "Serve /metrics and /health on these additional URLs"),
    LATER(BOOL, "enable-distributed-tracing", "false", "", NO_TRACES,
          "Send OpenTelemetry traces of client requests"),
    LATER(
        TEXT, "distributed-tracing-address", "localhost:4317", "", NO_TRACES,
        "<ADDRESS> Send OpenTelemetry traces to the collector at this address"),
    LATER(TEXT, "distributed-tracing-service-name", "etcd", "", NO_TRACES,
          "<NAME> Set the service name that identifies this cluster in "
          "OpenTelemetry traces"),
    LATER(TEXT, "distributed-tracing-instance-id", "", "", NO_TRACES,
          "<ID> Set the instance ID that identifies this member in "
          "OpenTelemetry traces"),
    LATER(COUNT, "distributed-tracing-sampling-rate", "0", "", NO_TRACES,
          "Record an OpenTelemetry trace for this many out of every million "
          "requests"),
#undef GROUP

#define GROUP "Logging"
    MOOT(CHOICE, "logger", "zap", "zap capnslog", "this flag has no effect",
         "Select the logging library"),
    USED(WORDS, "log-outputs", "default", "",
         "<OUTPUTS> Write the log to these destinations, separated by commas: "
         "'default' (standard error), 'stdout', 'systemd/journal', or file "
         "paths"),
    USED(CHOICE, "log-level", "info",
         "debug info warn error dpanic panic fatal",
         "Log only messages of this severity or higher"),
    USED(CHOICE, "log-format", "console", "json console",
         "Write the log as plain text ('console') or as JSON ('json')"),
    USED(BOOL, "enable-log-rotation", "false", "",
         "Start a new log file when the current one reaches the size set in "
         "--log-rotation-config-json"),
    USED(
        TEXT, "log-rotation-config-json",
        "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": "
        "false, \"compress\": false}",
        "",
        "<JSON> Configure log rotation with a JSON object: maxsize is the size "
        "limit of a log file in MB, maxage is the number of days to keep old "
        "log files, and maxbackups is the number of old log files to keep"),
    USED(DURATION, "warning-unary-request-duration", "300ms", "",
         "Log a warning for client requests that take longer than this time; "
         "at most one warning is logged per second"),
#undef GROUP

#define GROUP "Checks and tuning"
    USED(GATE, "initial-corrupt-check", "false", "InitialCorruptCheck",
         "Check the whole store for damage at startup, and compare a hash of "
         "its data with the other members' hashes before serving clients"),
    MOOT(GATE, "compact-hash-check-enabled", "false", "CompactHashCheck",
         "this flag has no effect: members always compare hashes of their data "
         "after a compaction",
         "Compare hashes of the members' data after each compaction, to detect "
         "corruption"),
    MOOT(GATE, "enable-lease-checkpoint", "false", "LeaseCheckpoint",
         "this flag has no effect: keelfs always tracks each lease's remaining "
         "time to live (TTL) across leader changes",
         "Send each lease's remaining time to live (TTL) to the other members, "
         "so that a leader change does not reset it"),
    MOOT(GATE, "enable-lease-checkpoint-persist", "false",
         "LeaseCheckpointPersist",
         "this flag has no effect: keelfs always tracks each lease's remaining "
         "time to live (TTL) across leader changes",
         "Save each lease's remaining time to live (TTL) on disk, so that a "
         "restart does not reset it"),
    MOOT(GATE, "stop-grpc-service-on-defrag", "false",
         "StopGRPCServiceOnDefrag",
         "this flag has no effect: a member keeps serving requests while it "
         "defragments its store",
         "Stop serving client requests while the member defragments its store"),
    MOOT(GATE, "txn-mode-write-with-shared-buffer", "true",
         "TxnModeWriteWithSharedBuffer",
         "this flag has no effect: it tunes etcd's storage engine, bbolt, "
         "which keelfs does not use",
         "Reduce memory copying in write transactions by sharing a buffer of "
         "etcd's storage engine, bbolt"),
    LATER(GATE, "set-member-local-addr", "false", "SetMemberLocalAddr",
          "this flag has no effect: the kernel chooses the source IP address "
          "of connections to other members",
          "Use the IP address in --initial-advertise-peer-urls as the source "
          "address of connections to other members"),
    MOOT(
        GATE, "fast-lease-keep-alive", "true", "FastLeaseKeepAlive",
        "this flag has no effect: it selects an etcd optimization for lease "
        "renewals that keelfs does not use",
        "Renew a lease without first waiting for earlier writes to be applied"),
    MOOT(GATE, "priority-request", "false", "PriorityRequest",
         "this flag has no effect: keelfs does not assign priorities to client "
         "requests",
         "Handle lease revocations ahead of other requests when the server is "
         "overloaded"),
    USED(GATE, "read-leases", "true", "ReadLeases",
         "Let a member serve linearizable reads without contacting the other "
         "members for each read. This is safe only if all members' clocks run "
         "at nearly the same rate (see docs/operations/OUTAGES.md). The "
         "feature is on by default in new clusters. To turn it on in a cluster "
         "that lacks it, such as one migrated from etcd, set this flag on "
         "every member"),
    USED(DURATION, "corrupt-check-time", "0s", "",
         "Compare hashes of the members' data at this interval (at least 1m) "
         "to detect corruption. With 0, the interval is 5 minutes, or longer "
         "for a large store"),
    MOOT(DURATION, "compact-hash-check-time", "1m", "",
         "this flag has no effect: members compare hashes of their data after "
         "compactions, at most once a minute",
         "Set how often the leader compares hashes of the members' data to "
         "detect corruption after a compaction"),
    MOOT(INT, "compaction-batch-limit", "1000", "",
         "this flag has no effect: keelfs removes compacted revisions in the "
         "background, at a rate that it chooses itself",
         "Delete at most this many old revisions in each step of a compaction"),
    MOOT(DURATION, "compaction-sleep-interval", "10ms", "",
         "this flag has no effect: keelfs removes compacted revisions in the "
         "background, at a rate that it chooses itself",
         "Pause this long between the steps in which a compaction deletes old "
         "revisions"),
    USED(DURATION, "watch-progress-notify-interval", "10m", "",
         "Send the current revision at this interval to idle watchers that "
         "asked for progress notifications"),
    MOOT(DURATION, "warning-apply-duration", "100ms", "",
         "this flag has no effect: to log slow requests, use "
         "--warning-unary-request-duration",
         "Log a warning if applying a request to the store takes longer than "
         "this time"),
    USED(COUNT, "bootstrap-defrag-threshold-megabytes", "0", "",
         "Defragment the store at startup if that would free at least this "
         "many megabytes; 0 means never"),
    USED(COUNT, "max-learners", "1", "",
         "Limit the number of learners (non-voting members) in the cluster; "
         "with --pki-dir, the default is no limit"),
    MOOT(DURATION, "downgrade-check-time", "5s", "",
         "this flag has no effect: keelfs does not support etcd's cluster "
         "downgrade procedure",
         "Set how often to check whether a downgrade of the cluster to an "
         "older etcd version has finished"),
    USED(COUNT, "snapshot-catchup-entries", "5000", "",
         "Keep this many recent Raft log entries, so that a lagging member can "
         "catch up without receiving a full snapshot"),
#undef GROUP

#define GROUP "Unsafe"
    USED(BOOL, "force-new-cluster", "false", "",
         "Start a new single-node cluster from this member's data. Use this "
         "flag only when a majority of the members is permanently lost: the "
         "server refuses to start if a majority is still reachable. The flag "
         "is ignored when the server reloads on SIGUSR2"),
    MOOT(BOOL, "unsafe-no-fsync", "false", "",
         "this flag has no effect: acknowledged writes are always synced to "
         "disk",
         "Acknowledge writes without syncing them to disk, at the risk of "
         "losing data"),
#undef GROUP

#define GROUP FLAG_GROUP_OLD
#define NO_V2                                                                  \
    "this flag has no effect: keelfs does not support etcd's old v2 API"
#define NO_MORE "this flag has no effect"
    USED(BOOL, "debug", "false", "", "--log-level=debug of 3.4"),
    USED(WORDS, "log-output", "", "", "<OUTPUTS> --log-outputs of 3.4"),
    MOOT(TEXT, "log-package-levels", "", "",
         "this flag has no effect: --log-level applies to all messages",
         "<LEVELS> levels by package"),
    MOOT(BOOL, "enable-v2", "false", "", NO_V2, "serve version 2"),
    MOOT(TEXT, "enable-v2v3", "", "", NO_V2,
         "<PREFIX> serve version 2 from a prefix"),
    REFUSED(CHOICE, "proxy", "off", "off readonly on",
            "the v2 proxy is not supported", "be a proxy"),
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
