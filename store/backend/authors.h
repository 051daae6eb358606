/* The table of authors (lib/kv/author.h).
 *
 * In a memtable, a version of a key holds its author's encoded record. In the
 * LMDB file it holds only an author number, which the flush assigns. The
 * numbers are local to that file and are not replicated. The table counts the
 * versions that refer to each author, and the flush that deletes the last such
 * version deletes the author (store-S18).
 *
 * The table's rows are in the database `leases`, after the chunks
 * (store/FORMAT.md). */
#ifndef STORE_BACKEND_AUTHORS_H
#define STORE_BACKEND_AUTHORS_H

#include "store/internal.h"

/* For a version that was read from the file, replaces the author number by the
 * author's record. The record is borrowed from the read transaction. */
enum status version_find_author(const struct store *s, struct version *v,
                                struct fault *reterr) MUST_USE;

/* Reference counts of the authors in one flush or snapshot import. A zeroed
 * struct is empty. */
struct author_counts {
    struct hmap by_number, by_record;
    struct author_count *all, *last;
    uint64_t highest; /* highest author number; 0 until looked up */
    struct arena arena;
};
void author_counts_fini(struct author_counts *c);
/* Adds `change` to the author's count. Ignores number 0, which means no
 * author. */
void author_counts_add(struct author_counts *c, uint64_t number, int change);

/* --- in a flush; `t` is the database `leases` --- */

/* Counts one more reference to the author `record`, and sets *ret to the
 * author's number. */
enum status authors_number(struct author_counts *c, const struct tree *t,
                           struct bytes record, uint64_t *ret,
                           struct fault *reterr) MUST_USE;
/* Writes the changed reference counts, and adds and deletes authors. */
enum status authors_write(struct author_counts *c, struct tree *t,
                          struct fault *reterr) MUST_USE;

/* --- in an import, after all versions were counted --- */

bool authors_has_key(struct bytes key);
/* Checks a row of an imported author table. Returns false if it contradicts the
 * reference counts collected in `c`, or a row that was checked earlier. */
bool authors_check_row(struct author_counts *c, const struct row *row) MUST_USE;
/* Whether every author that a version refers to has both of its rows: the one
 * keyed by number and the one keyed by record. */
bool authors_are_complete(const struct author_counts *c) MUST_USE;

#endif
