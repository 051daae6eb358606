"""A shared service for the suite "systemd" that records the files on which it has started."""

from harness.tap import expect_equal

SHARE = "keelfs-share@app"

# It records the configuration of each start, and that of the last reload.
APP = """[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'cat /etc/app/conf >>/run/starts'
ExecReload=cp /etc/app/conf /run/reloaded
[Install]
WantedBy=multi-user.target
"""


def expect_start(m, configuration):
    m.eventually("test -e /run/starts && systemctl is-active app")
    expect_equal(m.say("cat /run/starts && rm /run/starts"), configuration + "\n", "the files at each start")
