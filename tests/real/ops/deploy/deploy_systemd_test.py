#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "deploy_systemd" tier=systemd seconds=600
"""Deployments of Debian's own /etc/nginx to four machines under a real systemd. The output is a transcript.

It takes the variable of harness/packages.py. The Debian needs nginx and curl."""

import collections
import contextlib
import http.client
import threading
import time

from harness import packages, tap
from harness.fleet import Fleet
from harness.packages import current_packages
from harness.tap import expect, expect_equal, test
from torture.wires import Wires

NAMES = ("n1", "n2", "n3", "web")
SITE = "/cluster/nginx/sites-available/default"
DEPLOY = "keelfs deploy nginx /cluster/nginx --wait 2s"


@contextlib.contextmanager
def load():
    """Sends requests to every machine, and yields the counts of their outcomes by machine."""
    counts, stop = {name: collections.Counter() for name in NAMES}, threading.Event()

    def send(number, name):
        while not stop.wait(0.01):
            with contextlib.closing(http.client.HTTPConnection(Wires.address(number), timeout=30)) as c:
                try:
                    c.request("GET", "/")
                    response = c.getresponse()
                    response.read()
                    counts[name][response.status] += 1
                except (OSError, http.client.HTTPException) as error:
                    counts[name][type(error).__name__] += 1
    threads = [threading.Thread(target=send, args=pair) for pair in enumerate(NAMES, 1)]
    for thread in threads:
        thread.start()
    try:
        yield counts
    finally:
        stop.set()
        for thread in threads:
            thread.join()
        tap.note("(responses to the load: %s)" % "; ".join("%s %s" % (name, dict(c)) for name, c in counts.items()))


def failing(counts):
    expect(all(c[200] > 0 for c in counts.values()), "a machine served no request")
    return [name for name, c in counts.items() if set(c) != {200}]


def reloads(ms):
    return [m.run("journalctl --sync; journalctl -b -o cat -u nginx").count("Reloaded") for m in ms]


def serve(m, text):
    m.say("sed -i '/^\\slocation \\/ {/,/}/c\\\\tlocation / {\\n\\t\\t%s\\n\\t}' %s" % (text, SITE))


def set_up(fleet):
    n1, n2, n3, web = fleet
    for m in fleet:
        m.install_packages(current_packages())
    fleet.form_cluster(3)
    web.say(n1.invitation(" --agent nginx"), "enabled and running")
    for m in (n1, n2, n3, web):
        m.eventually("systemctl is-active nginx")
        m.say("keelfs agent add nginx --directory /etc/nginx --install files --check 'nginx -t' "
              "--reload 'systemctl reload nginx' --health 'curl -fsS -o /dev/null localhost'", "enabled and running")
    web.say("! keelfs put /deploy/nginx/stable x", "permission denied")
    n1.say("cp -a /etc/nginx/ /cluster/nginx && " + DEPLOY, "to 4 machines")


def a_syntax_error_reaches_no_machine(*ms):
    before = reloads(ms)
    with load() as counts:
        serve(ms[1], "retrun 200;")
        ms[1].say("! " + DEPLOY, 'unknown directive "retrun"')
    expect_equal((failing(counts), reloads(ms)), ([], before), "failed requests and reloads")


def an_error_503_reaches_one_machine(*ms):
    before = reloads(ms)
    with load() as counts:
        serve(ms[1], "return 503;")
        ms[1].say("! " + DEPLOY, "stopped; all machines run")
    expect_equal((failing(counts), reloads(ms)), (["n1"], [before[0] + 2] + before[1:]), "failed requests and reloads")
    ms[0].eventually("curl -fsS -o /dev/null localhost")


def a_good_change_reaches_all_without_a_failed_request(*ms):
    before = reloads(ms)
    serve(ms[1], 'return 200 "good";')
    ms[1].say(DEPLOY + " --dry-run", "+\t\treturn 200")
    with load() as counts:
        ms[1].say(DEPLOY, "to 4 machines")
    expect_equal((failing(counts), reloads(ms)), ([], [n + 1 for n in before]), "failed requests and reloads")
    for m in ms:
        m.say("curl -sS localhost", "good")
    ms[2].say("keelfs deploy nginx --status", "host=n2")


def a_machine_loses_power_during_a_trial(n1, n2, n3, web):
    serve(n1, 'return 200 "unconfirmed";')
    n1.say("systemd-run -q -u trial keelfs deploy nginx /cluster/nginx --first web --wait 10m")
    web.eventually("curl -sS localhost | grep unconfirmed")
    tap.note("(web loses power)")
    web.close()
    web.boot()
    web.await_boot()
    web.say("curl -sS localhost", "good")
    expect(int(web.run("systemctl show -P ActiveEnterTimestampMonotonic keelfs-agent@nginx")) <
           int(web.run("systemctl show -P InactiveExitTimestampMonotonic nginx")), "nginx started before the agent")
    n1.eventually("journalctl -o cat -u trial | grep 'stopped; all machines run'")
    n1.say("journalctl -o cat -u trial", "web: the agent restarted during the trial")


def an_offline_machine_catches_up_at_boot(n1, n2, n3, web):
    web.shut_down()
    serve(n1, 'return 200 "later";')
    n1.say(DEPLOY + " --skip-offline", "skipped: web")
    web.boot()
    n1.eventually("keelfs deploy nginx --status | grep \"web *$(head -c 8 /cluster/deploy/nginx/stable) *idle\"")
    web.say("curl -sS localhost", "later")


def an_edit_of_the_draft_is_enough(n1, n2, n3, web):
    n1.say("systemd-run -q -u follow %s --follow" % DEPLOY)
    n1.eventually("journalctl -o cat -u follow | grep waiting")
    n1.say("systemctl restart keelfs")
    time.sleep(3)
    serve(n3, 'return 200 "followed";')
    n1.eventually("journalctl -o cat -u follow | grep 'to 4 machines'")
    web.say("curl -sS localhost", "followed")
    n1.say("systemctl stop follow; journalctl -o cat -u follow")


def nginx_starts_while_the_cluster_is_down(n1, n2, n3, web):
    for m in (web, n1, n2, n3):
        m.shut_down()
    web.boot()
    web.eventually("curl -sS localhost | grep followed")
    web.say("keelfs agent remove nginx && stat -c %F /etc/nginx && nginx -t", "directory\n")
    web.say("! systemctl is-enabled keelfs-agent@nginx", "disabled")


STEPS = (a_syntax_error_reaches_no_machine, an_error_503_reaches_one_machine,
         a_good_change_reaches_all_without_a_failed_request, a_machine_loses_power_during_a_trial,
         an_offline_machine_catches_up_at_boot, an_edit_of_the_draft_is_enough, nginx_starts_while_the_cluster_is_down)


@test(limit=800, needs=("ip", "nsenter", "unshare"))
def a_bad_change_reaches_one_machine_and_a_good_one_reaches_all(base):
    ms = Fleet(packages.system(base), *NAMES)
    tap.note("=== set up")
    set_up(ms)
    for step in STEPS:
        tap.note("=== " + step.__name__.replace("_", " "))
        step(*ms)


if __name__ == "__main__":
    packages.main(__doc__)
