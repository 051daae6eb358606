#!/bin/sh
# usage: mount.sh FILE COMMAND...
# Runs COMMAND on one machine at a time. FILE, on the mount, is the lock: the process that renames its own file to
# that name, replacing nothing, holds it. The file has a lease of TTL seconds (default 10), so it goes when its holder
# dies. A holder that cannot renew the lease ends COMMAND before it expires.
set -u
lock=$1
shift
ttl=${TTL:-10}
me="$(hostname) $$"
mine=$lock.$(hostname).$$

tenths() { sleep "$((ttl * $1 / 10)).$((ttl * $1 % 10))"; }
is_ours() { [ "$(cat "$lock" 2>/dev/null)" = "$me" ]; }

# Any step may fail during an outage, even after it has taken effect.
take() {
    if ! is_ours; then
        if ! touch -c "$mine" || [ ! -s "$mine" ]; then
            # The lease comes first, so the file cannot outlive this process.
            { setfattr -n user.keelfs.ttl -v "$ttl" "$mine" && echo "$me"; } >"$mine" || return
        fi
        mv -n "$mine" "$lock" 2>/dev/null
    fi
    is_ours && touch -c "$lock" && is_ours
}

family() {
    echo "$1"
    for child in $(cat /proc/"$1"/task/*/children 2>/dev/null); do family "$child"; done
}

fence() {
    tenths 7
    trap '' TERM
    all=$(family "$job")
    kill $all
    tenths 2
    kill -KILL $all $(family "$job")
}

# Each renewal starts a timer before it is sent. If it succeeds, that timer replaces the previous one.
keep() {
    trap 'kill $timer $next; exit' TERM
    next=
    fence &
    timer=$!
    while tenths 2; do
        fence &
        next=$!
        if touch -c "$lock" && is_ours; then
            kill "$timer"
            timer=$next
        else
            kill "$next"
        fi
    done
}

[ -w "$(dirname "$lock")" ] || { echo "$0: cannot write to $(dirname "$lock")" >&2; exit 1; }
trap 'rm -f "$mine"' EXIT
trap 'exit 1' INT TERM HUP
until take; do
    inotifywait -qq -t "$((ttl / 3 + 1))" -e delete -e moved_from "$(dirname "$lock")" || [ $? = 2 ] || sleep 1
done

exec 3<&0
"$@" <&3 3<&- &
job=$!
trap 'kill $(family $job) 2>/dev/null' INT TERM HUP
keep >/dev/null 2>&1 &
keeper=$!
wait $job
status=$?
while kill -0 $job 2>/dev/null; do wait $job; done # a signal ends a wait before the job has ended
kill $keeper 2>/dev/null
if touch -c "$lock" && is_ours; then rm "$lock"; fi
exit $status
