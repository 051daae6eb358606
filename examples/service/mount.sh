#!/bin/sh
# usage: mount.sh register DIRECTORY NAME ADDRESS   until it is ended: then NAME goes
#        mount.sh watch DIRECTORY                   who is there, and who comes and goes
# Service registration and discovery with a file each, on the mount.
set -u
dir=$2
[ -d "$dir" ] || { echo "$0: $dir is not a directory" >&2; exit 1; }

register() {
    ttl=${TTL:-10}
    # Any step may fail during an outage, and is then repeated.
    while true; do
        # touch renews the lease. With -c, it does not create a file that has expired.
        if ! touch -c "$dir/$1" || [ "$(cat "$dir/$1" 2>/dev/null)" != "$2" ] ||
            ! getfattr -n user.keelfs.ttl "$dir/$1" >/dev/null 2>&1; then
            # The file has a hidden name until it has its lease and its contents.
            { setfattr -n user.keelfs.ttl -v "$ttl" "$dir/.$1" && echo "$2"; } >"$dir/.$1" && mv "$dir/.$1" "$dir/$1"
        fi
        sleep "$((ttl / 4)).3"
    done
}

watch() {
    # What is there is read once the watch stands: nothing is missed between.
    inotifywait -m -e close_write -e moved_to -e delete --format '%e %f' "$dir" 2>&1 |
        while read -r event name; do
            case $event in
            Watches) for f in "$dir"/*; do [ -e "$f" ] && echo "up ${f##*/} $(cat "$f")"; done ;;
            DELETE) case $name in .*) ;; *) echo "down $name" ;; esac ;;
            CLOSE_WRITE* | MOVED_TO*) case $name in .*) ;; *) echo "up $name $(cat "$dir/$name")" ;; esac ;;
            esac
        done
}

case $1 in
register) register "$3" "$4" ;;
watch) watch ;;
esac
