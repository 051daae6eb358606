#!/bin/sh
# A command for `keelfs render` (docs/guides/DISCOVERY.md): prints a section of haproxy's configuration.
# It leaves out each key that is not an IP address with a port, and `jq -e` fails if none is left.
printf 'listen web\n  bind :80\n  option redispatch\n'
jq -er 'def upto($max): test("\\A(0|[1-9][0-9]{0,4})\\z") and tonumber <= $max;
    def ipv4: split(".") | length == 4 and all(upto(255));
    def ipv6: test("\\A\\[.+\\]\\z") and (.[1:-1] | split("::") | length as $parts | map(split(":")) | add
        | all(test("\\A[0-9a-fA-F]{1,4}\\z")) and ($parts == 1 and length == 8 or $parts == 2 and length < 8));
    .[] | .value |= gsub("\\A[\\s\ufeff]+|\\s+\\z"; "") | select(.name | test("\\A[-._A-Za-z0-9]+\\z"))
    | select(.value | capture("\\A(?<host>.+):(?<port>[1-9][0-9]*)\\z") | (.host | ipv4 or ipv6) and (.port | upto(65535)))
    | "  server \(.name) \(.value) check"'
