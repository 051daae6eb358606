#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real catalogue of outages" tier=soak seconds=3600 online release=catalogue
"""A shared nginx through crashes, full disks, old images, a restore and elections."""

import os

from harness import probes, scene, tap
from harness.scene import AWAIT, CONF, PUBLISH, RESET, RESTART, START_SHARE, STOP_SHARE, scenario
from harness.tap import expect, expect_equal

RECORDS = "/var/lib/keelfs-share"


def await_installation(s, path, *machines):
    """Returns the first machine that has the file."""
    def find():
        return [m for m in machines if os.path.exists(m.path(path))]
    return tap.wait_until(find, scene.PATIENCE, "the installation of " + path, pause=0.005)[0]


@scenario()
def an_interrupted_installation_is_taken_back(s, n1, n2, n3):
    """The change works only on n1."""
    file = CONF + "/n1.conf"

    def expect_it_taken_back():
        s.expect_warning("share_held_back", n2, n3)
        s.until("the earlier files", lambda: not any(s.read(file)[1:]))
        s.expect_number()

    s.share("--restart")
    n1.must("touch /srv/only-n1; echo 'include /srv/only-n1;' >" + file)
    m = await_installation(s, file, n2, n3)
    m.close()
    m.boot()
    expect_it_taken_back()

    n1.must("echo '# again' >>" + file)
    m = await_installation(s, file, n2, n3)
    m.put(CONF + "/meanwhile.conf", "# meanwhile\n")
    m.must("systemctl kill --signal KILL keelfs-share@nginx")
    expect_it_taken_back()
    n1.must("rm " + file)
    s.expect_words(CONF + "/meanwhile.conf", "meanwhile")
    s.settle()


@scenario()
def a_machine_returns_after_a_compaction(s, n1, n2, n3):
    n1.must(f"echo '# old' >{CONF}/old.conf")
    s.share()
    n3.close()
    s.edit(n1, f"echo '# brief' >{CONF}/brief.conf; rm {CONF}/old.conf; ")
    s.expect_number(n1, n2)
    n2.must(f"rm {CONF}/brief.conf; {AWAIT} && keelfs compaction $(</cluster/.keelfs/revision)")
    n3.boot()
    s.settle()
    expect_equal(s.read(CONF + "/{old,brief}.conf"), [""] * 3)


@scenario(machines=4, members=3)
def machines_boot_without_a_network(s, n1, n2, n3, web):
    s.share()
    s.spread(n1)
    for m in n3, web:
        m.must("ip link set eth down")
        m.close()
        m.boot()
    s.expect_number(n3, web)
    s.edit(n1)
    s.expect_number(n1, n2)
    for m in n3, web:
        m.must("ip link set eth up")
    s.settle()


@scenario()
def an_old_image_is_not_taken_for_an_edit(s, n1, n2, n3):
    new = CONF + "/new.conf"
    s.share()
    # A mount over the directory shows older files with their old change times, as an image would.
    n3.must(f"cp -a /etc/nginx /srv/etc-image; cp -a {RECORDS} /srv/var-image")
    s.spread(n1, f"echo '# new' >{new}; ")
    n3.must(f"{STOP_SHARE}; mount --bind /srv/etc-image /etc/nginx; {START_SHARE}")
    s.expect_warning("share_lost_track", n3)
    s.holds("the others keep the new file", lambda: all(s.read(new)[:2]))
    n3.must(RESET)
    s.expect_words(new, "new")
    s.settle()

    n3.must(f"{STOP_SHARE}; rm -r {RECORDS}; cp -a /srv/var-image {RECORDS}")
    n1.must(f"rm {new}; {AWAIT}")
    s.eventually(n2, "test ! -e " + new)
    n3.must(START_SHARE)
    s.expect_warning("share_lost_track", n3)
    s.holds("the removed file does not return", lambda: not any(s.read(new)[:2]))
    n3.must(RESET)
    s.settle()
    expect_equal(s.read(new), [""] * 3)


@scenario(members=1)
def a_restore_rolls_no_machine_back(s, n1, n2, n3):
    """A member leaves before a restore, and then joins the share anew. Machines that only mount carry on."""
    since = CONF + "/since.conf"
    s.share()
    s.spread(n1)
    n1.must("keelfs snapshot save /root/backup")
    s.spread(n1, f"echo '# since' >{since}; ")
    n1.put("/root/recovery.key", s.fleet.recovery_key + "\n")
    n1.must("keelfs leave --force && keelfs restore /root/backup --recovery-key-file /root/recovery.key --address " +
            s.first.address)
    n1.must("test ! -e /cluster" + since)
    s.expect_warning("share_lost_track", n2, n3)
    s.holds("the newer files stay", lambda: all(s.read(since)))
    n2.must(PUBLISH)
    n1.must("keelfs share nginx --yes")
    s.expect_words(since, "since")
    s.settle()


@scenario()
def a_full_disk_or_quota_loses_nothing(s, n1, n2, n3):
    n2.must("cp -a /etc/nginx /root/files; mount -t tmpfs -o size=400k,mode=755 none /etc/nginx; cp -aT /root/files /etc/nginx")
    s.share()
    earlier = s.wanted
    n2.must("! cat /dev/zero >/etc/nginx/filler~")
    s.edit(n1)
    s.expect_number(n1, n3)
    s.expect_warning("share_stalled", n2)
    n2.must(RESTART)
    s.until("the earlier setting on n2", lambda: probes.number(n2) == earlier)
    n2.must("rm /etc/nginx/filler~")
    s.settle()

    n1.must(f"keelfs quota set /etc/ 60KiB; seq -f '# %g' 9000 >{CONF}/large.conf")
    s.expect_warning("share_stalled", n1)
    activity = probes.activity(n1)
    s.holds("the daemon is left alone", lambda: probes.activity(n1) == activity and not s.read(CONF + "/large.conf")[1])
    s.spread(n1, f"keelfs quota remove /etc/; rm {CONF}/large.conf; ")

    n3.must(f"mount -o remount,bind,ro /cluster; echo '# mine' >{CONF}/mine.conf")
    s.edit(n1)
    s.expect_number()
    s.expect_warning("share_stalled", n3)
    n3.must(f"grep mine {CONF}/mine.conf")


@scenario()
def a_service_restarts_while_its_member_has_no_space(s, n1, n2, n3):
    s.share()
    n2.must("""set -e; systemctl stop keelfs; cp -a /var/lib/keelfs /root/data
        mount -t tmpfs -o size=200m,mode=700 none /var/lib/keelfs; cp -aT /root/data /var/lib/keelfs; systemctl start keelfs""")
    s.settle()
    n2.must("! cat /dev/zero >/var/lib/keelfs/filler")
    n3.attempt("for i in {1..90}; do head -c 1000000 /dev/urandom >/cluster/bulk || break; done")
    s.until("a warning on n2", n2.warnings)
    n2.must(RESTART)
    s.expect_number(n2)
    n2.must("rm /var/lib/keelfs/filler")
    s.edit(n1)
    s.expect_number()


@scenario()
def standbys_and_stopped_machines_follow(s, n1, n2, n3):
    def expect_one_daemon():
        s.until("one daemon with the last setting", lambda: [n for n in s.fleet.numbers() if n] == [s.wanted])

    s.share()
    for m in s.all:
        m.must("keelfs enable election nginx")
    expect_one_daemon()
    standby, other = (m for m in s.all if probes.number(m) is None)
    s.edit(standby)
    expect_one_daemon()
    s.expect_words("$file", "%d;" % s.wanted)

    standby.must("spoil")
    s.expect_warning("share_held_back", other)
    expect_one_daemon()
    other.must("nginx -t")
    s.edit(standby, "mend; ")
    expect_one_daemon()
    s.expect_words("$file", "%d;" % s.wanted)
    s.until("the end of all warnings", lambda: not any(s.fleet.warnings()))

    s.each(lambda m: m.must("keelfs disable election nginx; systemctl stop nginx"))
    s.edit(standby)
    s.expect_words("$file", "%d;" % s.wanted)
    expect(not any(s.fleet.numbers()), "a stopped daemon was started")


if __name__ == "__main__":
    scene.main(__doc__)
