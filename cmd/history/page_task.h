/* The child process that answers one request of the web page
 * (api/http/page_tasks.h). Its result is JSON (cmd/ctl/json_result.h), and a
 * failure ends the process with the same message as the command's.
 *
 * A key from the request is never taken for a path, so the process does not
 * touch a mount. */
#ifndef CMD_HISTORY_PAGE_TASK_H
#define CMD_HISTORY_PAGE_TASK_H

#include "cmd/history/revert_plan.h"
#include "lib/proto/overview.pb-c.h"

#define PAGE_KEYS_MAX 200 /* are listed of a plan or a comparison */

/* Parses the words, which end with NULL, as a command line with these flags.
 * The result is never freed. */
const struct args *page_args(const struct ctl_flag *flags,
                             const char *const *words);
/* For revert_plan.on_progress. */
void page_report_progress(size_t done, size_t all);

void page_list_changes(const Keelfspb__HistoryRequest *q, struct selection s);
void page_undo(const Keelfspb__HistoryRequest *q, struct selection s);
void page_compare(const Keelfspb__HistoryRequest *q, struct selection s);
void page_restore(const Keelfspb__HistoryRequest *q, struct selection s);

#endif
