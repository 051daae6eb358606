/* The files of the web page, which are part of the program. */
#ifndef API_UI_FILES_H
#define API_UI_FILES_H

#include "lib/base/bytes.h"

struct ui_file {
    const char *name; /* below /ui/; "" is the page itself */
    const char *type; /* Content-Type */
    const char *etag; /* with its quotes: of the bytes */
    struct bytes data;
};
extern const struct ui_file ui_files[];
extern const size_t ui_files_count;

#endif
