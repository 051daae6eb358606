#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "units" tier=systemd seconds=600
"""The packaged units under a real systemd: docs/operations/OUTAGES.md and docs/guides/SERVICES.md. The output is a
transcript.

It takes the variable of harness/packages.py."""

import pathlib
import subprocess
import time

from harness import ROOT, packages, tap
from harness.fleet import Fleet
from harness.packages import NEEDS, current_packages, previous_packages
from harness.tap import expect, expect_equal, test
from harness.transcripts import TOKEN, is_so, steps_between
from torture.wires import Wires

ROUNDS = 20

# Changes files until it is told to stop. Most are written once, so that no later event can make up for a lost one.
WRITER = r"""cd /cluster/data
retry() { until "$@" 2>>/run/writer.errors; do sleep 0.2; done; }
put() { cp /run/value "$1"; }
replace() { put "$1.new" && mv "$1.new" "$1"; }
n=0
until [ -e /run/stop ]; do
    n=$((n + 1)) dir=$HOSTNAME/$((n / 10))
    echo $n >/run/value
    retry mkdir -p $dir
    retry put $dir/$n
    retry replace $HOSTNAME/newest
    ((n % 3)) || retry rm -f $HOSTNAME/$(((n - 2) / 10))/$((n - 2))
    sleep 0.8
done
echo $n >/run/written
"""

# Keeps a copy up to date by copying only what each event names. The exception is a new directory for which inotifywait
# reports a call that a kill has aborted. It does not retry, so that directory gets its own inotifywait and is copied again.
WATCHER = r"""mkdir /run/copy && cd /cluster/data
copy() {
    if said=$(cp -rT "$1" "/run/copy/$1" 2>&1); then return; fi
    [[ $said != *"cannot stat '$1': No such file"* ]] || { rm -rf "/run/copy/$1"; return; }
    echo "$said" | grep -vE 'No such file|replaced while being copied' >>/run/watcher.errors
    return 1
}
watch() {
    inotifywait -mr -e close_write,create,delete,move --format '%e %w%f' "$1" 2>&1 | while read -r line; do
        case $line in
        "Setting up watches."*) ;;
        "Watches established.") echo "WATCHED $1" ;;
        *": "*) echo "$line" >>/run/watcher.errors ;;
        *) echo "$line" ;;
        esac
        if [[ $line =~ (\./[^/]+/[0-9]+)/?": Software caused connection abort" ]]; then watch "${BASH_REMATCH[1]}/" & fi
    done
}
watch . | tee /run/events | while read -r events path; do
    case $events in
    CREATE) continue ;;
    WATCHED) rm -f "/run/copy/$path"/* ;;
    esac
    until copy "$path"; do sleep 0.2; done
done
"""

# As in a container, the bind mount is private, and it is the only way to the files.
CONTAINER = r"""mount --bind /cluster/data /srv && umount -l /cluster || exit
while :; do
    cat /srv/n1/newest >/run/container.new 2>>/run/container.errors && mv /run/container.new /run/container.read
    sleep 0.2
done
"""

# A network that comes up only after the mount.
NETWORK = """[Unit]
Before=network.target
Wants=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'until test -e /cluster/conf; do sleep 0.2; done'
ExecStop=-sh -c 'systemctl is-active keelfs keelfs-mount | sort -u >/root/at-stop'
[Install]
WantedBy=multi-user.target
"""


# --- machines ---

def unit_of(m):
    return "keelfs-mount" if m.name == "web" else "keelfs"


def join_to_mount(web, member):
    web.say(member.invitation(" --mount-only --prefix /") + " --mount-options cache_dir=/var/cache/keelfs")


def mount_id(m, path="/cluster"):
    return m.run("findmnt -Cno ID,MAJ:MIN -M " + path)


def section(title):
    tap.note("=== " + title)


def serves(m, text):
    m.eventually("curl -s localhost:8080 | grep -x %s" % text)


def set_page(m, text, file="conf.d/hello.conf"):
    m.say(r"""echo 'server { listen 8080; return 200 "%s\n"; }' >/etc/nginx/%s""" % (text, file))


# --- restarts ---

def start_load(ms):
    """The writers start last, because inotifywait can miss a directory that is created while it starts."""
    for m in ms:
        for name, script in (("writer", WRITER), ("watcher", WATCHER), ("container", CONTAINER)):
            m.put("/root/" + name, script)
        m.say("systemd-run -q -u watcher bash /root/watcher && "
              "systemd-run -q -u container unshare --mount --propagation private --pid --fork bash /root/container")
        m.eventually("test -e /run/copy/n1/newest -a -e /run/container.read")
    for m in ms:
        m.say("systemd-run -q -u writer bash /root/writer")


def errors(m):
    return m.say("cd /run && grep . writer.errors watcher.errors container.errors; true")


def container_reads(m):
    m.run("rm /run/container.read")
    m.eventually("test -e /run/container.read")


def interrupt(ms, command):
    """Runs the command on each machine in turn, and changes nginx's page on another machine meanwhile."""
    for n in range(ROUNDS):
        m, other = ms[n % len(ms)], ms[(n + 1) % len(ms)]
        old, page = m.main_pid(unit_of(m)), "%s%d" % (command.split()[1], n)
        other.put("/run/page", 'server { listen 8080; return 200 "%s\\n"; }\n' % page)
        other.run("systemd-run -q sh -c 'until cp /run/page /etc/nginx/conf.d/hello.conf; do sleep 0.2; done'")
        m.say("%s %s" % (command, unit_of(m)))
        tap.wait_until(lambda: m.main_pid(unit_of(m)) not in (old, "0"), 60, "a new process", pause=0.2)
        m.eventually("systemctl is-active " + unit_of(m))
        container_reads(m)
        for each in ms:
            serves(each, page)


@test(limit=2400, needs=NEEDS, soak="takes minutes")
def watchers_and_containers_outlive_restarts_kills_and_upgrades(base):
    previous = previous_packages(base)
    n1, n2, n3, web = ms = Fleet(packages.system(base), "n1", "n2", "n3", "web")
    members = ms[:3]

    section("a cluster of the previous release, under load")
    for m in ms:
        m.install_packages(previous)
    ms.form_cluster(3)
    join_to_mount(web, n1)
    for version in (current_packages(), previous):  # a member can go back until all have been upgraded
        expect("keelfs: " not in n1.install_packages(version), "the installation reported a problem")
    n1.eventually("mkdir -p /cluster/data/{n1,n2,n3,web} && echo 0 >/cluster/data/n1/newest")
    start_load(members)
    mounts = [mount_id(m) for m in members]

    section("the upgrade keeps the members' mounts")
    expect("keelfs: " not in web.install_packages(current_packages()), "the upgrade reported a problem")
    for m in members:
        expect("keelfs: " not in m.install_packages(current_packages()), "the upgrade reported a problem")
        m.say("cmp /usr/bin/keelfs /proc/$(systemctl show -P MainPID keelfs)/exe")
        container_reads(m)
    for m in members:
        m.run("systemctl kill -s STOP writer")
    start_load([web])
    for m in members:
        m.run("systemctl kill -s CONT writer")
    mounts.append(mount_id(web))
    for m in ms:
        m.say("systemctl -q enable --now keelfs-share@nginx")

    section("%d restarts" % ROUNDS)
    interrupt(ms, "systemctl restart")
    section("a package upgrade")
    for m in ms:
        old = m.main_pid(unit_of(m))
        expect("keelfs: " not in m.install_packages(current_packages()), "the upgrade reported a problem")
        expect(m.main_pid(unit_of(m)) != old, "the upgrade did not restart the service")
        container_reads(m)
    for m in ms:
        expect_equal(errors(m), "", "errors on " + m.name)
    section("%d kills" % ROUNDS)
    interrupt(ms, "systemctl kill -s KILL --kill-whom=main")

    section("every watcher's copy is complete, and no program saw ENOTCONN")
    for m in ms:
        m.run("touch /run/stop")
    written = [int(m.eventually("grep . /run/written")) for m in ms]
    expect(min(written) > ROUNDS, "the writers made only %s rounds" % written)
    for m, mount in zip(ms, mounts):
        try:
            m.eventually("diff -r /cluster/data /run/copy && find /run/copy -type f | wc -l", 180)
        except tap.Failure:
            m.run("diff -r /cluster/data /run/copy; tail /run/*.errors /run/events; systemctl status watcher",
                  any_status=True, say=True)
            raise
        m.eventually("grep -x %d /run/container.read" % written[0])
        expect("not connected" not in errors(m), "a program on %s saw ENOTCONN" % m.name)
        expect_equal(mount_id(m), mount, "the mount of " + m.name)


# --- stops and failures ---

def is_bare(m, path="/cluster"):
    m.eventually("! findmnt -C -M " + path)
    m.say("! touch %s/file" % path, "Operation not permitted")


def is_ordinary(m, path="/cluster"):
    m.say("touch {0}/file && rm {0}/file && ! findmnt {0}".format(path))


def break_start(m):
    """Restarts the service with a program that fails, and starts a call that then waits."""
    unit = unit_of(m)
    m.put("/run/systemd/system/%s.service.d/broken.conf" % unit, "[Service]\nExecStart=\nExecStart=/bin/false\n")
    m.say("systemctl daemon-reload && ! systemctl restart %s" % unit)
    m.say("rm -f /root/call; systemd-run -q -p DefaultDependencies=no sh -c 'cat /cluster/.keelfs/health >/root/call 2>&1'")
    m.eventually("test $(systemctl show -P NRestarts %s) -ge 3" % unit)
    expect_equal(m.run("cat /root/call"), "", "the output of the waiting call")


def repair_start(m):
    m.say("rm -r /run/systemd/system/%s.service.d && systemctl daemon-reload" % unit_of(m))


def is_released(m, limit=30):
    m.eventually("grep -E 'not connected|connection abort' /root/call", limit)


def is_mounted(m):
    m.eventually("systemctl is-active %s && grep -x one /cluster/conf" % unit_of(m))


@test(limit=1500, needs=NEEDS, soak="takes minutes")
def no_call_waits_for_ever_and_the_bare_mount_point_refuses_writes(base):
    n1, web = ms = Fleet(packages.system(base), "n1", "web")
    for m in ms:
        m.install_packages(current_packages())
    n1.say("keelfs init --tokens 0 && echo one >/cluster/conf")
    join_to_mount(web, n1)

    for m in ms:
        unit = unit_of(m)
        section(unit + ": a stop has unmounted when it returns")
        m.say("cd /cluster && systemctl stop %s && ! findmnt -C -M /cluster" % unit)
        is_bare(m)
        m.eventually("! systemctl is-active keelfs-guard@" + unit)
        m.say("systemctl start " + unit)

        section(unit + ": a call waits until a failing start is repaired")
        mount = mount_id(m)
        break_start(m)
        repair_start(m)
        m.eventually("grep . /root/call")
        is_mounted(m)
        m.say("! grep cat: /root/call")
        expect_equal(mount_id(m), mount, "the mount")

        section(unit + ": a stop releases a waiting call")
        break_start(m)
        m.say("systemctl stop " + unit)
        is_released(m)
        is_bare(m)
        repair_start(m)
        m.say("systemctl start " + unit)

    section("a start that fails for a minute releases a waiting call, and the service keeps trying")
    began = time.monotonic()
    for m in ms:
        break_start(m)
    n1.say("! timeout 5 systemd-run --path-property=PathChanged=/cluster/conf true")  # now systemd waits too
    n1.say("timeout 3 systemctl is-system-running; test $? = 124")
    for m in ms:
        is_released(m, 90)
        expect(time.monotonic() - began > 55, "the call was released early")
        is_bare(m)
    tap.expect_timely(time.monotonic() - began < 90, "the calls were released late")
    for m in ms:
        repair_start(m)
        is_mounted(m)

    section("a shutdown releases a call that would delay it")
    for m in reversed(ms):
        m.put("/root/wait", "until grep . /root/call >/root/stop; do sleep 0.2; done\n")
        m.say("systemd-run -q -p After=%s.service -p RemainAfterExit=yes -p ExecStop='sh /root/wait' true" % unit_of(m))
        break_start(m)
        m.shut_down()
        m.boot()
        m.say("cat /root/stop && grep -qE 'not connected|connection abort' /root/stop")
        is_mounted(m)

    section("the mount comes before the network, and goes before it")
    for m in reversed(ms):
        m.put("/etc/systemd/system/late-network.service", NETWORK)
        m.say("systemctl -q enable late-network")
        m.reboot()
        m.await_boot()
        m.say("systemd-run -q -p After=%s.service -p RemainAfterExit=yes -p ExecStop='sleep 3' true" % unit_of(m))
        m.reboot()
        is_mounted(m)
        expect_equal(m.say("cat /root/at-stop"), "inactive\n", "the service when the network stopped")

    section("invalid settings unmount, and a former mount point is an ordinary directory")
    for before in ("true", "systemctl stop keelfs-guard@keelfs"):  # the guard may still be starting, as after a boot
        n1.say(": >/etc/default/keelfs && systemctl start keelfs keelfs-guard@keelfs")
        n1.put("/run/systemd/system/keelfs-guard@keelfs.service.d/slow.conf",
               "[Service]\nExecStart=\nExecStart=sh -c 'sleep 5; exec keelfs guard run keelfs.service'\n")
        n1.say("systemctl daemon-reload && " + before)
        n1.say("echo KEELFS_MOUNT_OPTIONS=wrong >/etc/default/keelfs && ! systemctl restart keelfs")
        is_bare(n1)
        n1.say("rm -r /run/systemd/system/keelfs-guard@keelfs.service.d && systemctl daemon-reload")
    n1.say("mkdir /full && touch /full/file && echo KEELFS_MOUNT=/cluster:/srv/new/:/full >/etc/default/keelfs && "
           "systemctl start keelfs && cat /srv/new/conf", "one")
    n1.say("journalctl -o cat -u keelfs | grep \"'/full' immutable\"", "not empty")
    n1.say(": >/etc/default/keelfs && systemctl restart keelfs")
    is_ordinary(n1, "/srv/new")
    is_ordinary(n1, "/full")

    section("leaving and purging undo the protection")
    web.say("systemctl -q enable --now keelfs-share@nginx && keelfs leave && systemctl restart nginx")
    is_ordinary(web)
    expect_equal(web.say("find /etc/systemd /var/lib -maxdepth 3 -name 'keelfs-[gs]*'").strip(), "/var/lib/keelfs-share",
                 "what remains, for a later join")
    n1.say("systemctl reset-failed && systemctl start keelfs && systemctl -q enable --now keelfs-share@nginx")
    n1.say("dpkg -P keelfs-server keelfs && test ! -e /cluster && systemctl restart nginx")
    expect_equal(n1.say("findmnt -t fuse.keelfs; find /etc /var/lib -name 'keelfs[-.]*'; "
                        "systemctl -q list-units 'keelfs*'"), "", "what remains")


# --- the manual ---

def follow(steps, ms, tokens):
    for step in steps:
        m, = (m for m in ms if m.name == step.where)
        command = TOKEN.sub(lambda _: tokens.pop(0), step.command).replace("10.0.0.", "10.77.0.")
        printed = m.run(command, say=True)
        tokens.extend(dict.fromkeys(TOKEN.findall(printed)))
        lines = printed.replace("10.77.0.", "10.0.0.").splitlines()
        expect(step.hidden or is_so(step.printed, lines),
               "'%s' printed something else than %s" % (command, step.printed))


def in_network(m, command):
    tap.note("(%s: %s)" % (m.name, command))
    subprocess.run([*m.wrap, *command.split()], check=True)


@test(limit=1500, needs=NEEDS, soak="takes minutes")
def a_shared_configuration_reloads_and_boots_in_any_order(base):
    n1, n2, n3, web = ms = Fleet(packages.system(base), "n1", "n2", "n3", "web")
    for m in ms:
        m.install_packages(current_packages())
    steps = steps_between(pathlib.Path(ROOT, "docs/guides/SERVICES.md").read_text(), stop="Change it")
    follow([step for step in steps if "--directory" not in step.command], ms, [])  # web can have only /etc/nginx
    set_page(n2, "hello")
    for m in n1, n2, n3:
        serves(m, "hello")

    section("a mount-only machine with its own prefix")
    web.say(n1.invitation(" --mount-only --prefix /etc/nginx/") + " --mount-options cache_dir=/var/cache/keelfs")
    web.say("keelfs share nginx --check 'nginx -t' --yes", "Source:    /cluster\n")
    serves(web, "hello")

    section("a new subdirectory, a burst of saves, and a mistake")
    n1.say("mkdir -p /etc/nginx/a/b && mv /etc/nginx/conf.d/hello.conf /etc/nginx/a/b && "
           "ln -s ../a/b/hello.conf /etc/nginx/conf.d")
    n2.eventually("test -L /etc/nginx/conf.d/hello.conf")
    set_page(n2, "deep", "a/b/hello.conf")
    for m in ms:
        serves(m, "deep")
    n3.say("for n in $(seq 40); do sed -i \"s/200 .*;/200 burst$n;/\" /etc/nginx/a/b/hello.conf; sleep 0.05; done")
    for m in ms:
        serves(m, "burst40")
    n1.say("echo mistake >/etc/nginx/conf.d/hello.conf")
    for m in ms:
        m.eventually("keelfs status | grep 'is held back'")
        serves(m, "burst40")
    set_page(n1, "repaired")
    for m in ms:
        serves(m, "repaired")

    section("a hard link")
    n1.say("echo 'server { listen 8081; return 200 linked; }' >/etc/nginx/a/linked.conf && sleep 5 && "
           "ln /etc/nginx/a/linked.conf /etc/nginx/conf.d")
    for m in ms:
        m.eventually("curl -s localhost:8081 | grep -x linked")

    section("keelfs stops and starts")
    n2.say("systemctl stop keelfs && systemctl restart nginx")
    n1.eventually("touch /cluster/writable")
    set_page(n1, "missed")
    serves(n2, "repaired")
    n2.say("systemctl start keelfs")
    for m in ms:
        serves(m, "missed")

    section("each machine boots alone, and n3 without its address")
    for m in ms:  # a boot takes back the files of an unfinished trial
        m.say("keelfs share nginx --publish")
    for m in ms:
        m.shut_down()
    in_network(n3, "ip address flush dev eth")
    for m in (web, n1, n3):
        m.boot()  # a member's boot does not end without a quorum
        serves(m, "missed")
        m.say("! journalctl -b | grep -i 'ordering cycle'")
        m.shut_down()

    section("machines that started with an old configuration reload when the cluster returns")
    for m in (n1, n2):
        m.boot()
    n1.eventually("touch /cluster/writable")
    set_page(n1, "newer")
    in_network(web, "ip link set eth down")
    for m in (n3, web):
        m.boot()
        serves(m, "missed")
    in_network(n3, "ip address add %s/24 dev eth" % Wires.address(3))
    in_network(web, "ip link set eth up")
    for m in ms:
        serves(m, "newer")
    n3.say("keelfs share --stop nginx && systemctl restart nginx")
    serves(n3, "newer")


# It has to start before keelfs.
EARLY = """[Unit]
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=cp /etc/early/conf /run/early
ExecReload=cp /etc/early/conf /run/early
[Install]
WantedBy=sysinit.target
"""

# It reads its configuration while it stops.
LATE = """[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=cp /etc/late/conf /run/late
ExecStop=sh -c 'sleep 5; cat /etc/late/conf >/root/at-stop 2>&1'
[Install]
WantedBy=multi-user.target
"""


@test(limit=900, needs=NEEDS, soak="takes minutes")
def sharing_and_discovery_start_and_stop_in_order(base):
    n1, web = ms = Fleet(packages.system(base), "n1", "web")
    for m in ms:
        m.install_packages(current_packages())
    n1.say("keelfs init --tokens 0")
    join_to_mount(web, n1)

    section("the sandbox allows the private mount, which has the path that fanotify reports")
    for m in ms:
        m.eventually("for pid in $(</sys/fs/cgroup/system.slice/%s.service/cgroup.procs); do "
                     "readlink /proc/$pid/task/*/fd/*; done | grep -x /cluster" % unit_of(m))

    section("shared services boot without a cycle, and need no mount")
    for m in ms:
        for name, unit in (("early", EARLY), ("late", LATE)):
            m.put("/etc/systemd/system/%s.service" % name, unit)
            m.put("/etc/%s/conf" % name, "local\n")
            m.say("systemctl -q enable --now {0} keelfs-share@{0}".format(name))
    n1.say("echo shared | tee /etc/early/conf /etc/late/conf")
    for m in ms:
        m.say("keelfs share early --publish && keelfs share late --publish")
    for m in (web, web, n1, n1):
        m.reboot()
        m.await_boot()
        m.say("! journalctl -b | grep -i 'ordering cycle'")
        expect_equal(m.say("cat /root/at-stop /run/late && rm /root/at-stop"), "shared\n" * 2, "what the service read")
        m.eventually("grep -x shared /run/early")
    n1.say("timeout 50 systemctl restart keelfs-share@late keelfs late")
    n1.say("systemctl stop keelfs && systemctl restart late && grep -x shared /run/late && systemctl start keelfs")
    n1.say("systemctl -q disable --now keelfs-share@late && grep -x shared /etc/late/conf")

    section("a registration follows its service, and a rendered file follows the registrations")
    for n, m in enumerate(ms, 1):
        m.put("/etc/keelfs/register/nginx.env", "KEY=/services/web/%s\nVALUE=%s:80\n%s" % (
            m.name, Wires.address(n), "HEALTH=curl -fs http://localhost/\n" * (m is web)))
        m.say("systemctl -q enable --now keelfs-register@nginx")
    web.put("/etc/keelfs/render/web.env", "PREFIX=/services/web/\nTO=/etc/nginx/servers\nEACH=server {value};\n"
                                          "CHECK=nginx -t\nRELOAD=systemctl try-reload-or-restart nginx\n")
    web.put("/etc/nginx/conf.d/proxy.conf", "upstream all { include servers; }\n"
            "server { listen 8080; location / { proxy_pass http://all; add_header Backend $upstream_addr always; } }\n")
    web.say("systemctl -q enable --now keelfs-render@web")

    def balances(*numbers):
        wanted = " ".join("%s:80" % Wires.address(n) for n in numbers)
        web.eventually("test \"$(curl -sI localhost:8080/{,,,} | grep -oP 'Backend: \\K[^\\r]*' | sort -u | xargs)\" = '%s'"
                       % wanted)
    balances(1, 2)
    n1.say("systemctl stop nginx && ! test -e /cluster/services/web/n1 && ! systemctl is-failed keelfs-register@nginx")
    balances(2)
    n1.say("systemctl start nginx")
    balances(1, 2)
    n1.say("systemctl restart nginx keelfs")
    n1.eventually("systemctl is-active keelfs-register@nginx && cat /cluster/services/web/n1")
    web.put("/etc/systemd/system/keelfs-register@nginx.service.d/long.conf", "[Service]\nEnvironment=TTL=10m\n")
    web.say("systemctl daemon-reload && systemctl restart keelfs-register@nginx")
    n1.eventually("cat /cluster/services/web/web")
    web.shut_down()
    n1.say("! test -e /cluster/services/web/web")
    web.boot()
    web.await_boot()
    n1.eventually("cat /cluster/services/web/web")
    balances(1, 2)


if __name__ == "__main__":
    packages.main(__doc__)
