/* Converts between protobuf-c's byte strings and ours, without copying. */
#ifndef CMD_CTL_BINARY_DATA_H
#define CMD_CTL_BINARY_DATA_H

#include <protobuf-c/protobuf-c.h>

#include "lib/base/bytes.h"

static inline struct bytes bytes_in(ProtobufCBinaryData data)
{
    return (struct bytes){data.data, data.len};
}

static inline ProtobufCBinaryData data_of(struct bytes b)
{
    return (ProtobufCBinaryData){b.size, (uint8_t *)(uintptr_t)b.data};
}

#endif
