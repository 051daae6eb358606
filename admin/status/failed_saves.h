/* The note about machines whose mounts have recently failed to save a file. A
 * member puts the age of its last failure into its report, and a mount-only
 * machine into its periodic call. */
#ifndef ADMIN_STATUS_FAILED_SAVES_H
#define ADMIN_STATUS_FAILED_SAVES_H

#include "admin/status/overview.h"

/* The field with that age, in seconds. It is absent if nothing has failed. */
#define FAILED_SAVE_FIELD "failed_save"

/* Records that a mount of this process has just failed to save a file. */
void failed_saves_record(void);
/* Returns the age for this process, or -1. Any thread may call it. */
int64_t failed_saves_age_s(void);
/* Adds the field for this process. Any thread may call it. */
void failed_saves_describe(struct buf *to);
void failed_saves_diagnose(struct overview *o);

#endif
