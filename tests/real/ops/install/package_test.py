#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "package" tier=systemd seconds=600 release=every-debian
"""The Debian packages on machines of their own: installed, made a cluster, upgraded from the
last release, given certificates, a member replaced, and removed.

It takes the variable of harness/packages.py."""

import os
import re

from harness import ROOT, certs, packages, tap
from harness.fleet import Fleet
from harness.packages import current_packages, previous_packages
from harness.tap import expect, expect_equal, test
from torture.wires import Wires

MEMBERS = 3
KEYS = "ETCD_%sCERT_FILE=/etc/keelfs/member.crt\nETCD_%sKEY_FILE=/etc/keelfs/member.key\n" \
       "ETCD_%sTRUSTED_CA_FILE=/etc/keelfs/ca.crt\n"
TLS = KEYS % (("",) * 3) + KEYS % (("PEER_",) * 3)


def client_urls(number, scheme):
    address = "%s://%s:2379" % (scheme, Wires.address(number))
    return "ETCD_ADVERTISE_CLIENT_URLS=%s\nETCD_LISTEN_CLIENT_URLS=%s,http://localhost:2379\n" % (address, address)


def settings(number, peers="http", more=""):
    """The file that an administrator writes."""
    peer = "%s://%s:2380" % (peers, Wires.address(number))
    cluster = ",".join("n%d=http://%s:2380" % (n, Wires.address(n)) for n in range(1, MEMBERS + 1))
    return ("ETCD_NAME=n%d\nETCD_INITIAL_CLUSTER=%s\nETCD_INITIAL_ADVERTISE_PEER_URLS=%s\nETCD_LISTEN_PEER_URLS=%s\n"
            % (number, cluster, peer, peer)) + client_urls(number, peers) + more


def ready(m):
    state = m.run("systemctl show -P ActiveState keelfs", any_status=True).strip()
    return state == "active" and m.run("stat -f -c %T /cluster", any_status=True).startswith("fuse")


def wait_ready(m):
    try:
        tap.wait_until(lambda: ready(m), 60, "the service on %s" % m.name, pause=0.3)
    except tap.Failure:
        m.run("systemctl status keelfs; journalctl -u keelfs -n 30; stat -f /cluster", any_status=True, say=True)
        raise


def configure(m, text):
    m.put("/etc/default/keelfs", text)
    m.run("systemctl restart keelfs")
    wait_ready(m)


def members(m):
    """ID by name."""
    lines = m.run("keelfs member list").splitlines()
    return {line.split(", ")[2]: line.split(", ")[0] for line in lines}


def one_alone(m):
    m.install_packages(current_packages())
    expect_equal(m.run("systemctl is-active keelfs", any_status=True).strip(), "inactive", "the service nobody wanted")
    for page, word in (("keelfs", "snapshot save"), ("keelfs-server", "--data-dir")):
        expect(word in m.run("man %s | cat" % page), "man %s does not answer" % page)
    m.run(". /usr/share/bash-completion/completions/keelfs && complete -p keelfs")


def mounted_for_all(m):
    """Another user of the machine can see the mount, but only the service can read the data."""
    expect_equal(m.run("runuser -u nobody cat /cluster/config/timeout"), "30s\n", "the file on %s" % m.name)
    expect_equal(m.run("stat -c '%a %U' /var/lib/keelfs").strip(), "700 root", "who has the data")


def only_mounts(m, page):
    """Mounts with the /etc/fstab line from that page."""
    with open(os.path.join(ROOT, page)) as f:
        line = re.search(r"^    (.* fuse\.keelfs .*\n)", f.read(), re.M).group(1)
    m.put("/etc/fstab", line.replace("10.0.0.", "10.77.0."))
    m.run("mkdir /cluster && mount /cluster", say=True)
    expect_equal(m.run("cat /cluster/config/timeout"), "30s\n", "the file on a machine that only mounts")
    m.run("umount /cluster && rmdir /cluster && rm /etc/fstab")


def killed(m):
    m.run("kill -9 $(systemctl show -P MainPID keelfs)")
    tap.wait_until(lambda: m.run("systemctl show -P NRestarts keelfs").strip() != "0", 30, "a restart", pause=0.3)
    wait_ready(m)


def reloaded(m):
    """After a reload, a new process serves the mounts, open files stay open, and systemd supervises that process."""
    said = m.run("cd /cluster/config && exec 5<timeout && old=$(systemctl show -P MainPID keelfs) && "
                 "systemctl reload keelfs && for i in $(seq %d); do sleep 0.1; "
                 "[[ $(systemctl show -P MainPID keelfs) == $old ]] || break; done; cat <&5; "
                 "[[ $(systemctl show -P MainPID keelfs) != $old ]] && echo another" % (100 * tap.SLOW), say=True)
    expect_equal(said, "30s\nanother\n", "a file that was open")
    killed(m)


def to_tls(authority, ms):
    """As docs/operations/MANUAL-SETUP.md says: certificates first, then one address after the other."""
    for n, m in enumerate(ms, 1):
        pair = authority.pair(m.name, hosts=(Wires.address(n), "127.0.0.1", "localhost"))
        for name, path in (("ca.crt", authority.file), ("member.crt", pair.cert_file), ("member.key", pair.key_file)):
            with open(path, "rb") as f:
                m.put("/etc/keelfs/" + name, f.read())
        m.run("chown -R keelfs /etc/keelfs && chmod 600 /etc/keelfs/member.key")
    for n, m in enumerate(ms[:MEMBERS], 1):
        configure(m, settings(n, more=TLS))
    for n, m in enumerate(ms[:MEMBERS], 1):
        m.run("keelfs member update %s --peer-urls=https://%s:2380" % (members(m)[m.name], Wires.address(n)),
              say=True)
        configure(m, settings(n, "https", TLS))


def replaced(there, gone, new):
    """One member leaves, and a new machine comes, with the lines that `member add` prints."""
    leave = "keelfs member remove %s" % members(there)[gone.name]
    tap.wait_until(lambda: "removed" in there.run(leave, any_status=True, say=True), 30,  # from 5 s after a restart on
                   "the removal of a member", pause=1)
    tap.wait_until(lambda: gone.run("systemctl is-active keelfs", any_status=True).strip() == "inactive", 30,
                   "the end of the member that was removed", pause=0.3)
    address = "https://%s:2380" % Wires.address(4)
    said = there.run("keelfs member add %s --peer-urls=%s" % (new.name, address), say=True)
    lines = "".join(re.findall(r"^ETCD_.*\n", said, re.M))
    new.put("/etc/default/keelfs", lines + "ETCD_LISTEN_PEER_URLS=%s\n" % address + TLS)
    new.run("systemctl enable --now keelfs", say=True)
    wait_ready(new)


def without_mount(m):
    """A member without a mount serves clients and has no privileges."""
    m.run("install -D /usr/share/doc/keelfs-server/examples/without-mount.conf "
          "/etc/systemd/system/keelfs.service.d/without-mount.conf && systemctl daemon-reload && systemctl restart keelfs",
          say=True)
    expect_equal(m.run("keelfs get /config/timeout --print-value-only").strip(), "30s", "the key")
    expect("\nCapEff:\t0000000000000000\n" in m.run("cat /proc/$(systemctl show -P MainPID keelfs)/status"),
           "a member without mounts has rights")


def removed(m):
    expect("may not have left" in m.run("apt-get remove -y keelfs-server 2>&1", say=True), "no warning")
    m.run("test -n \"$(ls /var/lib/keelfs)\"")
    m.run("apt-get purge -y keelfs-server keelfs", say=True)
    m.run("test -e /var/lib/keelfs/store -a -e /etc/default/keelfs -a ! -e /usr/bin/keelfs -a ! -e /cluster")


def story(base, ms, fstab_page):
    old = ms[2]
    for m in (ms[0], ms[1], ms[3]):
        one_alone(m)
    old.install_packages(previous_packages(base))
    for n, m in enumerate(ms[:MEMBERS], 1):
        m.put("/etc/default/keelfs", settings(n))
        m.run("systemctl enable keelfs && systemctl start --no-block keelfs", say=True)
    for m in ms[:MEMBERS]:
        wait_ready(m)
    ms[0].run("mkdir /cluster/config && echo 30s >/cluster/config/timeout", say=True)
    mounted_for_all(ms[0])
    mounted_for_all(old)
    old.install_packages(current_packages())
    wait_ready(old)
    mounted_for_all(old)
    only_mounts(ms[3], fstab_page)
    reloaded(ms[1])
    to_tls(certs.Authority(os.path.join(base, "certs")), ms)
    replaced(ms[0], ms[1], ms[3])
    mounted_for_all(ms[3])
    without_mount(ms[3])
    ms[0].run("keelfs member list -w table", say=True)
    removed(ms[1])


@test(limit=1500, needs=("ip", "nsenter", "unshare"))
def packages_make_a_cluster(base):
    ms = Fleet(packages.system(base), "n1", "n2", "n3", "n4")
    story(base, ms, "docs/guides/REMOTE.md")


if __name__ == "__main__":
    packages.main(__doc__)
