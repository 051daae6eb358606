#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real install_commands" tier=soak seconds=2200
"""The meson commands of CONTRIBUTING.md and the podman commands of docs/guides/CONTAINERS.md,
as the pages show them.

Both run in namespaces without a network route, and install nothing on this machine."""

import os
import pathlib
import re
import shutil
import subprocess
import sys

from harness import ROOT, rig, tap
from harness.shells import host_copies
from harness.tap import expect, expect_equal, test

# Podman keeps its state in the test's directory and never pulls an image.
STORAGE_CONF = """[storage]
driver = "vfs"
graphroot = "%s/storage"
runroot = "/run/containers/storage"
"""
CONTAINERS_CONF = """[containers]
cgroups = "no-conmon"
log_driver = "k8s-file"
default_ulimits = []
[engine]
cgroup_manager = "cgroupfs"
runtime = "runc"  # crun refuses machines that have both versions of cgroups
events_logger = "none"
pull_policy = "never"
[network]
network_backend = "netavark"
"""

CANNOT_RUN = 77
PODMAN_HOST = """
ip link set lo up
ip link add lan up type bridge
ip address add 10.0.0.1/24 dev lan
for folder in /run /srv /dev/shm /var/lib /var/cache; do mount -t tmpfs host $folder; done
mount --make-rshared /
trap 'podman logs --latest >&2' ERR
trap 'podman rm --all --force >/dev/null 2>&1 || true; rmdir /sys/fs/cgroup/*/libpod_parent 2>/dev/null || true' EXIT
await() {
    until "$@" >/dev/null 2>&1; do
        test "$(podman ps --quiet)"
        sleep 0.2
    done
}
"""


def page(name):
    return pathlib.Path(ROOT, "docs", name).read_text()


def commands_under(name, heading):
    section = page(name).split("# %s\n" % heading)[1].split("\n#")[0]
    lines = re.findall(r"^    (.*)", section, re.M)
    expect(lines, "%s shows no command under '%s'" % (name, heading))
    return "\n".join(lines)


@test(limit=1800, needs=("ip", "unshare", "git", "meson"), soak="compiles the whole program")
def meson_installs_a_working_program(base):
    checkout = pathlib.Path(base, "n1/files/root/checkout")
    with host_copies(base, 1) as (machine,):
        checkout.mkdir()
        subprocess.run(["sh", "-c", 'packaging/source-files | xargs -0 cp -P --parents -t "$0"', checkout], cwd=ROOT, check=True)
        machine.check("rm /usr/local/bin/keelfs && cd checkout")
        machine.check("PATH=%s:$PATH" % os.path.dirname(shutil.which("cc")))  # ./dev may have fetched the compiler
        for command in commands_under("../CONTRIBUTING.md", "Install without packages").split("\n"):
            machine.check(command)
        machine.check("cd /usr/local && ls share/man/man1/keelfs.1 share/man/man8/keelfs-server.8 "
                      "share/bash-completion/completions/keelfs lib/sysusers.d/keelfs.conf "
                      "lib/systemd/system/keelfs-mount.service")
        machine.check("grep -x 'ExecStart=/usr/local/bin/keelfs server' lib/systemd/system/keelfs.service")
        expect_equal(machine.check("systemctl start keelfs && echo 30s >/cluster/timeout && keelfs get /timeout").split()[:2],
                     ["/timeout", "30s"], "the key on the installed member")


def with_podman(base, heading, checks):
    """Loads the image, runs the commands under `heading`, and returns what `checks` prints."""
    rig.need_root("podman")
    os.mkdir(base + "/build")
    subprocess.run([sys.executable, ROOT + "/packaging/image.py", rig.keelfs()], cwd=base, check=True,
                   stdout=subprocess.DEVNULL)
    shutil.copytree(ROOT + "/examples", base + "/examples")
    pathlib.Path(base, "storage.conf").write_text(STORAGE_CONF % base)
    pathlib.Path(base, "containers.conf").write_text(CONTAINERS_CONF)
    load = re.search(r"`(podman load .*?)`", page("guides/CONTAINERS.md")).group(1)
    image = re.search(r"`(keelfs:\S+)`", page("guides/CONTAINERS.md")).group(1)
    script = "\n".join((
        PODMAN_HOST,
        "podman info >/dev/null || exit %d" % CANNOT_RUN,
        "%s >&2" % load,
        "podman image exists %s" % image,
        "podman run --rm %s version >&2 || exit %d" % (image, CANNOT_RUN),
        "{\n%s\n} >&2" % commands_under("guides/CONTAINERS.md", heading),
        checks))
    done = subprocess.run(["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child", "bash", "-eEc", script],
                          cwd=base, capture_output=True, text=True, preexec_fn=rig.die_with_parent,
                          env={"PATH": "/usr/bin:/bin:/usr/sbin:/sbin", "HOME": base, "KEELFS": rig.keelfs(),
                               "CONTAINERS_CONF": base + "/containers.conf",
                               "CONTAINERS_STORAGE_CONF": base + "/storage.conf"})
    if done.returncode == CANNOT_RUN:
        raise tap.Skip("podman cannot run a container here: " + done.stderr.strip().split("\n")[-1])
    expect(done.returncode == 0, done.stderr)
    return done.stdout.split()


@test(limit=180, needs=("ip", "unshare", "podman", "runc"), soak="starts containers")
def podman_runs_a_member_without_a_mount(base):
    printed = with_podman(base, "Without a mount", """
        await "$KEELFS" --endpoints 127.0.0.1:2379 put /timeout 30s
        "$KEELFS" --endpoints 127.0.0.1:2379 get /timeout""")
    expect_equal(printed, ["/timeout", "30s"], "the key at the published port")


@test(limit=180, needs=("ip", "unshare", "podman", "runc"), soak="starts containers")
def podman_runs_a_member_whose_mount_the_host_sees(base):
    printed = with_podman(base, "With a mount", """
        await grep -x ok /srv/keelfs/tree/.keelfs/health
        echo 30s >/srv/keelfs/tree/timeout
        podman exec --latest keelfs get /timeout
        podman stop --latest >&2
        if echo lost >/srv/keelfs/tree/timeout; then echo "written beneath the mount point"; fi
        ls /srv/keelfs/tree""")
    expect_equal(printed, ["/timeout", "30s"], "the host's file in the container's store")


@test(limit=180, needs=("ip", "unshare", "podman", "runc"), soak="starts containers")
def podman_runs_the_member_of_init(base):
    printed = with_podman(base, "With init and join", """
        await podman exec --latest keelfs machine list
        podman exec --latest etcdctl member list | grep -o https://10.0.0.1:2379""")
    expect_equal(printed, ["https://10.0.0.1:2379"], "the member's client URL")


@test(limit=180, needs=("ip", "unshare", "podman", "runc"), soak="starts containers")
def podman_keeps_a_mount_while_its_container_restarts(base):
    printed = with_podman(base, "Keep the mount across restarts", """
        await grep -x ok /srv/keelfs/tree/.keelfs/health
        # A second shell uses the mount, because podman would wait for its own working directory.
        coproc sh -e
        user() { echo "$1; echo" >&"${COPROC[1]}"; read -r line <&"${COPROC[0]}"; echo "$line"; }
        user 'cd /srv/keelfs/tree; exec 3>open; echo before >&3'
        podman restart member >&2
        await sh -c 'podman logs member 2>&1 | grep -c "ready to serve" | grep -x 2'
        podman kill --signal USR2 member >&2
        await sh -c 'podman logs member 2>&1 | grep -c "ready to serve" | grep -x 3'
        user 'echo after >&3; exec 3>&-'
        podman restart keeper >&2
        await sh -c "ls -l /proc/$(podman inspect --format '{{.State.Pid}}' keeper)/fd | grep /fuse"
        podman kill member >&2
        podman wait member >&2
        podman start member >&2
        user 'xargs <open'
        podman kill --signal INT member >&2
        podman wait member""")
    expect_equal(printed, ["before", "after", "0"], "the file in the shell's working directory, and the exit status")


@test(limit=600, needs=("ip", "unshare", "podman", "runc", "podman-compose", "/usr/lib/podman/aardvark-dns"),
      soak="starts containers")
def the_compose_file_keeps_its_cluster_when_all_containers_are_recreated(base):
    printed = with_podman(base, "Three members with compose", """
        at() { podman exec compose_n$1_1 keelfs "${@:2}"; }
        has_voters() { test "$(at 1 member list | grep -c ', started, .*https://.*false$')" = 3; }
        await has_voters
        at 1 put /timeout 30s
        podman-compose down >&2
        test -z "$(podman ps --all --quiet)"
        podman-compose up -d >&2
        for n in 1 2 3; do await at $n get /timeout; at $n get /timeout --print-value-only; done
        podman rm --force compose_n1_1 >&2
        podman volume rm compose_n1 >&2
        podman-compose down >&2
        podman-compose up -d >&2
        podman wait compose_create_1
        podman logs compose_create_1 | grep -o ^Nothing
        await at 2 get /timeout
        at 2 machine replace n1 >&2
        await has_voters
        at 1 get /timeout --print-value-only
        at 1 auth status | grep -o true
        {
        %s
        %s
        } >&2
        await has_voters
        at 3 get /timeout --print-value-only""" % (
        commands_under("guides/CONTAINERS.md", "Use the cluster"),
        commands_under("guides/CONTAINERS.md", "Backup and restore")))
    expect_equal(printed, ["OK", "30s", "30s", "30s", "0", "Nothing", "30s", "true", "30s"])


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
