/* Records the flags, settings and shares that `keelfs leave` drops, and says on
 * standard error how to get them back. Nothing is restored automatically,
 * because the next cluster may be another one. */
#ifndef CMD_SETUP_DROPPED_H
#define CMD_SETUP_DROPPED_H

/* A choice is a flag, "--FLAG=VALUE", or a line of the settings file,
 * "NAME=VALUE", that differs from the default. This file of the record has them
 * as fields. */
#define DROPPED_CHOICES "choices"

/* Call this before the shares are disabled and the settings are deleted. A
 * record that cannot be written, as on a full disk, is only a warning. */
void dropped_record(void);

/* Names what a new setup still lacks. Afterwards only the shares stay in the
 * record. */
void dropped_recall(void);

#endif
