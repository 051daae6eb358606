#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real catalogue of editing" tier=soak seconds=3600 online release=catalogue
"""People and tools edit a shared /etc/nginx as they would on a plain disk, and no edit is lost."""

import time

from harness import scene
from harness.scene import AWAIT, CONF, PUBLISH, RESET, RESTART, scenario
from harness.tap import expect, expect_equal

NEW_PAIR = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=x -keyout /root/key -out /root/cert"
# The owner may write, and the user 33 may read.
GIVE_ACL = r"""python3 -c 'import os, struct
entries = (1, 6, -1), (2, 4, 33), (4, 0, -1), (16, 4, -1), (32, 0, -1)
os.setxattr("/etc/nginx/acl", "system.posix_acl_access", b"\2\0\0\0" + b"".join(struct.pack("<HHi", *e) for e in entries))'"""
AS_WWW = "setpriv --reuid www-data --regid www-data --clear-groups "


@scenario()
def two_editors_are_merged_or_reported(s, n1, n2, n3):
    n1.must(f"cd {CONF}; seq -f '# line%g' 9 >f.conf; echo '# 0' >g.conf")
    s.share()
    n1.must(f"cd {CONF}; echo '# a' >>f.conf; echo '# x' >x.conf")
    n2.must(f"cd {CONF}; echo '# b' >>f.conf; echo '# y' >y.conf")
    s.expect_words(CONF + "/[fxy].conf", "a", "b", "x", "y")
    s.settle()

    n3.must(f"ip link set eth down; cd {CONF}; sed -i s/line2/three/ f.conf; echo '# mine' >g.conf")
    n1.must(f"cd {CONF}; sed -i s/line7/one/ f.conf; echo '# theirs' >g.conf")
    s.eventually(n2, f"grep theirs {CONF}/g.conf")
    n3.must("ip link set eth up")
    s.expect_words(CONF + "/f.conf", "one", "three")
    s.expect_warning("share_conflict", n3)
    expect_equal(s.read(CONF + "/g.conf"), ["# theirs", "# theirs", "# mine"])
    n3.must(PUBLISH)
    s.expect_words(CONF + "/[fg].conf", "mine", "one", "three")
    s.settle()


@scenario()
def survivors_are_edited_while_a_typo_stands(s, n1, n2, n3):
    file = CONF + "/f.conf"
    n1.must("seq -f '# line%g' 9 >" + file)
    s.share("--restart")
    n1.must(r"printf '# work\nservr { }\n' >>" + file)
    s.expect_warning("share_held_back", *s.all)
    s.edit(n2)
    s.expect_number(n2, n3)
    n2.must("sed -i s/line2/two/ " + file)
    s.eventually(n3, "grep two " + file)
    for m in n2, n3:
        m.must("! journalctl -q -u nginx | grep 'Failed with'")
    n1.must(f"grep work {file} && sed -i /servr/d {file}")
    s.expect_words(file, "work", "two")
    s.settle()

    source = f"/cluster{CONF}/web.conf"
    n3.must("echo 'servr { }' >" + source)
    s.expect_warning("share_held_back", *s.all)
    s.expect_number()
    expect_equal(s.read(CONF + "/web.conf"), [""] * 3, "the typo on the disks")
    n2.must("keelfs undo %s %s --yes" % (source, n2.must("keelfs changes --limit 1 " + source).split()[0]))
    s.settle()


@scenario()
def a_playbook_runs_on_all_machines_at_once(s, n1, n2, n3):
    file = CONF + "/f.conf"

    def task(script):
        s.each(lambda m: m.must("sleep 0.%d; %s" % (2 * s.all.index(m), script)))
        time.sleep(1.5)

    def add_line(word):
        task(f"grep -qx '# {word}' {file} || sed -i '$a # {word}' {file}")

    n1.must("seq -f '# line%g' 5 >" + file)
    s.share()
    add_line("a")
    task("sed -i 's/^# a$/# b/' " + file)
    add_line("c")
    task(f"echo '# g' >/tmp/g; mv /tmp/g {CONF}/g.conf")
    add_line("d")
    s.wanted = s.highest = 110
    task("edit 110")
    s.settle()
    s.expect_words(CONF + "/[fg].conf", "b", "c", "d", "g")
    expect("# a" not in s.read(file)[0], "an intermediate version has returned")

    task(f'echo "# $(hostname)" >/tmp/h; mv /tmp/h {CONF}/host.conf')
    s.until("two conflicts", lambda: sum("share_conflict" in found for found in s.fleet.warnings()) == 2)
    s.each(lambda m: m.must("keelfs share nginx --ignore host.conf"))
    s.spread(n3)
    expect_equal(s.read(CONF + "/host.conf"), ["# n1", "# n2", "# n3"])


@scenario()
def restarts_by_hand_and_slow_writers_lose_nothing(s, n1, n2, n3):
    n1.must(f"cd {CONF}; echo '# old' | tee slow.conf >open.conf")
    s.share()
    s.edit(n1)
    n1.must("sleep 2.5; systemctl stop nginx; sleep 0.7; systemctl start nginx")
    s.settle()

    seen = set()
    n1.run(f"(sleep 11; echo '# new') >{CONF}/slow.conf 2>&1 &")
    s.until("the slow output", lambda: seen.add(n2.must(f"cat {CONF}/slow.conf")) or "# new" in seen)
    expect("" not in seen, "the empty file has spread")

    n2.run(f"(sleep 13; echo '# late') >>{CONF}/open.conf 2>&1 &")
    n1.must(f"sed -i '1i # first' {CONF}/open.conf")
    s.expect_words(CONF + "/open.conf", "first", "late")
    s.settle()


@scenario()
def a_key_pair_travels_whole_and_rights_survive(s, n1, n2, n3):
    n1.must(f"""{NEW_PAIR}; cd /etc/nginx; cp /root/cert /root/key .
        echo 'server {{ listen 8443 ssl; ssl_certificate cert; ssl_certificate_key key; }}' >conf.d/tls.conf
        install -d -m 2750 -g www-data sgid; install -m 600 /dev/null acl; echo old >acl""")
    s.share()
    n1.must(NEW_PAIR + "; cp /root/cert /etc/nginx")
    s.holds("n2 has a matching pair", lambda: n2.attempt("nginx -t")[0] == 0)
    n1.must("cp /root/key /etc/nginx")
    s.expect_words("/etc/nginx/{cert,key}")
    s.settle()

    n2.must(GIVE_ACL + "; " + AWAIT)
    n1.must("""set -e; cd /etc/nginx; useradd only1; echo new >>acl; echo z >z-source; sleep 0.1; echo a >a-map; echo s >sgid/f
        install -o only1 -m 600 /dev/null only1; install -m 4755 /bin/true suid""")
    s.expect_words("/etc/nginx/{acl,sgid/f,a-map}", "new", "s", "a")
    s.eventually(n2, "test -e /etc/nginx/suid")
    s.expect_warning("share_not_carried", n1)
    n1.must("chmod u-s /etc/nginx/suid")
    n1.must("! setpriv --reuid nobody --regid 0 --clear-groups cat /etc/nginx/acl")
    n2.must(AS_WWW + "cat /etc/nginx/acl")
    n2.must("cd /etc/nginx; [[ ! a-map -ot z-source && ! -u suid ]]")
    expect_equal(n2.must("stat -c '%a %G' /etc/nginx/sgid{,/f}"), "2750 www-data\n644 www-data")

    s.edit(n2)  # which lacks the account only1
    s.expect_number()
    s.each(lambda m: m.must(AWAIT))
    expect_equal(n1.must("stat -c %U /etc/nginx/only1"), "only1")
    last = n1.must("keelfs changes /cluster/etc/nginx --limit 1")
    s.holds("nothing more is published", lambda: n1.must("keelfs changes /cluster/etc/nginx --limit 1") == last)


@scenario()
def accidents_stay_on_their_machine(s, n1, n2, n3):
    s.share()
    n1.must("rm -r /etc/nginx/*")
    s.expect_warning("share_lost_track", n1)
    n2.must(RESTART)
    s.expect_number(n2)
    n1.must(RESET)
    s.expect_words("/etc/nginx/nginx.conf")
    s.settle()

    n2.must("mv /etc/nginx /etc/nginx.old")
    s.expect_warning("share_lost_track", n2)
    n1.must("nginx -t")
    n2.must("cp -a /etc/nginx.old /etc/nginx")
    s.settle()  # an exact copy is followed, but not one that has an edit already
    s.spread(n2)

    s.each(lambda m: m.must("mkdir /etc/nginx/.git; hostname >/etc/nginx/.git/index"))
    n1.must("cp -a $file /root/commit")
    committed = s.wanted
    s.spread(n3)
    n1.must("rm $file; cp /root/commit $file")
    s.wanted = committed
    s.settle()
    expect_equal(s.read("/etc/nginx/.git/index"), ["n1", "n2", "n3"])


@scenario()
def a_share_takes_more_paths_and_containers_follow_directories(s, n1, n2, n3):
    inside = "nsenter -m -t $(systemctl show -P MainPID box) "
    n1.must(f"echo '# old' >{CONF}/one.conf; mkdir -p /etc/letsencrypt/live")
    s.share()
    for m in s.all:
        m.must("keelfs share nginx --directory /etc/letsencrypt --yes")
    n2.must("! keelfs share dbus --directory /etc/letsencrypt/.. --yes")
    n2.must(f"""mkdir /srv/dir; touch /srv/file
        systemd-run -u box -p Type=exec -p BindPaths='/etc/nginx:/srv/dir {CONF}/one.conf:/srv/file' sleep 1d""")
    n1.must(f"echo '# new' >>{CONF}/one.conf; echo renewed >/etc/letsencrypt/live/cert")
    s.expect_words(f"{CONF}/one.conf /etc/letsencrypt/live/cert", "new", "renewed")
    n2.must(inside + "grep new /srv/dir/conf.d/one.conf")
    s.expect_warning("share_stale_mount", n2)
    n2.must("systemctl stop box")
    n1.must("systemctl restart keelfs")
    s.spread(n1)


@scenario()
def root_follows_no_link_of_the_daemon(s, n1, n2, n3):
    look = "ls -lAR --full-time /srv/private; cat /srv/private/*"
    s.each(lambda m: m.must("mkdir -m 700 /srv/private; echo '# SECRET' >/srv/private/key"))
    n1.must("install -d -o www-data /etc/nginx/own{,/sub,/other}; echo 1 >/etc/nginx/own/sub/key")
    s.share()
    before = s.each(lambda m: m.must(look))

    def is_untouched():
        return s.each(lambda m: m.must(look)) == before

    n2.must(AS_WWW + "sh -ec 'cd /etc/nginx/own; rm -rf sub; ln -s /srv/private sub'")
    n1.must(AS_WWW + "sh -ec 'cd /etc/nginx/own/sub; echo planted >new; rm -f key; echo planted >key'")
    s.until("a conflict", lambda: any("share_conflict" in found for found in s.fleet.warnings()))
    n3.must(AS_WWW + "sh -ec 'echo planted >/etc/nginx/own/other/new'")
    n3.must("cd /cluster/etc/nginx/own; rm -r other; ln -s /srv/private other")
    s.expect_warning("share_conflict", n3)
    s.holds("the private directory is untouched", is_untouched)
    expect("SECRET" not in n1.must("keelfs changes --diff /cluster/etc/nginx"), "the private file is in the history")


if __name__ == "__main__":
    scene.main(__doc__)
