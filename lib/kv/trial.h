/* The extended attributes in which `keelfs share` keeps the claim and the
 * verdict of a trial.  They are on the share's top directory, and change with
 * every edit of a shared file.  The history does not treat them as changes. */
#ifndef LIB_KV_TRIAL_H
#define LIB_KV_TRIAL_H

/* The beginning of their names.  A serial number follows. */
#define KV_TRIAL_ATTRIBUTE "user.keelfs-trial."

#endif
