/* A stream of the witness's frames, its state file and its token. What is
 * accepted must be written back unchanged, and no request may lower the term
 * that the witness has granted. */

#include "cmd/witness/state.h"
#include "lib/base/hash/crc32c.h"
#include "tests/fuzz/fuzz.h"

static void use_request(struct raft_witness *w,
                        struct raft_witness_request request)
{
    const uint64_t term = w->record.term;
    struct witness_message m = {.type = WITNESS_RESPONSE};
    scoped_buf frame = {0};
    request.member = 1 + request.last.index % 2;
    const enum raft_witness_save due = raft_witness_respond(
        w, &request, false, RAFT_WITNESS_START_MS, &m.response);
    must(w->record.term == term ||
         (w->record.term > term && due == RAFT_WITNESS_SAVE_NOW));
    witness_message_write(&m, &frame);
    must(witness_message_take(&frame, &m) == ST_OK);
}

static void try_frames(struct bytes input)
{
    scoped_buf received = {0}, written = {0};
    struct raft_witness w = {0};
    struct witness_message m;
    buf_append(&received, input);
    while (witness_message_take(&received, &m) == ST_OK) {
        witness_message_write(&m, &written);
        must(bytes_starts_with(input, buf_bytes(&written)));
        must(strpbrk(m.text, "\n\033") == NULL);
        if (m.type == WITNESS_REQUEST) {
            use_request(&w, m.request);
        }
    }
}

static void try_state(struct bytes file)
{
    scoped_buf written = {0};
    struct witness_state state;
    if (witness_state_parse(file, &state) == ST_OK) {
        witness_state_write(&state, &written);
        must(bytes_equal(buf_bytes(&written), file));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = {data, size};
    scoped_buf copy = {0}, written = {0};
    struct witness_token token;
    try_frames(input);
    try_state(input);
    buf_append(&copy, input);
    if (witness_token_parse(buf_text(&copy), &token)) {
        witness_token_write(&token, &written);
        must(strstr(buf_text(&copy), buf_text(&written)) != NULL);
    }
    /* With a valid checksum, the mutations reach the rest of the parser. */
    write_u32(&copy, crc32c(0, input));
    try_state(buf_bytes(&copy));
    return 0;
}

bool fuzz_seed(size_t n, struct buf *to)
{
    struct witness_state state = {.members.version = 300,
                                  .record = {5, 1, {5, 1207}, 900, false}};
    memset(state.token.secret, '1', sizeof state.token.secret - 1);
    for (uint64_t id = 1; id <= 2; id++) {
        memset(state.token.pin, (int)('a' + id), sizeof state.token.pin - 1);
        (void)witness_members_add(&state.members, id, state.token.pin);
    }
    struct witness_message m = {.request = {.question = RAFT_WITNESS_VOTE,
                                            .term = 7,
                                            .last = {6, 1300},
                                            .committed = {6, 1299}},
                                .response.record = state.record,
                                .members = state.members,
                                .text = "text"};
    if (n == 0) {
        witness_state_write(&state, to);
        to->size -= sizeof(uint32_t);
    } else if (n == 1) {
        witness_token_write(&state.token, to);
    } else if (n - 1 <= WITNESS_PONG) {
        m.type = (enum witness_message_type)(n - 1);
        witness_message_write(&m, to);
        m.type = WITNESS_REQUEST;
        witness_message_write(&m, to);
    }
    return n <= WITNESS_PONG + 1;
}
