/* The files of the web page, which are compiled into the program. */
#ifndef API_UI_FILES_H
#define API_UI_FILES_H

#include "lib/base/bytes.h"

struct ui_file {
    const char *name; /* the path below /ui/; "" is the page itself */
    const char *type; /* Content-Type */
    const char *etag; /* a hash of the data, in quotes */
    struct bytes data;
};
extern const struct ui_file ui_files[];
extern const size_t ui_files_count;

#endif
