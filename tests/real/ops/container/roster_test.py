#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real roster" tier=ci seconds=1100
"""`keelfs start` and the commands that set up its members, with a directory as each container's volume."""

import os
import random
import shutil
import signal
import subprocess
import threading
import time

from harness import calls, joined, rig, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

SECRET = "0123456789abcdef0123456789abcdef"


def four_ports():
    while True:
        ports = free_ports(4)
        if ports[3] == ports[0] + 3:
            return ports[0]


class Container:
    def __init__(self, base, name, **variables):
        self.name, self.volume, self.log_path = name, "%s/%s" % (base, name), "%s/%s.log" % (base, name)
        self.environment = dict(os.environ, KEELFS_ROOT=base, KEELFS_STATE_DIR=self.volume, ETCD_NAME=name,
                                **joined.FAST, **variables)
        self.process = None
        os.makedirs(self.volume, exist_ok=True)
        open(self.log_path, "wb").close()

    def start(self, awaited=None, command=("start",)):
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen([rig.keelfs(), *command], env=self.environment, stdout=log, stderr=log,
                                            cwd=self.volume, preexec_fn=rig.die_with_parent)
        if awaited:
            self.await_line(awaited)

    def await_line(self, text):
        def has_come():
            is_over = self.process.poll() is not None
            expect(text in self.log() or not is_over, "%s ended:\n%s" % (self.name, self.log()))
            return text in self.log()
        tap.wait_until(has_come, 60, "'%s' on %s" % (text, self.name), pause=0.05)

    def stop(self, how=signal.SIGKILL):
        self.process.send_signal(how)
        return self.process.wait()

    def lose_volume(self):
        self.stop()
        shutil.rmtree(self.volume)
        os.mkdir(self.volume)
        self.start("so it waits")

    def log(self):
        return calls.read(self.log_path).decode()

    def run(self, *words, status=0, input=b"", **variables):
        done = subprocess.run([rig.keelfs(), *words], env={**self.environment, **variables}, input=input,
                              capture_output=True)
        expect_equal(done.returncode, status, "%s: %s\n%s" % (words, done.stderr.decode(), self.log()[-1500:]))
        return done.stdout if status == 0 else done.stderr

    def is_set_up(self):
        return os.path.exists(self.volume + "/etc/member.env")


class Containers(list):
    def __init__(self, base, count):
        names = ["n%d" % (i + 1) for i in range(count)]
        members = ",".join("%s=127.0.0.1:%d" % (name, four_ports()) for name in names)
        super().__init__(Container(base, name, KEELFS_MEMBERS=members, KEELFS_SETUP_SECRET=SECRET) for name in names)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for container in self:
            if container.process:
                container.stop()

    def await_voters(self):
        for container in self:
            container.await_line("ready to serve")
        tap.wait_until(lambda: not any(os.path.exists(c.volume + "/etc/pki/joining") for c in self), 60, "promotion")
        lines = self[0].run("member", "list", "--command-timeout=60s").decode().splitlines()
        expect_equal(sorted((line.split(", ")[2], line.split(", ")[-1]) for line in lines),
                     [(c.name, "false") for c in self], "names, and whether they are learners")


def value_at(container):
    return container.run("get", "/k", "--print-value-only", "--command-timeout=60s")


@test(limit=120)
def the_cluster_is_created_once_and_a_lost_volume_is_replaced(base):
    with Containers(base, 3) as cluster:
        n1, n2, n3 = cluster
        for container in cluster:
            container.start("so it waits")
        expect(b"different KEELFS_SETUP_SECRET" in n2.run("cluster", "create", status=1, KEELFS_SETUP_SECRET="x" * 32),
               "another secret")
        expect(b"Created" in n2.run("cluster", "create"), "the first creation")
        cluster.await_voters()
        expect(b"true" in n3.run("auth", "status", "--command-timeout=60s"), "authentication")
        expect("keelfs-recovery-" not in n1.log() and "keelfs1-" not in n1.log() + n2.log(), "a secret in the log")
        n1.run("put", "/k", "v", "--command-timeout=60s")
        expect(b"it is running" in n1.run("machine", "replace", "n2", status=1), "a member that has its data")

        n1.lose_volume()  # the member that created the cluster
        expect(b"Nothing to do" in n1.run("cluster", "create"), "the second creation")
        expect(b"is running" in n1.run("cluster", "restore", status=1), "a restore beside the cluster")
        expect(not n1.is_set_up(), "a second cluster")
        if tap.LONG:  # the first probe times out
            n1.process.send_signal(signal.SIGSTOP)
            threading.Timer(7, n1.process.send_signal, [signal.SIGCONT]).start()
        n2.run("machine", "replace", "n1")
        cluster.await_voters()
        expect_equal(value_at(n1), b"v\n")


@test(limit=60)
def a_silent_member_prevents_the_creation(base):
    with Containers(base, 3) as (n1, n2, _):
        n1.start("so it waits")
        n2.start("so it waits")
        with subprocess.Popen([rig.keelfs(), "cluster", "create"], env=n1.environment, stderr=subprocess.PIPE) as create:
            line = create.stderr.readline()
            create.kill()
        expect(b"'n3' is not known to be empty" in line, line)
        expect(b"'n3' is not known to be empty" in n1.run("cluster", "restore", status=1), "the restore")
        expect_equal((n1.stop(signal.SIGTERM), n1.is_set_up()), (0, False), "exit status, and settings")


@test(limit=180, soak="creates two clusters")
def a_backup_is_restored_after_all_volumes_are_lost(base):
    with Containers(base, 3) as cluster:
        n1, n2, n3 = cluster
        for container in cluster:
            container.start("so it waits")
        n1.run("cluster", "create")
        cluster.await_voters()
        n1.run("put", "/k", "v", "--command-timeout=60s")
        key, trusted = n1.run("recovery-key", "create"), calls.read(n1.volume + "/etc/pki/ca.crt")
        backup = n1.run("snapshot", "save", "--compact", "-")
        for container in cluster:
            container.lose_volume()
        for bad in (b"", key, key + backup[:-100], b"keelfs-recovery-1\n" + backup):
            done = subprocess.run([rig.keelfs(), "cluster", "restore"], env=n2.environment, input=bad, capture_output=True)
            expect(done.returncode != 0 and not n2.is_set_up(), done.stderr)
        n2.run("cluster", "restore", input=key + backup)
        cluster.await_voters()
        expect_equal((value_at(n3), calls.read(n3.volume + "/etc/pki/ca.crt")), (b"v\n", trusted))


@test(limit=600, soak="kills members at random")
def the_creation_survives_kills(base):
    seed = int(os.environ.get("SEED", random.randrange(1 << 32)))
    print("# SEED=%d" % seed)
    chance = random.Random(seed)
    for attempt in range(5):
        os.mkdir("%s/%d" % (base, attempt))
        with Containers("%s/%d" % (base, attempt), 3) as cluster:
            for container in cluster:
                container.start("so it waits")
            create = subprocess.Popen([rig.keelfs(), "cluster", "create"], env=cluster[0].environment,
                                      stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)
            for _ in range(12):
                time.sleep(chance.uniform(0, 0.3))
                victim = chance.choice(cluster)
                victim.stop()
                victim.start()
            expect_equal(create.wait(), 0, "exit status of the creation")
            cluster.await_voters()


@test(limit=60)
def bad_settings_are_refused(base):
    good = dict(KEELFS_MEMBERS="n1=127.0.0.1:%d" % four_ports(), KEELFS_SETUP_SECRET=SECRET)
    c = Container(base, "n1", **good)
    calls.put(c.log_path, b"")
    for variables, message in (({"KEELFS_SETUP_SECRET": "short"}, b"random characters"),
                               ({"KEELFS_MEMBERS": "n1,,n3"}, b"is not valid at ''"),
                               ({"KEELFS_MEMBERS": "n1.a,n1.b"}, b"is not valid at 'n1.b'"),
                               ({"KEELFS_MEMBERS": "n1:65534"}, b"is not valid"),
                               ({"KEELFS_MEMBERS": "n2,n3"}, b"no member named 'n1'")):
        said = c.run("start", status=128, **variables)
        expect(message in said, said)
    os.makedirs(c.volume + "/data/store")
    expect(b"has data" in c.run("start", status=1), "data without settings")


@test(limit=60)
def etcd_data_dir_is_used_unless_only_the_old_directory_has_data(base):
    url = "http://127.0.0.1:%d" % free_ports(1)[0]
    for name, steps in (("new", [(base + "/new-data", base + "/new-data")]),
                        ("old", [("", base + "/old/data"), (base + "/unused", base + "/old/data")])):
        for wanted, used in steps:
            c = Container(base, name, ETCD_DATA_DIR=wanted, ETCD_LISTEN_CLIENT_URLS=url, ETCD_ADVERTISE_CLIENT_URLS=url)
            c.start("ready to serve")
            expect_equal(c.stop(signal.SIGTERM), 0, "exit status")
            expect("with its data in '%s'" % used in c.log(), c.log())
            expect_equal("ETCD_DATA_DIR is ignored" in c.log(), wanted not in ("", used), "the warning")


def plain_container(base, **variables):
    client, peer = ("http://127.0.0.1:%d" % port for port in free_ports(2))
    return Container(base, "n1", ETCD_LISTEN_CLIENT_URLS=client, ETCD_ADVERTISE_CLIENT_URLS=client,
                     ETCD_LISTEN_PEER_URLS=peer, **variables)


def data_dir_of(container, *command):
    container.start("ready to serve", command)
    expect_equal(container.stop(signal.SIGTERM), 0, "exit status")
    return os.path.join(container.volume, container.log().split("with its data in '")[1].split("'")[0])


def expect_refusal(container, text, *command):
    container.start(None, command)
    tap.wait_until(lambda: container.process.poll() is not None or "ready to serve" in container.log(), 60, "the start")
    expect(container.stop() > 0 and text in container.log(), container.log())


@test()
def a_relative_data_directory_is_where_etcds_image_has_it(base):
    for i, (mounted, command, used) in enumerate((
            ("n1.etcd", ["start"], "n1.etcd"),
            ("var/lib/etcd", ["start"], "var/lib/etcd/n1.etcd"),
            ("etcd-data", ["etcd", "--data-dir=etcd-data"], "etcd-data"),
            ("other", ["etcd", "--data-dir=."], "n1/."))):
        root = "%s/%d" % (base, i)
        os.makedirs(root + "/" + mounted)
        expect_equal(data_dir_of(plain_container(root), *command), root + "/" + used, "with /" + mounted)


@test()
def another_command_does_not_start_an_empty_member_beside_the_data(base):
    c = plain_container(base + "/a")
    first = data_dir_of(c, "etcd")
    os.makedirs(base + "/a/var/lib/etcd")
    expect_equal(data_dir_of(c, "start"), first, "the data directory")
    c = plain_container(base + "/b")
    data_dir_of(c, "start")
    expect_refusal(c, "would start an empty member", "etcd")


@test()
def bitnamis_directory_is_used_unless_the_images_own_has_data(base):
    c, theirs = plain_container(base), base + "/bitnami/etcd/data"
    os.makedirs(base + "/bitnami/etcd")
    for command in "start", "etcd":
        expect_equal((data_dir_of(c, command), "is ignored" in c.log()), (theirs, False))
    own = data_dir_of(c, "etcd", "--data-dir", c.volume + "/data")
    expect_equal(data_dir_of(c, "start"), own)
    expect("the data in '%s' is ignored" % theirs in c.log(), c.log())


@test(limit=60)
def the_root_password_protects_a_new_cluster(base):
    urls = ["http://127.0.0.1:%d" % port for port in free_ports(4)]
    calls.put(base + "/password", b"\xef\xbb\xbfsecret\r\n")
    with Containers(base, 0) as cluster:
        for i, given in enumerate(({"ETCD_ROOT_PASSWORD": "secret"}, {"ETCD_ROOT_PASSWORD_FILE": base + "/password"})):
            cluster.append(Container(
                base, "n%d" % i, ETCD_INITIAL_CLUSTER="n0=%s,n1=%s" % tuple(urls[2:]),
                ETCD_LISTEN_CLIENT_URLS=urls[i], ETCD_ADVERTISE_CLIENT_URLS=urls[i], ETCDCTL_ENDPOINTS=urls[i],
                ETCD_LISTEN_PEER_URLS=urls[2 + i], ETCD_INITIAL_ADVERTISE_PEER_URLS=urls[2 + i], **given))
            cluster[i].start()
        for c in cluster:
            c.await_line("ready to serve")
            expect(b"user name is empty" in c.run("put", "k", "v", status=1), "a write without a login")
            c.run("--user", "root:secret", "put", "k", "v")
        c.run("--user", "root:secret", "auth", "disable")
        c.stop(signal.SIGTERM)
        c.start("ready to serve")
        expect("ETCD_ROOT_PASSWORD is ignored" in c.log() and b"false" in c.run("auth", "status"), c.log())
    expect_refusal(plain_container(base + "/long", ETCD_ROOT_PASSWORD="x" * 73), "1 to 72 bytes", "start")


@test()
def status_gives_the_remedies_of_a_container(base):
    c = Container(base, "n1")
    c.run("init", "--address", "127.0.0.1", "--port", str(four_ports()), "--mount", "", "--name", "n1")
    c.environment.pop("KUBERNETES_SERVICE_HOST", None)
    for more, remedy in ({}, "start its container"), ({"KUBERNETES_SERVICE_HOST": "127.0.0.1"}, "kubectl describe pod"):
        output = subprocess.run([rig.keelfs(), "status", "-w", "json"], env={**c.environment, **more},
                                capture_output=True, text=True).stdout
        expect(remedy in output and "systemctl" not in output, output)


@test()
def no_new_cluster_starts_after_leave_or_a_failed_join(base):
    c = plain_container(base)
    c.run("init", "--address", "127.0.0.1", "--port", str(four_ports()), "--mount", "", "--name", "n1")
    c.run("leave", "--force")
    os.mkdir(c.volume + "/etc/agent")
    open(c.volume + "/etc/notes", "w").close()
    expect_refusal(c, "has left its cluster", "start")
    os.remove(c.volume + "/etc/notes")
    shutil.rmtree(c.volume + "/left")  # 0.9.0 kept no record
    expect_refusal(c, "has left its cluster", "start")
    c = plain_container(base + "/failed")
    os.makedirs(c.volume + "/etc/pki")
    open(c.volume + "/etc/pki/unfinished", "w").close()
    expect_refusal(c, "its setup has failed", "start")


@test()
def the_variable_that_names_the_configuration_file_is_not_reported_as_ignored(base):
    c = plain_container(base, ETCD_CONFIG_FILE=base + "/etcd.yml")
    with open(base + "/etcd.yml", "w") as file:
        file.write("listen-client-urls: {0}\nadvertise-client-urls: {0}\nlisten-peer-urls: {1}\n".format(
            c.environment["ETCD_LISTEN_CLIENT_URLS"], c.environment["ETCD_LISTEN_PEER_URLS"]))
    data_dir_of(c, "start")
    expect("ETCD_NAME: this" in c.log() and "ETCD_CONFIG_FILE" not in c.log(), c.log())


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
