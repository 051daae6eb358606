/* The extended attributes in which `keelfs share` keeps its records. They
 * change with every edit of a shared file, so the history does not treat them
 * as changes. cmd/share/README.md has their values.
 *
 * Most are on the share's first directory. If its first path is a file, they
 * are on that file's directory, and their names have a *scope*: "f", the first
 * eight hexadecimal digits of the SHA-256 of the file's name, and a dot. */
#ifndef LIB_KV_TRIAL_H
#define LIB_KV_TRIAL_H

/* The beginning of all their names. In that of the verdict, the scope and a
 * serial number follow. */
#define KV_TRIAL_ATTRIBUTE "user.keelfs-trial."
/* The first word of the verdict while a machine holds the claim. That machine
 * follows. The last word shows whether it tries an unpublished edit. */
#define KV_TRIAL_CLAIM "trying"
#define KV_TRIAL_EDIT  "edit"

/* After the scope, this begins the name of a machine's record. The machine
 * follows, and unless the value is empty, "@" and a hash of the value. */
#define KV_TRIAL_MACHINE "on."
/* The value's first word if an edit has failed there. The name of the share on
 * that machine follows. */
#define KV_TRIAL_FAILED "failed"

/* This one is on a published file, and so has that file's rights. */
#define KV_TRIAL_EARLIER KV_TRIAL_ATTRIBUTE "earlier"

#endif
