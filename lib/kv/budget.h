/* The history budget: the cluster's setting that compacts the oldest history
 * before it fills the quota (docs/operations/HISTORY.md). */
#ifndef LIB_KV_BUDGET_H
#define LIB_KV_BUDGET_H

#include <stddef.h>
#include <stdint.h>

#define KV_BUDGET_AGE_MAX_S (INT64_C(100) * 366 * 24 * 3600)

/* These values are stored on disk, and must not change. */
enum kv_budget_mode { KV_BUDGET_UNSET, KV_BUDGET_ON, KV_BUDGET_OFF };

/* A change to the budget's settings. KV_BUDGET_UNSET keeps the current mode,
 * and sets_min_age == false keeps the current minimum age. */
struct kv_budget_change {
    enum kv_budget_mode mode;
    bool sets_min_age;
    int64_t min_age_s; /* 0 to KV_BUDGET_AGE_MAX_S */
};

/* How the reporting member's disk compares with its quota. */
enum kv_disk_fit {
    KV_DISK_AMPLE,
    KV_DISK_SMALL, /* the store cannot grow to its quota */
    KV_DISK_SHORT  /* and has used most of the space that there is */
};

#define KV_DISK_SHORT_TEXT                                                     \
    "a member's disk is running out of space for the store"

struct kv_history {
    enum kv_disk_fit disk;
    bool budget;
    /* The reporting member's store is near its quota, or its disk is short; see
     * kv_quota_warning(). */
    bool near_quota;
    /* Valid if near_quota is set. True if the store would still be near its
     * quota after compacting the history. */
    bool live_data_fills;
    /* True if an automatic compaction may soon clear the NOSPACE alarm. */
    bool ends_alarm;
    /* The budget never compacts history younger than this. */
    int64_t min_age_s;
    int64_t since_s; /* Unix time of the oldest revision; 0: unknown */
};

/* Returns the warning, or NULL if there is none.  The text needs no escaping in
 * JSON. */
static inline const char *kv_quota_warning(const struct kv_history *h)
{
    if (!h->near_quota) {
        return NULL;
    }
    if (h->disk == KV_DISK_SHORT) {
        return KV_DISK_SHORT_TEXT
            ": free or add disk space, delete data and compact the history, or "
            "lower --quota-backend-bytes";
    }
    if (!h->budget) {
        return "the store uses 80 % of its quota or more and the history "
               "budget is off: run 'keelfs history-budget on', start a "
               "member with --history-budget=on, or raise "
               "--quota-backend-bytes";
    }
    if (h->min_age_s > 0 && !h->live_data_fills) {
        return "the store uses 80 % of its quota or more, and the history "
               "budget may not compact history younger than its minimum age: "
               "lower --history-min-age, or raise --quota-backend-bytes";
    }
    return "the store uses 80 % of its quota or more even without its history: "
           "delete data, or raise --quota-backend-bytes";
}

#endif
