#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real catalogue upgrade" tier=soak seconds=1800 online release=upgrade
"""A cluster of the previous release with real services is upgraded, taken back, upgraded again and taken back again,
while every machine writes. The steps are those of UPGRADE.md for the static program. The output is a transcript."""

import concurrent.futures
import contextlib
import dataclasses
import http.client
import pathlib
import re
import shlex
import threading
import time

from harness import catalogue, machine_disk, machine_writers, release, rig, tap
from harness.service_fleet import OTHERS_NUMBER, ServiceFleet, Settings
from harness.system_image import Image
from harness.tap import expect, expect_equal

SERVICES = dataclasses.replace(catalogue.read("nginx"), title="several", packages="nginx redis-server haproxy")
PATIENCE = 60
LIMIT = 1500
AVAILABLE = " --mount-options consistency=available"
CACHED = " --mount-options cache_dir=/var/cache/keelfs"
FRONTEND = """frontend test
    bind :8081
    http-request return status 200 content-type text/plain file /var/lib/pool if { path /pool }
    http-request return status %d content-type text/plain string %s
"""
AGENT = """keelfs agent add haproxy --directory /etc/haproxy --install files --check 'haproxy -c -f /etc/haproxy/haproxy.cfg' \
--reload 'systemctl reload-or-restart haproxy' --health 'curl -fsS -o /dev/null localhost:8081' --grace 3s"""
REGISTRATION = "KEY=/services/web/{0}\nVALUE={0}:80\nHEALTH=curl -fs http://localhost/\nFALL=3\n"
RENDERING = "PREFIX=/services/web/\nTO=/var/lib/pool\nEACH={name} {value}\nRELOAD=systemctl try-reload-or-restart haproxy\n"
ELECTION = "keelfs-leader@redis-server"
SECOND_PATH = "/etc/logrotate.d/nginx"  # a change in /etc/default would restart nginx, which must stay up
IS_IDLE = "! keelfs status | grep 'tries a change'"
NGINX_PID = "systemctl show -P MainPID nginx"
OUTDATED = "for p in /proc/[0-9]*; do [[ $(readlink $p/exe) != *'keelfs (deleted)' ]] || cat $p/cgroup; done"
options = None


def until(what, look, wanted=True):
    """Waits until look() returns the wanted value."""
    try:
        tap.wait_until(lambda: look() == wanted, PATIENCE, what, pause=0.3)
    except tap.Failure:
        expect_equal(look(), wanted, what)


def fetch(m, port, path="/"):
    with contextlib.closing(http.client.HTTPConnection(m.address, port, timeout=PATIENCE)) as connection:
        try:
            connection.request("GET", path)
            return connection.getresponse().read().decode()
        except (OSError, http.client.HTTPException) as error:
            return repr(error)


def has_redis(m):
    try:
        return bool(pathlib.Path(m.group, "system.slice/redis-server.service/cgroup.procs").read_text())
    except OSError:
        return False


def is_old(m):
    return m.must("keelfs version").split()[2] == release.PREVIOUS


def at_once(*calls):
    with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
        return [future.result() for future in [pool.submit(*call) for call in calls]]


class ServicesInUse:
    """Three members and a mount-only machine. Backups are restored on a spare machine."""

    def __init__(self, stack, base, previous):
        settings = Settings(previous, Image(), machines=5, equal_ids=True)
        settings.image.provide([SERVICES])
        self.began = time.monotonic()
        fleet = ServiceFleet(stack, SERVICES, settings, lambda text: None)
        *self.all, self.spare = fleet.machines
        *self.members, self.web = self.n1, self.n2, self.n3, _ = self.all
        self.number, self.words, self.faults = OTHERS_NUMBER, 0, set()
        self.clients = 100
        stack.push(self.explain)
        current = machine_disk.pack_program(rig.keelfs(), base + "/program")
        for m in fleet:
            machine_disk.put_program(m, current, "/root/new/keelfs")
            m.must("mkdir /root/old; ln -s /keelfs /root/old/")
            m.program = "/root/old/keelfs"
        self.spare.must("systemctl stop nginx redis-server haproxy")
        self.stage("set up by the manual of " + release.PREVIOUS)
        self.set_up(fleet)
        self.furnish(self.n1)
        at_once(*[(self.furnish, m) for m in self.all[1:]])
        self.edit(self.n1)
        self.deploy(self.n1)
        self.ended = threading.Event()
        observer = threading.Thread(target=self.observe)
        observer.start()
        stack.callback(observer.join)
        stack.callback(self.ended.set)

    def stage(self, title):
        tap.note("=== %.0f s: %s" % (time.monotonic() - self.began, title))

    def explain(self, failure, *_):
        for m in self.all if failure else ():
            m.run("keelfs status; journalctl -q -n 120 -o short-precise", any_status=True, say=True)

    def set_up(self, fleet):
        n1 = self.n1
        for m in self.members:
            m.put("/etc/default/keelfs", "KEELFS_BACKUP_INTERVAL=10s\nKEELFS_BACKUP_KEEP=3\n")
        fleet.form_cluster(3, "--address {address}" + AVAILABLE)
        self.spare.put("/root/recovery.key", fleet.recovery_key + "\n")
        self.web.join(n1.invitation(" --mount-only") + CACHED)
        n1.say("keelfs cert issue team /cluster/team-tls --prefix /team/ && keelfs user add ops:secret && "
               "keelfs role add ops && keelfs role grant-permission ops read /team/ --prefix && keelfs user grant-role ops ops")
        n1.say("echo first >/cluster/diary && cat /cluster/.keelfs/revision >/cluster/first && echo second >/cluster/diary")

    def furnish(self, m):
        m.put("/etc/keelfs/register/nginx.env", REGISTRATION.format(m.name))
        m.put("/etc/keelfs/render/web.env", RENDERING)
        m.must("cp -a /etc/haproxy /root/draft; cp /etc/haproxy/haproxy.cfg /root; echo >/var/lib/pool")
        m.say("keelfs share nginx --check 'nginx -t' --yes && keelfs share redis --yes")
        m.say("keelfs enable election redis-server --health 'redis-cli -e ping'")
        m.say("systemctl -q enable --now keelfs-register@nginx keelfs-render@web")
        m.say(AGENT + " --units haproxy --interval 3s")
        machine_writers.start_writers(m)

    def observe(self):
        """At no moment may Redis run twice, or an nginx be down or run on its files from before sharing."""
        while not self.ended.wait(0.2):
            if sum(map(has_redis, self.all)) > 1:
                self.faults.add("Redis ran twice")
            for m in self.all:
                answer = fetch(m, 8080)
                if not (answer.isdigit() and int(answer) > OTHERS_NUMBER):
                    self.faults.add("%s: nginx on %s answered %s" % (time.strftime("%T"), m.name, answer))

    def word(self):
        self.words += 1
        return "word%d" % self.words

    # --- the features, as machine `m` uses them ---

    def expect_nginx(self, number):
        until("the numbers of nginx", lambda: {fetch(m, 8080) for m in self.all}, {str(number)})

    def edit(self, m):
        self.number += 1
        m.say("edit %d" % self.number)
        self.expect_nginx(self.number)

    def share(self, m, other):
        before = fetch(m, 8080)
        self.edit(m)
        change = other.say("keelfs changes /cluster/etc/nginx/conf.d --limit 1").split()[0]
        other.say("keelfs undo /cluster/etc/nginx %s --yes" % change)
        self.expect_nginx(before)

    def typos(self, new, old):
        """A typo on either release stays off the other's daemons and disks."""
        for m, other in (new, old), (old, new):
            m.say("spoil")
            until("the warning on " + m.name, lambda: "share_held_back" in m.warnings())
            other.eventually("nginx -t")
            m.say("mend")
            self.edit(m)
            self.expect_no_warning()

    def leader(self):
        until("the machines with Redis", lambda: sum(map(has_redis, self.all)), 1)
        m, = filter(has_redis, self.all)
        m.eventually("redis-cli -e ping")
        return m

    def redis_clients(self):
        return [m.attempt("redis-cli config get maxclients | tail -1")[1] for m in filter(has_redis, self.all)]

    def election(self, m, _):
        self.clients += 1
        m.say("echo maxclients %d >>/etc/redis/redis.conf" % self.clients)
        until("the setting of Redis", self.redis_clients, [str(self.clients)])
        for each in self.all:
            each.eventually("grep -x 'maxclients %d' /etc/redis/redis.conf && %s" % (self.clients, IS_IDLE))
        first = self.leader()
        first.say("systemctl restart " + ELECTION)
        expect(self.leader() is not first, "Redis stayed on " + first.name)
        listing = "keelfs get --prefix /leaders/redis-server/ --print-value-only"
        until("the candidates", lambda: sorted(m.must(listing).split()), [each.name for each in self.all])

    def deploy(self, m, status=200):
        word = self.word()
        m.must("{ cat /root/haproxy.cfg; echo %s; } >/root/draft/haproxy.cfg" % shlex.quote(FRONTEND % (status, word)))
        m.say("! " * (status != 200) + "keelfs deploy haproxy /root/draft --wait 1s")
        self.deployed = word if status == 200 else self.deployed
        until("the release of haproxy", lambda: {fetch(m, 8081) for m in self.all}, {self.deployed})

    def deployment(self, m, other):
        self.deploy(m)
        if is_old(m) != is_old(other):
            self.deploy(other, 500)

    def discovery(self, m, _):
        def listed():
            return {tuple(fetch(m, 8081, "/pool").split()[::2]) for m in self.all}
        m.say("systemctl stop keelfs-register@nginx")
        until("the rendered files", listed, {tuple(each.name for each in self.all if each is not m)})
        m.say("systemctl start keelfs-register@nginx")
        until("the rendered files", listed, {tuple(each.name for each in self.all)})

    def users(self, m, other):
        word = self.word()
        client = "keelfs --endpoints https://%s:2379 --cacert /cluster/team-tls/ca.crt" % self.n2.address
        team = client + " --cert /cluster/team-tls/client.crt --key /cluster/team-tls/client.key"
        m.must("{0} put /team/word {1} && {0} put /other 1 2>&1 | grep 'permission denied'".format(team, word))
        other.must("%s --user ops:secret get /team/word | grep -x %s" % (team, word))

    def history(self, m, _):
        expect_equal(m.must("cat /cluster/.keelfs/at/$(</cluster/first)/diary /cluster/diary"), "first\nsecond")

    def locking(self, m, other):
        m.run("set -e; exec 9>>/cluster/lock; flock -w 30 9; sleep 1d &>/dev/null & echo $! >/run/holder")
        other.must("flock -n -E 7 /cluster/lock true; [ $? = 7 ]")
        m.must("kill $(</run/holder)")
        other.must("flock -w 30 /cluster/lock true")

    def backup(self, m, other):
        """The program of `other` restores the next backup of `m`, or of a member."""
        m, word, spare = m if m in self.members else self.n1, self.word(), self.spare
        m.must("echo %s >/cluster/saved" % word)
        revision = m.must("cat /cluster/.keelfs/revision")
        m.eventually("cp $(ls /var/backups/keelfs/*Z.snapshot | tail -1) /root/backup && "
                     "(($(keelfs snapshot status /root/backup | cut -d, -f2) >= %s))" % revision)
        spare.put("/root/backup", pathlib.Path("/proc/%s/root/root/backup" % m.first).read_bytes())
        program = "/root/%s/keelfs" % ("old" if is_old(other) else "new")
        spare.must("{0} install && {0} restore /root/backup --recovery-key-file /root/recovery.key --ignore-old-members "
                   "--address {1}".format(program, spare.address))
        spare.must("grep -x %s /cluster/saved && keelfs user get ops && test -s /cluster/etc/nginx/nginx.conf" % word)
        self.history(spare, None)
        spare.must("keelfs leave --force && rm -rf /var/backups/keelfs /var/lib/keelfs.left-*")

    def use(self, *pairs):
        def run(feature):
            for pair in pairs:
                feature(*pair)
            tap.note("%.0f s: %s works" % (time.monotonic() - self.began, feature.__name__))
        at_once(*[(run, feature) for feature in (self.share, self.election, self.deployment, self.discovery, self.users,
                                                 self.history, self.locking, self.backup)])

    def expect_no_warning(self):
        """The previous release has none either."""
        at_once(*[(until, "the warnings on " + m.name, m.warnings, {}) for m in self.all])
        for m in self.all:
            m.must("! systemctl --failed | grep -E 'keelfs|nginx|redis|haproxy'")

    def check(self, title, *pairs):
        self.stage(title)
        self.use(*pairs)
        self.expect_no_warning()
        self.n1.say("keelfs status")
        machine_writers.await_writes(self)
        machine_writers.expect_all_writes(self)
        expect_equal(self.faults, set(), "what was observed meanwhile")

    # --- UPGRADE.md ---

    def install(self, m, which):
        """Returns the units that the command names for a restart, apart from the member or mount."""
        machine_writers.await_writes(self)
        pid = m.must(NGINX_PID)
        output = m.say("/root/%s/keelfs install" % which)
        m.say("diff -r --no-dereference /cluster/etc/nginx /etc/nginx && test -s /etc/redis/redis.conf")
        expect_equal(m.must(NGINX_PID), pid, "the process of nginx after the installation")
        m.say("systemctl restart " + ("keelfs" if m in self.members else "keelfs-mount"))
        m.eventually("keelfs status")
        return re.findall(r"systemctl restart (keelfs-\w+@\S+|keelfs-report\S*)", output)

    def restart_units(self, m, units):
        m.say("systemctl restart " + " ".join(units))

    def expect_programs(self):
        """No process may be left from the other release."""
        for m in self.all:
            until("the outdated processes on " + m.name, lambda: m.must(OUTDATED), "")
            m.say("! keelfs install | grep restart")
        version = self.n1.must("keelfs version").split()[2]
        self.n1.eventually("[[ $(keelfs status | grep -cE ' up +%s ') == 4 ]]" % version)


def upgrade_each_machine_whole(s):
    s.stage("upgrade")
    s.n1.say("keelfs snapshot save /var/backups/before-upgrade.db")
    for m in s.all:
        s.restart_units(m, s.install(m, "new"))
        if m is s.n2:
            s.check("two members are new", (s.n2, s.n3), (s.web, s.n1))
            s.typos(s.n2, s.n3)
    s.expect_programs()


def upgrade_the_units_last(s):
    s.stage("upgrade again")
    units = {m: s.install(m, "new") for m in s.members}
    s.check("the members are new, and their other units are old", (s.n3, s.web))
    units[s.web] = s.install(s.web, "new")
    for m in sorted(s.all, key=has_redis):
        s.restart_units(m, units[m])
    s.expect_programs()


def go_back(s):
    s.stage("go back")
    for m in s.all:
        s.restart_units(m, s.install(m, "old"))
        if m is s.n2:
            s.check("two members are old", (s.web, s.n1))
    s.expect_programs()


def add_second_path(s):
    s.stage("a second path")
    for m in s.all:
        m.say("keelfs share nginx --directory %s --yes" % SECOND_PATH)
    s.n2.say("echo '# shared' >>%s && keelfs share nginx --publish" % SECOND_PATH)
    for m in s.all:
        m.eventually("grep -x '# shared' " + SECOND_PATH)
    s.n3.eventually("keelfs status --everywhere")


def reboot(s):
    s.stage("boot with what the newer release has left")
    s.ended.set()
    for m in s.n3, s.web:
        m.must("systemctl stop " + machine_writers.WRITERS)
        m.shut_down()
        m.boot()
        m.eventually("systemctl is-system-running")
    s.use((s.n3, s.web))
    s.expect_no_warning()
    machine_writers.expect_all_writes(s)


@tap.test(limit=LIMIT, soak="boots machines")
def real_services_survive_upgrades_and_going_back(base):
    with contextlib.ExitStack() as stack:
        s = ServicesInUse(stack, base, options.previous or release.build())
        s.check("the previous release", (s.web, s.n2))
        upgrade_each_machine_whole(s)
        s.check("upgraded", (s.n3, s.web))
        go_back(s)
        s.check("taken back", (s.n1, s.n3))
        upgrade_the_units_last(s)
        add_second_path(s)
        s.check("upgraded again", (s.web, s.n1))
        go_back(s)
        s.check("taken back with the second path", (s.n2, s.web))
        reboot(s)


def surroundings(parsed):
    global options
    options = parsed
    return rig.NoNode()


if __name__ == "__main__":
    tap.main(__doc__, surroundings,
             lambda parser: parser.add_argument("--previous", help="that release's program (default: build it)"))
