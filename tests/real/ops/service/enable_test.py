#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real enable" tier=ci seconds=2400 online uninstrumented
"""`keelfs enable`, `disable` and `uninstall` under a real systemd, with the stand-in service of harness/stand_in.py. The
machines need what tests/catalogue/README.md says."""

import json
import re
import shlex

from harness import rig, tap
from harness.stand_in import cluster, runs
from harness.tap import expect, expect_equal, test

in_the_soak = test(limit=600, soak="boots machines, and waits for failures")

# What these commands can change.
STATE = """find /etc/systemd /etc/keelfs/{leader,register,render} /etc/pool -type f,l -printf '%p %l %m\\n' 2>/dev/null | sort
cat /etc/keelfs/{leader,register,render}/* /etc/systemd/system.attached/*/* /etc/pool 2>/dev/null
systemctl is-active app client keelfs-{leader,register}@app keelfs-render@pool; true"""
RUNS = "systemctl show -P InvocationID app keelfs-{leader,register}@app keelfs-render@pool"
BOOT_LINK = "/etc/systemd/system/multi-user.target.wants/app.service"
REGISTER = "keelfs enable registration app '/pool/$HOSTNAME' '${HOSTNAME}:80' --drain 0s"
RENDER = "keelfs enable rendering pool /pool/ --to /etc/pool"


def prints(m, script, text):
    output = m.say(script + " 2>&1")
    expect(text in output, output)


def fails_without_a_trace(m, script, pattern):
    before = m.must(STATE)
    m.refuses(script, pattern)
    expect_equal(m.must(STATE), before, "the machine after " + script)


def add_unit(m, name, text):
    m.say("printf %%s %s >/etc/systemd/system/%s && systemctl daemon-reload" % (shlex.quote(text), name))


@test(limit=300)
def each_kind_is_enabled_once_and_disabled_again(_):
    with cluster(1, share=None) as (m,):
        host = m.must("cat /proc/sys/kernel/hostname").strip()
        line = """it's "{name}" \\ $x %i # {value}"""
        commands = ("keelfs enable election app --ttl 1m", REGISTER, RENDER + " --each " + shlex.quote(line))
        fails_without_a_trace(m, "keelfs enable election app --ttl 5", "TTL is '5'.*as it was before")
        expect_equal(m.must("keelfs get --prefix /leaders/").strip(), "", "the records of the failure")
        for command in commands:
            prints(m, command, "is enabled")
        m.say("systemctl is-active app && test ! -L %s && test -e /run/keelfs-leader/app/held" % BOOT_LINK)
        expect_equal(m.must("cat /etc/pool").strip(), line.format(name=host, value=host + ":80"))

        before = m.must(STATE + "; " + RUNS)
        for command in commands:
            prints(m, command, "is already enabled")
        expect_equal(m.must(STATE + "; " + RUNS), before, "the machine after a second run")

        for words in "rendering pool", "registration app", "election app":
            prints(m, "keelfs disable " + words, "is disabled")
            prints(m, "keelfs disable " + words, "is already disabled")
        m.say("! systemctl is-active app keelfs-{leader,register}@app keelfs-render@pool")
        expect_equal(m.must("find /etc/systemd/system/*.wants /etc/keelfs -name 'keelfs-*@*' -o -name app.env -o -name pool.env; "
                            "keelfs get --prefix /pool/").strip(), "/pool/", "what remains besides the directory")


@in_the_soak
def a_failed_election_leaves_the_service_as_it_was(_):
    with cluster(1, share=None) as (m,):
        add_unit(m, "client.service", "[Unit]\nRequires=app.service\nAfter=app.service\n[Service]\nExecStart=sleep 1d\n")
        m.say("systemctl start client")
        for flags, pattern in (("--health 'echo sick; false' --grace 0 --fall 1", "sick"),
                               ("--health false --timeout 10s", "health check"),
                               ("--endpoints 127.0.0.1:1", "127.0.0.1:1")):
            fails_without_a_trace(m, "keelfs enable election app " + flags, pattern + ".*as it was before")
        fails_without_a_trace(m, "timeout 6 keelfs enable election app --health false", "interrupted")
        m.say("systemctl stop app && echo typo >/etc/app/conf")
        fails_without_a_trace(m, "keelfs enable election app", "exit status 1.*as it was before")

        m.say("echo good >/etc/app/conf && keelfs enable election app --health true")
        fails_without_a_trace(m, "keelfs enable election app --ttl 5; s=$?; until systemctl -q is-active app; do "
                              "sleep 0.2; done; exit $s", "TTL is '5'")


@in_the_soak
def a_failed_rendering_reloads_the_earlier_file(_):
    with cluster(1, share=None) as (m,):
        m.say("mkdir /cluster/conf && keelfs put /conf/a typo")
        fails_without_a_trace(m, "keelfs enable rendering pool /conf/ --to /etc/app/conf --each {value} "
                              "--reload 'systemctl restart app'", "--reload failed.*as it was before")
        runs(m, "local")


@in_the_soak
def a_standby_is_stopped_and_registers_when_it_leads(_):
    with cluster(2, share=None) as (n1, n2):
        prints(n1, "keelfs enable election app.service", "this machine leads")
        prints(n2, "keelfs enable election app", "this machine is a standby")
        n2.say("! systemctl is-active app")
        prints(n2, "keelfs enable registration app /leader n2", "when this machine leads")
        prints(n2, "keelfs enable registration app", "already enabled")
        n1.say("keelfs disable election app && ! systemctl is-active app")
        n1.eventually("grep -x n2 /cluster/leader")

        n2.say("ln -s app.service /etc/systemd/system/other.service && systemctl daemon-reload")
        fails_without_a_trace(n2, "keelfs enable election other", "already elected as app.service")

        add_unit(n1, "job.service", "[Service]\nExecStart=true\n")
        add_unit(n1, "job.timer", "[Timer]\nOnCalendar=yearly\n")
        prints(n1, "systemctl start job.timer && keelfs enable election job", "with --kind job")
        expect("Warning" not in n1.say("keelfs enable election job --kind job 2>&1"), "the remedy does not help")


@in_the_soak
def a_lock_with_the_name_of_another_service_is_no_missing_election(_):
    with cluster(1, share=None) as (m,):
        add_unit(m, "address.service", "[Service]\nExecStart=sleep 1d\n")
        fails_without_a_trace(m, "keelfs enable election address --lock /leaders/app --ttl 5", "TTL is '5'")
        expect_equal(m.must("keelfs get --prefix /leaders/").strip(), "", "the records of the failure")
        m.say("keelfs enable election address --lock /leaders/app")
        m.eventually("keelfs status | grep '^Leaders: *app on'")
        expect("election_missing" not in m.warnings(), "app is taken for the elected service")


@in_the_soak
def a_failing_health_check_is_named_and_shown_on_other_machines(_):
    with cluster(2, share=None) as (n1, n2):
        fails_without_a_trace(n2, "keelfs enable election app --health 'crul localhost' --timeout 10s", "crul: not found")
        n2.say(REGISTER + " --health 'test ! -e /run/sick'")
        n2.say("keelfs agent add app --directory /etc/app --install files && cp -a /etc/app /root/draft && "
               "echo two >/root/draft/conf && keelfs deploy app /root/draft --wait 1s")
        n2.say("touch /run/sick")
        n1.eventually("keelfs status | grep -x 'OK here; the registration of app finds its service unhealthy on n2'")
        expect_equal(json.loads(n1.must("keelfs status -w json"))["problems"][0]["code"], "service_failed", "the first note")
        n2.say("keelfs status && rm /run/sick")
        n1.eventually("keelfs status --everywhere")
        n2.say("systemctl kill --signal KILL app")
        n1.eventually("keelfs status | grep 'the agent of app finds its service unhealthy on n2'")
        n2.refuses("keelfs status", "keelfs deploy app --status")
        n2.say("systemctl restart app")
        n1.eventually("keelfs status --everywhere")


@in_the_soak
def settings_change_one_at_a_time_and_a_failure_restores_them(_):
    with cluster(1, share=None) as (m,):
        m.say("echo local >/etc/pool")
        prints(m, RENDER + " --each {name} && keelfs disable rendering pool", "0 usable keys")
        fails_without_a_trace(m, REGISTER + " --health 'echo sick; false' --timeout 3s", "sick.*as it was before")
        m.say("systemctl stop app")
        fails_without_a_trace(m, REGISTER + " --rise 0", "--rise must be")
        m.say(REGISTER + " --health 'test -n \"$HOSTNAME\"'")
        for flags, pattern in (("--each {name} --check 'echo bad; false'", "bad"), ("--each {name} --reload false", "--reload"),
                               ("--each plain", "must contain"), ("--each {name} --to /none/pool", "/none")):
            fails_without_a_trace(m, RENDER + " " + flags, pattern + ".*as it was before")

        m.say("mkdir /etc/keelfs/render && printf '# mine\\nPREFIX=/pool/\\nTO=/etc/pool\\nEACH={name}\\n"
              "CHECK=test ! -e /refused\\n' >/etc/keelfs/render/pool.env && keelfs enable rendering pool")
        fails_without_a_trace(m, "keelfs enable rendering pool --command false --user root:secret", "as it was before")
        m.say("touch /refused && cd /etc && keelfs enable rendering pool --to other --command 'echo new' --check ''")
        m.say("grep -x new /etc/other && grep -x '# mine' /etc/keelfs/render/pool.env")

        for words, pattern in (("election ap", "no service or package called ap"), ("election app --to x", "has no --to"),
                               ("election ../app", "cannot be the name"), ("election app x", "usage"),
                               ("election app --kind Job", "'daemon' or 'job'"), ("leader app", "give 'election'"),
                               ("registration cron", "usage"), ("rendering x /x/ --to /x", "usage")):
            fails_without_a_trace(m, "keelfs enable " + words, pattern)
        fails_without_a_trace(m, "runuser -u nobody -- /usr/local/bin/keelfs disable rendering pool", "use sudo")


@in_the_soak
def install_names_the_outdated_units_and_uninstall_waits_for_their_end(_):
    with cluster(1) as (m,):
        m.say("keelfs enable election app && %s && %s --each {name}" % (REGISTER, RENDER))
        expect("restart" not in m.say("/keelfs install"), "units are named although nothing has changed")
        output = m.say("cp /keelfs /root/new && echo >>/root/new && /root/new install")
        for unit in "keelfs", "keelfs-leader@app", "keelfs-register@app", "keelfs-render@pool":
            expect("systemctl restart %s.service" % unit in output, output)
        expect("keelfs-share@" not in output, "the share has not restarted by itself: " + output)
        m.say("set -e\n" + "\n".join(re.findall(r"(?m)^  (systemctl .*)", output)))
        expect("restart" not in m.say("keelfs install"), "units are named after their restart")

        m.say("install -D /dev/null /var/lib/keelfs-share/app/replaced/20270101-000000/etc/app/conf")  # as --reset leaves
        remedies = re.findall(r"running: (.*)", m.say("! keelfs uninstall 2>&1"))
        expect_equal(remedies, ["keelfs disable election app", "keelfs share --stop app", "keelfs leave"])
        output = m.say(" && ".join(remedies) + " --force && keelfs uninstall")
        expect(re.search(r"remain in:\n  /etc/keelfs\n  /var/lib/keelfs.left-\d+\n", output), output)
        expect("\n  /var/lib/keelfs-share\n" in output, "the share's copies are not listed: " + output)
        expect_equal(m.must("find /etc/systemd /etc/default /etc/sysusers.d /usr/local /usr/sbin -name '*keelfs*'; "
                            "systemctl list-units --no-legend 'keelfs*'").strip(), "", "what remains")
        m.say("systemctl start app && systemctl is-active app && touch /cluster/writable")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
