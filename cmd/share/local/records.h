/* What a share keeps on this machine's disk, in /var/lib/keelfs-share/NAME.
 * README.md lists the files. No function here accesses the mount. */
#ifndef CMD_SHARE_LOCAL_RECORDS_H
#define CMD_SHARE_LOCAL_RECORDS_H

#include "cmd/share/files/side.h"
#include "cmd/share/rules/round.h"
#include "lib/base/fault.h"

#define SHARE_RECORDS_DIR "/var/lib/keelfs-share"
#define RECORDS_LEDGER    "ledger"
#define RECORDS_COPIES    "replaced"

struct records {
    char directory[PATH_MAX];
    char serial_file[PATH_MAX]; /* below /etc */
    struct blobs blobs;
    uint64_t saved, saved_serial; /* a hash of the stored ledger; its serial */
    int journal_lock;             /* held during an installation, or -1 */
};

/* Only names the files. */
void records_init(struct records *r, const char *name);
enum status records_create(const struct records *r,
                           struct fault *reterr) MUST_USE;
bool records_exist(const struct records *r);
/* Removes everything but the copies of replaced files. */
void records_forget(const struct records *r);

/* Reads a file of any size. ST_NOT_FOUND: it is missing. */
enum status records_read(const struct records *r, const char *name,
                         struct buf *ret, struct fault *reterr) MUST_USE;
/* Reads a file that holds a ledger (ledger_codec.h). ST_CORRUPT: it is damaged.
 */
enum status records_read_ledger(const struct records *r, const char *name,
                                struct arena *arena, struct ledger *ret,
                                struct fault *reterr) MUST_USE;
enum status records_write_ledger(const struct records *r, const char *name,
                                 const struct ledger *l,
                                 struct fault *reterr) MUST_USE;

/* The share's own ledger. A missing or damaged one leaves *ret empty. */
enum status records_load(struct records *r, struct arena *arena,
                         struct ledger *ret, struct fault *reterr) MUST_USE;
/* Does nothing if it is unchanged. */
enum status records_save(struct records *r, const struct ledger *l,
                         struct fault *reterr) MUST_USE;
/* For facts.serial. */
uint64_t records_serial(const struct records *r);

#endif
