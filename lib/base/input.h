/* Reading a user's file or standard input in bounded memory. */
#ifndef LIB_BASE_INPUT_H
#define LIB_BASE_INPUT_H

#include <stdio.h>

#include "lib/base/buf.h"
#include "lib/base/fault.h"

/* Reads a whole file, which may be a pipe, into an empty buffer.  `what` names
 * its role in messages ("certificate").  The caller frees *to in every case.
 *
 *   ST_INVALID  it has more than size_max bytes
 *   others      it cannot be read                                          */
enum status input_read_file(const char *path, const char *what, size_t size_max,
                            struct buf *to, struct fault *reterr) MUST_USE;

/* Replaces the contents of *to with the next line, without its LF.
 *
 *   ST_NOT_FOUND  the input ended first; *to has the bytes before the end
 *   ST_TOO_LARGE  the line has more than size_max bytes                    */
enum status input_read_line(FILE *from, size_t size_max,
                            struct buf *to) MUST_USE;

#endif
