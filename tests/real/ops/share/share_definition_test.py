#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_definition" tier=soak seconds=1200 online uninstrumented
"""Paths without a service, and what later machines learn from the cluster's definitions, under a real systemd. The
machines need root, and the catalogue's Debian."""

from harness import rig, tap
from harness.stand_in import ENABLED, cluster, is_well, reports
from harness.tap import expect, expect_equal, test

OWN = "keelfs share /etc/own.conf --yes --source /cluster/hosts/$(hostname)/own --reload 'systemctl is-active app'"
PLAYBOOK = OWN + " && keelfs share app --yes --check 'cat /etc/own.conf' --ignore '*.tmp'"
READER = "/etc/systemd/system/a-mail.service"
STATE = "cat /cluster/keelfs-shares/etc/app.env; systemctl show -p InvocationID 'keelfs-share@*'"


@test(limit=400)
def a_path_is_tried_by_its_check_and_its_reload(_):
    share = "keelfs share /opt/my-app --yes --check '! grep typo $DIRECTORY/conf'"
    reload = " --reload '! grep bad /opt/my-app/conf && cp /opt/my-app/conf /run/loaded'"
    with cluster(2, share=None) as (n1, n2):
        n1.say("mkdir -p /opt/my-app && echo one >/opt/my-app/conf && " + share + reload)
        n2.refuses(share, "--reload")
        n2.say(share + reload)
        for wrong in "typo", "bad":
            n1.refuses("echo %s >/opt/my-app/conf && keelfs share /opt/my-app --publish" % wrong, "held back")
            n2.must("grep one /opt/my-app/conf")
        n1.say("echo two >/opt/my-app/conf")
        n2.eventually("grep two /run/loaded")

        n1.refuses("printf '127.0.1.1 n1.example.com\\n' >/etc/hosts && keelfs share /etc/hosts", "loopback")
        n1.say("echo '127.0.0.1 localhost n10 # n1' >/etc/hosts && keelfs share /etc/hosts")
        n1.refuses("mkdir -p /root/.ssh && keelfs share /root/.ssh", "private keys")


@test(limit=400)
def private_files_stay_out_of_logs_and_homes_keep_their_keys(_):
    with cluster(2, share=None) as (n1, n2):
        for m in n1, n2:
            m.say("mkdir -p -m 700 /srv/closed && mkdir -p /srv/open /srv/home/.ssh && touch /srv/home/.ssh/id")
            m.say("echo secret-$(hostname) | tee /srv/closed/key >/srv/open/key && chmod 600 /srv/open/key")
            m.say("echo public-$(hostname) >/srv/open/conf")
        n1.say("keelfs share /srv/closed/key && keelfs share /srv/open")
        log = n2.must("keelfs share /srv/closed/key --yes 2>&1; script -qec 'keelfs share /srv/open --yes' /dev/null")
        expect("public-n1" in log and "secret-" not in log, log)
        n1.refuses("keelfs share /srv/home", "--ignore .ssh")
        n1.refuses("keelfs share /srv/open --directory /srv/home/.ssh", "private keys")
        n1.must("keelfs share /srv/home --ignore .ssh && test ! -e /cluster/srv/home/.ssh")


@test(limit=400)
def a_script_takes_no_flag_that_weakens_its_trials(_):
    with cluster(2, share=None) as (n1, n2):
        n1.say("keelfs share app --no-trial --check true --restart=false --ignore '*.tmp'")
        printed = n2.must("keelfs share app --yes 2>&1")
        expect("--no-trial" in printed and "restarts the service on one machine at a time" in printed, printed)
        n2.must("keelfs share 2>/dev/null | grep -F '*.tmp'")


@test(limit=400)
def a_read_only_machine_joins_a_share_without_a_definition_in_silence(_):
    with cluster(2, share=None) as (n1, n2):
        n1.say("keelfs share app && rm -r /cluster/keelfs-shares")
        n2.say("mount -i -o remount,bind,ro /cluster")
        n2.eventually("test ! -e /cluster/keelfs-shares")
        printed = n2.must("keelfs share app --yes 2>&1")
        expect("later machines" not in printed, printed)


@test(limit=400)
def the_printed_commands_rebuild_a_machine(_):
    with cluster(2, share=None) as (n1, n2):
        for m in n1, n2:
            m.say("hostname | tee /etc/own.conf >/etc/app/local && mkdir /etc/certs && hostname >/etc/certs/cert")
            m.say(PLAYBOOK)
        before = n2.must(STATE)
        n2.say(PLAYBOOK)
        expect_equal(n2.must(STATE), before, "the definition and the units after a second run")

        n1.say("keelfs share app --directory /etc/certs")
        n2.say("keelfs share app --ignore local")
        n1.put(READER, "[Service]\nExecStartPre=cp /etc/certs/cert /run/cert\nExecStart=sleep infinity\n" + ENABLED)
        n1.say("mkdir /etc/a-mail && touch /etc/a-mail/conf && systemctl daemon-reload && systemctl start a-mail")
        n1.say("keelfs share a-mail --directory /etc/a-mail --directory /etc/certs --directory " + READER)
        expect("/etc/certs" in reports(n2, "share_lacks_path")["text"], "the warning names the path")
        n2.say("keelfs share app --stop --directory /etc/certs")
        is_well(n2)

        n2.say("keelfs share --stop app && keelfs share --stop /etc/own.conf && systemctl stop app")
        n2.must("rm -r /etc/own.conf /etc/certs /etc/app /var/lib/keelfs-share && ! keelfs share | grep app")
        n2.refuses("keelfs share /etc/app", "use 'keelfs share app'")
        printed = n2.say("keelfs share 2>&1 | sed -n 's/^  keelfs.*/& --yes/p' | bash -e 2>&1")
        expect("systemctl enable --now app.service" in printed, printed)
        expect_equal(n2.must("cat /etc/own.conf /etc/certs/cert").split(), ["n2", "n1"], "the own and the shared file")
        n2.must("test ! -e /etc/app/local && systemctl start app && keelfs share | grep -F '*.tmp'")
        n2.must("systemctl start a-mail")
        n1.say("echo renewed >/etc/certs/cert")
        n2.eventually("grep renewed /run/cert")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
