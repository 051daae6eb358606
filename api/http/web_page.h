/* Serves the static files of the web page. */
#ifndef API_HTTP_WEB_PAGE_H
#define API_HTTP_WEB_PAGE_H

#include "lib/net/grpc/grpc.h"

/* Returns false, without a response, if the path is not one of the page's. */
bool web_page_serve(struct grpc_http_request *r, struct bytes method,
                    struct bytes path);

#endif
