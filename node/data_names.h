/* Tells a member's files from the others in its data directory. */
#ifndef NODE_DATA_NAMES_H
#define NODE_DATA_NAMES_H

/* Begins the name of a subdirectory in which `keelfs leave` keeps old files. */
#define DATA_DIR_LEFT "left-"
/* The marker file of cmd/server/private_port.h. */
#define DATA_DIR_PRIVATE_PORT "private-port"

/* Whether a member may have created this entry. Defined in data_dir.c. */
bool data_dir_holds_state(const char *name);
/* Whether a file in this directory matches the extended pattern. */
bool data_dir_has_file(const char *path, const char *pattern);

#endif
