"""A cluster on which the manual's features are in use: three members, a mount-only machine, and a standby cluster.

Each function in FEATURES uses one feature as a user would, and raises tap.Failure if it does not work yet."""

from harness import packages, tap
from harness.fleet import Fleet
from harness.machines import Machine
from harness.tap import expect_equal

AVAILABLE = " --mount-options consistency=available"
SERVICE = """[Unit]
After=keelfs.service keelfs-mount.service
StartLimitIntervalSec=0
[Install]
WantedBy=multi-user.target
[Service]
Restart=always
RestartSec=2
"""
# A watch ends with its mount or directory, as on a disk, so this watcher then starts again.
WATCHER = """while read -r events; do
    case $events in *UNMOUNT* | *_SELF*) exit ;; esac
    cp /cluster/conf/value /run/watcher.seen
done < <(inotifywait -m -e close_write,moved_to,delete_self,move_self,unmount /cluster/conf 2>&1)
"""
PAGE = """exec 3< <(exec keelfs ui 2>/dev/null)
trap "kill $!" EXIT
read -r link <&3 || exit
post() { curl -fsS -m 20 -H "Content-Type: application/json" -H "Authorization: $2" -d "$3" "${link%/ui/*}/v3/$1"; }
token=$(post ui/sign-in "${link#*=}" {} | jq -r .token)
post kv/range "$token" "$(jq -n '{key: "/conf/value" | @base64}')" | jq -j '.kvs[0].value | @base64d'
"""


def credential(name, prefix="--"):
    return "{0}cacert /root/{1}/ca.crt {0}cert /root/{1}/client.crt {0}key /root/{1}/client.key".format(prefix, name)


def add_service(m, name, *lines):
    m.put("/etc/systemd/system/%s.service" % name, SERVICE + "\n".join(lines) + "\n")


def furnish(m):
    m.put("/etc/app/conf", "packaged\n")
    load = "cp /etc/app/conf /run/app.loaded"
    add_service(m, "app", "ExecStartPre=" + load, "ExecReload=" + load, "ExecStart=sleep infinity")
    add_service(m, "scheduler", "ExecStart=sleep infinity")
    m.put("/root/watcher", WATCHER)
    add_service(m, "watcher", "ExecStart=bash /root/watcher")
    m.put("/etc/keelfs/register/app.env", "KEY=/services/app/{0}\nVALUE={0}:80\n".format(m.name))
    m.put("/etc/keelfs/render/pool.env",
          "PREFIX=/services/app/\nTO=/etc/pool\nEACH={name} {value}\nRELOAD=cp /etc/pool /etc/pool.loaded\n")
    m.say("systemctl -q enable --now keelfs-{share@app,leader@scheduler,register@app,render@pool} app watcher")
    m.say("keelfs agent add site --directory /etc/site --install files --reload 'cat /etc/site/* >/etc/site.loaded || :'")


class FeaturesInUse:
    def __init__(self, base, install_on=Machine.install_program):
        *self.all, self.standby = fleet = Fleet(packages.system(base), "n1", "n2", "n3", "web", "standby")
        n1, n2, n3, web = self.n1, self.n2, self.n3, self.web = self.all
        self.members, self.rounds, self.word = [n1, n2, n3], 0, ""
        for m in *self.all, self.standby:
            install_on(m)
        for m in self.members:
            m.put("/etc/default/keelfs", "KEELFS_BACKUP_INTERVAL=10s\nKEELFS_BACKUP_KEEP=3\n")
        fleet.form_cluster(3, AVAILABLE)
        web.say(n1.invitation(" --mount-only") + " --mount-options cache_dir=/var/cache/keelfs")
        n1.say("mkdir /cluster/{conf,team} && echo 0 >/cluster/conf/value && keelfs quota set /team/ 64KiB")
        for m in self.all:
            furnish(m)
        n2.put("/etc/keelfs/backup-copy.env", 'COMMAND=cp "$BACKUP" /srv/copy\n')
        n2.say("systemctl -q enable --now keelfs-backup-copy.timer")
        self.standby.say("keelfs init --tokens 0 --mount-options ro")
        self.add_clients()

    def add_clients(self):
        for issuer, name, access in (self.n1, "team", "/team/"), (self.n1, "from", "/ --read-only"), (self.standby, "to", "/"):
            issuer.say("keelfs cert issue {0} /root/{0} --prefix {1}".format(name, access))
            for path in issuer.run("ls /root/%s/*" % name).split():
                self.web.put(path, issuer.run("cat " + path))
        client = "keelfs --endpoints %s " % self.web.run("cat /root/team/endpoints").strip()
        self.team = client + credential("team")
        add_service(self.web, "team", "StandardOutput=append:/run/team.seen", "ExecStart=%s watch /team/value" % self.team)
        add_service(self.web, "mirror", "RestartPreventExitStatus=4",
                    "ExecStart=%s make-mirror --standby --prefix / %s https://%s:2379" % (
                        client + credential("from"), credential("to", "--dest-"), self.standby.address))
        self.web.say("systemctl -q enable --now mirror team")

    def write(self, path):
        self.n1.run("grep -qsx {0} {1} || echo {0} >{1}".format(self.word, path))

    def expect_word(self, path, machines=None):
        for m in machines or self.all:
            m.run("grep -w %s %s" % (self.word, path))

    def probe(self, without=()):
        """Waits until each feature has handled a new word."""
        self.rounds += 1
        self.word = "round%d" % self.rounds
        for m in self.members:
            m.run("touch /run/probed")
        for feature in FEATURES:
            if feature not in without:
                self.wait_for(feature)

    def wait_for(self, feature):
        failures = []

        def works():
            try:
                feature(self)
            except tap.Failure as failure:
                failures.append(failure)
                return False
            return True

        try:
            tap.wait_until(works, 60, feature.__name__, pause=1)
        except tap.Failure:
            for m in self.all:
                m.run("keelfs status; journalctl -n 30", any_status=True, say=True)
            raise tap.Failure("%s does not work: %s" % (feature.__name__, failures[-1:])) from None
        tap.note("%s: %s works" % (self.word, feature.__name__))


def mount(c):
    for m in c.all:
        m.run("echo %s >/cluster/from-%s" % (c.word, m.name))
        c.expect_word("/cluster/from-" + m.name)


def share(c):
    c.write("/cluster/etc/app/conf")
    c.expect_word("/run/app.loaded")


def election(c):
    states = [m.run("systemctl is-active scheduler", any_status=True) for m in c.all]
    expect_equal(states.count("active\n"), 1, "running schedulers")
    candidates = c.n1.run("keelfs get --prefix /leaders/scheduler/ --print-value-only").split()
    expect_equal(sorted(candidates), [m.name for m in c.all])


def registration(c):
    for m in c.all:
        c.n1.run("grep -x {0}:80 /cluster/services/app/{0}".format(m.name))


def rendering(c):
    c.write("/cluster/services/app/probe")
    c.expect_word("/etc/pool.loaded")


def deployment(c):
    c.n1.put("/root/site/version", c.word + "\n")
    c.n1.run("timeout %d keelfs deploy site /root/site --all-at-once --wait 0s" % (30 * tap.SLOW))
    c.expect_word("/etc/site.loaded")


def confinement(c):
    c.web.run("{0} put /team/own 1 && {0} put /other 1 2>&1 | grep 'permission denied'".format(c.team))


def quota(c):
    c.n1.run("head -c 70000 /dev/zero | keelfs put /team/big 2>&1 | grep -i quota")


def inotify(c):
    c.write("/cluster/conf/value")
    c.expect_word("/run/watcher.seen")


def watch(c):
    c.n1.run("keelfs put /team/value " + c.word)
    c.expect_word("/run/team.seen", [c.web])


def locking(c):
    c.web.run("set -e; exec 9>>/cluster/lock; flock -w 10 9; sleep 1d &>/dev/null & echo $! >/run/holder")
    try:
        c.n2.run("flock -n -E 7 /cluster/lock true; [ $? = 7 ]")
    finally:
        c.web.run("kill $(</run/holder)")
    c.n2.run("flock -w 10 /cluster/lock true")


def web_page(c):
    expect_equal(c.n2.run(PAGE), c.word + "\n")


def mirror(c):
    c.expect_word("/cluster/conf/value", [c.standby])


def backup(c):
    for m in c.members:
        m.run("keelfs snapshot status $(find /var/backups/keelfs -name '*Z.snapshot' -newer /run/probed | sort | tail -n 1)")


def backup_copy(c):
    c.n2.run("systemctl is-active keelfs-backup-copy.timer && systemctl start keelfs-backup-copy && "
             "test /srv/copy -nt /run/probed")


FEATURES = (mount, share, election, registration, rendering, deployment, confinement, quota, inotify, watch, locking,
            web_page, mirror, backup, backup_copy)
