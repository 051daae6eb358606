#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "missed_runs" tier=soak seconds=600 online
"""An elected timer with Persistent=yes makes up a run that was due while no machine led, as systemd does for a
machine that was switched off."""

import time

from harness import scene
from harness.tap import expect_equal

JOB = "[Service]\nType=oneshot\nExecStart=sh -c 'echo >>/run/runs'\n"
TIMER = "[Timer]\nOnCalendar=@%d\nOnCalendar=@%d\nAccuracySec=1ms\nPersistent=yes\n"


@scene.scenario(machines=2)
def the_next_leader_makes_up_a_missed_run_once(s, n1, n2):
    def runs():
        return s.each(lambda m: int(m.must("cat /run/runs 2>/dev/null | wc -l")))

    def hand_over(old, new):
        old.must("systemctl stop keelfs-leader@report")
        new.must("systemctl start keelfs-leader@report")
        s.eventually(new, "test -e /run/keelfs-leader/report/held")

    first = int(time.time()) + 30
    for m in n1, n2:
        m.put("/etc/systemd/system/report.service", JOB)
        m.put("/etc/systemd/system/report.timer", TIMER % (first, first + 10))
        m.must("keelfs enable election report && systemctl start report.timer")
    n2.must("systemctl stop keelfs-leader@report")
    hand_over(n1, n1)
    s.eventually(n1, "test $(keelfs get /leaders/report.last-run --print-value-only) -ge %d000000000" % (first - 1))
    n1.must("systemctl stop keelfs-leader@report")
    time.sleep(max(0, first + 12 - time.time()))
    expect_equal(runs(), [1, 0], "the runs while nobody leads")
    hand_over(n1, n2)
    s.until("the missed run", lambda: runs() == [1, 1])
    s.holds("it runs once", lambda: runs() == [1, 1])
    hand_over(n2, n1)
    s.holds("the next leader does not repeat it", lambda: runs() == [1, 1])


@scene.scenario(machines=2)
def a_takeover_neither_stalls_a_timer_nor_starts_a_job_that_is_not_due(s, n1, n2):
    """Many timers have Persistent=yes beside an interval, or require their service."""
    timers = {"often": "[Timer]\nOnBootSec=1s\nOnUnitActiveSec=5s\nAccuracySec=1ms\nPersistent=yes\n",
              "yearly": "[Unit]\nRequires=yearly.service\n[Timer]\nOnCalendar=yearly\nPersistent=yes\n"}

    def runs(m, name):
        return int(m.must("cat /run/%s.runs 2>/dev/null | wc -l" % name))

    for m in n1, n2:
        for name, timer in timers.items():
            m.put("/etc/systemd/system/%s.service" % name, JOB.replace("/run/runs", "/run/%s.runs" % name))
            m.put("/etc/systemd/system/%s.timer" % name, timer)
            m.must("keelfs enable election {0} && systemctl start {0}.timer".format(name))
    s.until("the runs on the first leader", lambda: runs(n1, "often") >= 2)
    n1.must("systemctl stop keelfs-leader@often keelfs-leader@yearly")
    s.eventually(n2, "test -e /run/keelfs-leader/often/held -a -e /run/keelfs-leader/yearly/held")
    s.holds("the yearly job is not due", lambda: runs(n2, "yearly") == 0)
    s.until("the runs on the next leader", lambda: runs(n2, "often") >= 2)


if __name__ == "__main__":
    scene.main(__doc__)
