/* The files of the web page, which are compiled into the program. */
#ifndef API_UI_FILES_H
#define API_UI_FILES_H

#include <stddef.h>

struct ui_file {
    const char *name; /* the path below /ui/ */
    const char *text;
};
/* The last row has no name. */
extern const struct ui_file ui_files[];

#endif
