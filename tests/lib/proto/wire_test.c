/* Reading protobuf fields from a table. */

#include "lib/proto/wire.h"
#include "tests/support/test.h"

TEST(wire, a_slot_gets_the_last_value_of_its_wire_type)
{
    struct buf b = {0};
    int64_t number = 0;
    uint32_t absent = 7;
    bool flag = false;
    struct bytes text = BYTES_NONE;
    wire_add_number(&b, 1, 5);
    wire_add_text(&b, 1000, "a");
    wire_add_number(&b, 1, UINT64_MAX);
    wire_add_text(&b, 1, "b");
    wire_add_number(&b, 1000, 1);
    wire_add_number(&b, 3, 256);
    wire_add_number(&b, 4, 1);
    EXPECT(WIRE_READ(buf_bytes(&b), SLOT(1, number), SLOT(2, absent),
                     SLOT(3, flag), SLOT(1000, text)));
    EXPECT(number == -1 && absent == 7 && flag);
    EXPECT(bytes_equal(text, bytes_of("a")));
    b.size--;
    EXPECT(!WIRE_READ(buf_bytes(&b), SLOT(1, number)));
    buf_fini(&b);
}

TEST(wire, an_empty_field_differs_from_an_absent_one)
{
    struct buf b = {0};
    wire_add_element(&b, 1, BYTES_NONE);
    EXPECT(wire_bytes(buf_bytes(&b), 1).data != NULL);
    EXPECT(wire_bytes(buf_bytes(&b), 2).data == NULL);
    buf_fini(&b);
}
