#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real programs" tier=soak seconds=600
"""The programs of docs/reference/FILESYSTEM.md that tools_test.py lacks, with default mount options.

Each script starts in the directory $A. $B is the same directory on another mount, and $T is a local one."""

import os
import subprocess

from harness import calls, rig, tap
from harness.mount_rig import MountRig
from harness.tap import expect, test


def run(site, script, files=()):
    name, local = site.fresh(), rig.directory()
    a, b = (site.roots[mount] + name for mount in ("one", "other"))
    for leaf, value in files:
        calls.put(f"{a}/{leaf}", value)
    with open(local + "/log", "w+") as log:
        status = subprocess.call(["bash", "-exo", "pipefail", "-c", script], cwd=a, stdin=subprocess.DEVNULL, stdout=log,
                                 stderr=log, env={**os.environ, "A": a, "B": b, "T": local, "HOME": local, "LC_ALL": "C"})
        log.seek(0)
        expect(status == 0, log.read()[-2000:])


def need_root():
    if os.geteuid() != 0:
        raise tap.Skip("this program needs root")


@test(needs=["rsync", "git"])
def copying_programs_keep_hard_links(site):
    run(site, """
        mkdir $T/d tar; echo one >$T/d/a; ln $T/d/a $T/d/b
        cp -a $T/d cp; rsync -aH $T/d/ rsync; tar -C $T/d -c . | tar -C tar -x
        for d in cp rsync tar; do test $B/$d/a -ef $B/$d/b; done
        cp -al cp linked; rsync -a --link-dest=$B/cp $T/d/ $B/next; test $(stat -c %h cp/a) = 6
        git init -q cp; git -C cp add .; git -C cp -c user.name=a -c user.email=a@example.test commit -qm one
        git clone -q $B/cp $B/clone; git -C cp gc -q; git -C clone fsck""")


@test(needs=["patch", "perl", "emacs"])
def editing_programs_change_a_file(site):
    run(site, r"""
        echo one >$T/f; install -m 640 $T/f g; mv g f
        printf '1c1\n< one\n---\n> two\n' | patch $B/f; perl -pi -e s/two/three/ f
        emacs -Q --batch $B/f --eval '(progn (insert "four ") (save-buffer))'; test "$(cat f)" = 'four three'""")


@test(needs=["dotlockfile", "flock"])
def lock_files_exclude_another_mount(site):
    run(site, """
        dotlockfile -r 0 lock; if dotlockfile -r 0 $B/lock; then false; fi
        dotlockfile -u lock; dotlockfile -r 0 $B/lock
        flock f sh -c '! flock -n $B/f true'""")


@test(limit=90, needs=["gpg", "gpgconf"])
def gpg_imports_keys_concurrently(site):
    """An import that races another can fail on a local disk too. None that succeeds may be lost."""
    run(site, """
        trap 'gpgconf --kill gpg-agent' EXIT
        for i in 1 2 3 4; do gpg -q --batch --passphrase '' --quick-gen-key u$i@example.test ed25519; done
        gpg --homedir $A --no-autostart -k; homes=($A $B)
        import() { gpg --export u$i@ | gpg --homedir ${homes[i % 2]} --no-autostart --import; }
        for i in 1 2 3 4; do { import || import || import; } & jobs+=" $!"; done
        for job in $jobs; do wait $job; done
        test $(gpg --homedir $B --no-autostart -k | grep -c ^pub) = 4""")


@test(needs=["ssh", "ssh-keygen", "sshd"])
def ssh_uses_a_control_socket_and_edits_known_hosts(site):
    need_root()
    run(site, """
        ssh-keygen -q -t ed25519 -N '' -f $T/key
        echo "mount -t tmpfs none /run; mkdir /run/sshd; exec $(command -v sshd) -i -f /dev/null -h $T/key \
            -o AuthorizedKeysFile=$T/key.pub -o StrictModes=no" >$T/server
        connect() {
            ssh -F none -S $A/control -i $T/key -o "ProxyCommand=unshare -m sh -e $T/server" -o IdentityAgent=none \
                -o UserKnownHostsFile=$A/hosts -o StrictHostKeyChecking=accept-new -o BatchMode=yes "$@" host.test
        }
        connect -fNM; connect -O check; connect -O exit
        grep host.test $B/hosts; ssh-keygen -R host.test -f $B/hosts; test ! -s hosts""")


@test(needs=["inotifywait"])
def inotifywait_reports_a_write_on_another_mount(site):
    run(site, """
        exec 3< <(inotifywait -e close_write --format %f $B 2>&1); read -u 3; read -u 3
        echo one >f; test "$(cat <&3)" = f""")


@test(needs=["nginx", "curl"])
def nginx_serves_a_replaced_file(site):
    need_root()
    run(site, """
        for kind in client_body proxy fastcgi uwsgi scgi; do paths+="${kind}_temp_path $T;"; done
        echo "user root; pid $T/pid; daemon off; events {}
              http { $paths access_log off; sendfile on; server { listen unix:$T/socket; root $B; } }" >nginx.conf
        nginx -e stderr -c $B/nginx.conf & trap "kill $!; wait" EXIT
        for value in one three; do
            echo $value >f
            test $(curl -s --retry 9 --retry-all-errors --noproxy '*' --unix-socket $T/socket http://host.test/f) = $value
        done""")


@test(needs=["unison"])
def unison_synchronizes_in_both_directions(site):
    run(site, """
        export UNISON=$A/state; mkdir d $T/d; echo one >$T/d/f
        unison -batch $T/d d; echo two >>$B/d/f; unison -batch $T/d d; test "$(xargs <$T/d/f)" = 'one two'""")


@test(limit=60, needs=["dpkg", "dpkg-deb"])
def dpkg_installs_and_upgrades_a_package(site):
    need_root()
    run(site, r"""
        mkdir -p $T/p/DEBIAN var/lib/dpkg/{info,updates}; touch var/lib/dpkg/status; roots=($A $B)
        for v in 0 1; do
            printf "Package: pp\nVersion: $v\nArchitecture: all\nMaintainer: none\nDescription: test\n" >$T/p/DEBIAN/control
            echo $v >$T/p/f; dpkg-deb -b $T/p $T/p.deb; dpkg --root ${roots[v]} --log $T/dpkg.log -i $T/p.deb
        done
        test $(cat f) = 1""")


@test(needs=["useradd"])
def useradd_adds_users(site):
    need_root()
    run(site, """
        mkdir etc; touch etc/{passwd,group,shadow,gshadow,login.defs}
        useradd -l -P $A one; useradd -l -P $B two; test $(wc -l <etc/passwd) = 2""")


@test(needs=["ldconfig", "cc"])
def ldconfig_builds_and_reads_its_cache(site):
    need_root()
    run(site, """
        mkdir etc lib; echo /lib >etc/ld.so.conf; echo 'int x;' | cc -shared -xc - -Wl,-soname,libx.so.1 -o lib/libx.so.1.0
        ldconfig -r $B; ldconfig -p -C etc/ld.so.cache | grep libx.so.1""")


@test(limit=90, needs=["sqlite3"])
def sqlite_works_in_each_journal_mode(site):
    run(site, """
        insert="create table if not exists t(x); insert into t values(1)"
        for mode in delete truncate persist wal; do
            for d in $A $B $A; do
                test $(sqlite3 $d/$mode "pragma journal_mode=$mode; $insert") = $mode
            done
            test "$(sqlite3 $B/$mode 'pragma integrity_check; select count(*) from t' | xargs)" = 'ok 3'
        done""")


@test(needs=["mdb_load", "mdb_dump"])
def lmdb_is_used_by_one_mount_after_another(site):
    run(site, r"""
        printf 'a\nvalue\n' | mdb_load -T $A; printf 'b\nvalue\n' | mdb_load -T $B
        test $(mdb_dump -p $A | grep -c value) = 2""")


@test(needs=["postmap", "postconf"])
def postfix_builds_and_queries_tables(site):
    if not {b"cdb", b"lmdb"} <= set(subprocess.check_output(["postconf", "-m"]).split()):
        raise tap.Skip("postfix-cdb or postfix-lmdb is not installed")
    run(site, r"""
        export MAIL_CONFIG=$T; printf 'compatibility_level = 3.6\nmyhostname = a.example.test\n' >$T/main.cf
        touch -d '1 hour ago' $T/main.cf
        for type in hash cdb lmdb; do for value in one two; do
            echo key $value >table; postmap $type:table; test $(postmap -q key $type:$B/table) = $value
        done; done""")


@test(needs=["mmdblookup"])
def a_geoip_database_is_read(site):
    def text(value):
        return bytes([0x40 | len(value)]) + value.encode()
    # A MaxMind DB whose only node maps every address to one string.
    metadata = {"node_count": b"\xc1\1", "record_size": b"\xa1\x18", "ip_version": b"\xa1\4", "database_type": text("test"),
                "languages": b"\0\4", "binary_format_major_version": b"\xa1\2", "binary_format_minor_version": b"\xa0",
                "description": b"\xe0", "build_epoch": b"\1\2\1"}
    database = b"\0\0\x11" * 2 + bytes(16) + text("somewhere") + b"\xab\xcd\xefMaxMind.com\xe9" + b"".join(
        text(key) + value for key, value in metadata.items())
    run(site, "mmdblookup -f $B/geo -i 192.0.2.1 | grep somewhere", [("geo", database)])


if __name__ == "__main__":
    tap.main(__doc__, lambda _: MountRig({"one": "", "other": ""}))
