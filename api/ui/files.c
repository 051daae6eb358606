/* The files of the web page, unchanged. A new file needs a row here. */

#include "api/ui/files.h"

#define TEXT (const char *)(const unsigned char[])

/* clang-format off */
const struct ui_file ui_files[] = {
    {"api.js", TEXT {
#embed "api.js" suffix(, 0)
    }},
    {"bytes.js", TEXT {
#embed "bytes.js" suffix(, 0)
    }},
    {"change_row.js", TEXT {
#embed "change_row.js" suffix(, 0)
    }},
    {"current.js", TEXT {
#embed "current.js" suffix(, 0)
    }},
    {"deploys.js", TEXT {
#embed "deploys.js" suffix(, 0)
    }},
    {"diff.js", TEXT {
#embed "diff.js" suffix(, 0)
    }},
    {"dom.js", TEXT {
#embed "dom.js" suffix(, 0)
    }},
    {"editor.js", TEXT {
#embed "editor.js" suffix(, 0)
    }},
    {"feed.js", TEXT {
#embed "feed.js" suffix(, 0)
    }},
    {"file.js", TEXT {
#embed "file.js" suffix(, 0)
    }},
    {"folder.js", TEXT {
#embed "folder.js" suffix(, 0)
    }},
    {"health.js", TEXT {
#embed "health.js" suffix(, 0)
    }},
    {"history.js", TEXT {
#embed "history.js" suffix(, 0)
    }},
    {"icon.svg", TEXT {
#embed "icon.svg" suffix(, 0)
    }},
    {"index.html", TEXT {
#embed "index.html" suffix(, 0)
    }},
    {"keys.js", TEXT {
#embed "keys.js" suffix(, 0)
    }},
    {"leases.js", TEXT {
#embed "leases.js" suffix(, 0)
    }},
    {"live.js", TEXT {
#embed "live.js" suffix(, 0)
    }},
    {"machines.js", TEXT {
#embed "machines.js" suffix(, 0)
    }},
    {"main.js", TEXT {
#embed "main.js" suffix(, 0)
    }},
    {"members.js", TEXT {
#embed "members.js" suffix(, 0)
    }},
    {"past.js", TEXT {
#embed "past.js" suffix(, 0)
    }},
    {"pointer.js", TEXT {
#embed "pointer.js" suffix(, 0)
    }},
    {"search.js", TEXT {
#embed "search.js" suffix(, 0)
    }},
    {"session.js", TEXT {
#embed "session.js" suffix(, 0)
    }},
    {"shares.js", TEXT {
#embed "shares.js" suffix(, 0)
    }},
    {"status.js", TEXT {
#embed "status.js" suffix(, 0)
    }},
    {"style.css", TEXT {
#embed "style.css" suffix(, 0)
    }},
    {"tasks.js", TEXT {
#embed "tasks.js" suffix(, 0)
    }},
    {"tree.js", TEXT {
#embed "tree.js" suffix(, 0)
    }},
    {"undo.js", TEXT {
#embed "undo.js" suffix(, 0)
    }},
    {"value.js", TEXT {
#embed "value.js" suffix(, 0)
    }},

    /* The editor, the YAML parser and jsdiff. meson.build says where they are. */
    {"codemirror.js", TEXT {
#embed <codemirror/lib/codemirror.js> suffix(, 0)
    }},
    {"codemirror.css", TEXT {
#embed <codemirror/lib/codemirror.css> suffix(, 0)
    }},
    {"javascript.js", TEXT {
#embed <codemirror/mode/javascript/javascript.js> suffix(, 0)
    }},
    {"nginx.js", TEXT {
#embed <codemirror/mode/nginx/nginx.js> suffix(, 0)
    }},
    {"properties.js", TEXT {
#embed <codemirror/mode/properties/properties.js> suffix(, 0)
    }},
    {"shell.js", TEXT {
#embed <codemirror/mode/shell/shell.js> suffix(, 0)
    }},
    {"toml.js", TEXT {
#embed <codemirror/mode/toml/toml.js> suffix(, 0)
    }},
    {"xml.js", TEXT {
#embed <codemirror/mode/xml/xml.js> suffix(, 0)
    }},
    {"yaml.js", TEXT {
#embed <codemirror/mode/yaml/yaml.js> suffix(, 0)
    }},
    {"js-yaml.mjs", TEXT {
#embed <js-yaml/dist/js-yaml.mjs> suffix(, 0)
    }},
    {"index.mjs", TEXT {
#embed <diff/lib/index.mjs> suffix(, 0)
    }},
    {NULL, NULL},
};
/* clang-format on */
