/* Serves the administration web page under /ui/. The page consists of static
 * files, and fetches its data from /v3/ like any other client. */

#include "api/http/web_page.h"

#include <stdio.h>

#include "api/internal.h"
#include "api/ui/files.h"
#include "lib/base/hash/crc32c.h"
#include "lib/base/must.h"

#define TEXT "text/plain; charset=utf-8"

/* The Content-Security-Policy: the page may load only its own files and contact
 * only this server, and no other page may embed it in a frame. */
#define POLICY                                                                 \
    "default-src 'none'; script-src 'self'; style-src 'self'; "                \
    "img-src 'self'; connect-src 'self'; base-uri 'none'; "                    \
    "form-action 'none'; frame-ancestors 'none'; "                             \
    "require-trusted-types-for 'script'"

static const char *content_type(const struct ui_file *f)
{
    static const struct {
        const char *suffix, *type;
    } types[] = {
        {".html", "text/html; charset=utf-8"},
        {".css", "text/css; charset=utf-8"},
        {".js", "text/javascript; charset=utf-8"},
        {".mjs", "text/javascript; charset=utf-8"},
        {".svg", "image/svg+xml"},
    };
    for (size_t i = 0; i < count_of(types); i++) {
        if (strcmp(strrchr(f->name, '.'), types[i].suffix) == 0) {
            return types[i].type;
        }
    }
    must_not_reach("a file of the page has an unknown suffix");
}

static void send_file(struct grpc_http_request *r, const struct ui_file *f)
{
    const struct bytes text = bytes_of(f->text);
    char tag[32];
    (void)snprintf(tag, sizeof tag, "\"%zx-%08x\"", text.size, crc32c(0, text));
    const struct bytes etag = bytes_of(tag);
    const struct bytes known = grpc_http_field(r, "if-none-match");
    const bool is_known =
        known.size > 0 && memmem(known.data, known.size, etag.data, etag.size);
    grpc_http_add_field(r, "etag", etag);
    grpc_http_add_field(r, "cache-control", bytes_of("no-cache"));
    grpc_http_add_field(r, "content-security-policy", bytes_of(POLICY));
    grpc_http_add_field(r, "referrer-policy", bytes_of("no-referrer"));
    grpc_http_add_field(r, "x-content-type-options", bytes_of("nosniff"));
    grpc_http_answer(r, is_known ? 304 : 200, content_type(f), text);
}

bool web_page_serve(struct grpc_http_request *r, struct bytes method,
                    struct bytes path)
{
    const struct bytes folder = bytes_of("/ui/");
    if (bytes_equal(path, bytes_of("/ui"))) {
        /* The address is relative, so that it keeps a proxy's path. */
        grpc_http_add_field(r, "location", bytes_of("ui/"));
        grpc_http_answer(r, 301, TEXT, bytes_of("Moved Permanently\n"));
        return true;
    }
    if (!bytes_starts_with(path, folder)) {
        return false;
    }
    const struct bytes name = path.size > folder.size
                                  ? bytes_after(path, folder.size)
                                  : bytes_of("index.html");
    const struct ui_file *f = ui_files;
    while (f->name != NULL && !bytes_equal(name, bytes_of(f->name))) {
        f++;
    }
    if (f->name == NULL) {
        return false;
    }
    if (bytes_equal(method, bytes_of("GET")) ||
        bytes_equal(method, bytes_of("HEAD"))) {
        send_file(r, f);
    } else {
        grpc_http_add_field(r, "allow", bytes_of("GET, HEAD"));
        grpc_http_answer(r, 405, TEXT, bytes_of("Method Not Allowed\n"));
    }
    return true;
}

bool api_page(const struct api *a, struct grpc_http_request *r,
              struct bytes method, struct bytes path)
{
    return a->options.ui && a->options.gateway &&
           web_page_serve(r, method, path);
}
