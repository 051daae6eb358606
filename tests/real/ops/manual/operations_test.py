#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real operations" tier=ci seconds=2750 disk
"""The transcripts of the manual, command by command, on machines of their own.

harness/transcripts.py describes how a page is read, and harness/shells.py the machines."""

import os
import pathlib
import re

from harness import rig, tap
from harness.shells import host_copies, nginx_root
from harness.tap import expect, test
from harness.transcripts import DOCS, hidden_steps, run_page

MACHINES = 4


def follow(base, *pages, setup=None):
    """Runs the pages one after the other, on the same machines. (PAGE, FIRST, STOP) selects a part by its headings."""
    ids, wrong = {}, []
    with host_copies(base, MACHINES) as shells:
        machines = {shell.name: shell for shell in shells}
        for where, command in hidden_steps(setup) if setup else ():
            machines[where].run(command)
        for page in pages:
            wrong += run_page(machines, page, ids)
    expect(not wrong, "\n".join(wrong))


@test(limit=400, needs=("ip", "unshare", "curl", "inotifywait", "nginx", "age"), soak="takes a minute")
def the_deployment_guide_and_the_recipes_work(base):
    expect((nginx_root() / "etc/nginx").exists(), "the package nginx-common is missing from %s" % nginx_root())
    follow(base, ("getting-started/TUTORIAL.md", None, "2. Share nginx"), "guides/DEPLOY.md", ("guides/SERVICES.md", "Recipes"))


@test(limit=300, needs=("ip", "unshare", "inotifywait", "getfattr", "flock"))
def the_readme_and_the_short_examples_work(base):
    follow(base, ("getting-started/TUTORIAL.md", None, "2. Share nginx"),
           ("../README.md", None, "Share a service's configuration"),
           ("getting-started/HOW-IT-WORKS.md", None, "A shared edit"),
           ("guides/LOCKS.md", "Fencing tokens", "A command under a named lock"))


@test(limit=300, needs=("ip", "unshare"), soak="the tutorial has the same command")
def a_member_starts_as_the_page_on_installing_shows(base):
    follow(base, "getting-started/INSTALL.md")


@test(limit=300, needs=("ip", "unshare", "curl"))
def the_examples_of_the_reference_pages_work(base):
    follow(base, ("operations/MANUAL-SETUP.md", None, "Members"), "guides/ETCD.md",
           ("guides/REMOTE.md", "Mounting by hand"))


@test(limit=300, needs=("ip", "unshare", "curl", "jq", "flock", "runuser", "setfattr"))
def the_answers_and_the_daily_tasks_work(base):
    follow(base, "getting-started/QUESTIONS.md", "operations/MONITORING.md", "operations/HISTORY.md",
           "operations/SECURITY.md", "operations/OUTAGES.md")


@test(limit=900, needs=("ip", "unshare", "curl", "mkfs.ext4"), soak="takes minutes")
def the_tasks_of_an_operator_are_what_happens(base):
    page = "operations/TROUBLESHOOTING.md"
    follow(base, "operations/UPGRADE.md", (page, "The disk is full"), (page, "The store is full", "The disk is full"),
           (page, None, "The store is full"), setup="small disk on n2")


@test(limit=300, needs=("ip", "unshare"), soak="waits for the members to settle after each change")
def the_members_can_be_changed_by_hand(base):
    follow(base, ("operations/MANUAL-SETUP.md", None, "Restore a snapshot"))


@test(limit=300, needs=("ip", "unshare", "curl"))
def the_backup_and_restore_recipes_work(base):
    follow(base, "operations/BACKUP.md", ("operations/MANUAL-SETUP.md", "Restore a snapshot", "TLS"))


@test(limit=300, needs=("ip", "unshare", "curl"), soak="join_test.py covers the same commands")
def the_secure_cluster_recipes_work(base):
    follow(base, ("operations/CLUSTER.md", None, "Changing addresses"), ("guides/REMOTE.md", None, "Mounting by hand"))


@test(limit=300, needs=("ip", "unshare"), soak="move_test.py covers the same commands")
def the_recipes_for_new_addresses_work(base):
    follow(base, ("operations/CLUSTER.md", "Changing addresses"))


@test(limit=300, needs=("ip", "unshare"))
def the_switch_to_a_standby_works(base):
    follow(base, "operations/STANDBY.md")


@test(limit=300, needs=("ip", "unshare", "openssl"))
def the_way_to_tls_is_what_happens(base):
    follow(base, ("operations/MANUAL-SETUP.md", "TLS"))


@test()
def the_messages_on_the_troubleshooting_page_exist(base):
    sources = []
    for folder in ("admin", "api", "client", "cmd", "fs", "lib", "node", "raft", "store"):
        for path in pathlib.Path(DOCS, os.pardir, folder).rglob("*.[ch]"):
            sources.append(re.sub(r'"\s+"', "", path.read_text()))
    cells = re.findall(r"^\| (`.*?) \|", pathlib.Path(DOCS, "operations/TROUBLESHOOTING.md").read_text(), re.M)
    expect(cells, "the page quotes no message")
    unknown = [message for message in re.findall(r"`(.*?)`", " ".join(cells))
               if not any(message in source for source in sources)]
    expect(not unknown, "no source file has %s" % unknown)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
