/* What a server sends to the HTTP client. */

#include "lib/base/must.h"
#include "lib/net/http/http_fetch.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct http_response r;
    if (http_response_parse((struct bytes){data, size}, &r) == NULL) {
        must(r.status >= 0 && r.status <= 999);
        must(r.body.size < size);
        must(r.body.size == 0 || r.body.data + r.body.size == data + size);
    }
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    static const char *const seeds[] = {
        "HTTP/1.1 200 OK\r\nA: b\r\n\r\na 1\n",
        "HTTP/1.0 403\r\nContent-Length:  3\r\n\r\na=b"};
    if (n >= count_of(seeds)) {
        return false;
    }
    buf_append(to, bytes_of(seeds[n]));
    return true;
}
