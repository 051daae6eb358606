#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real notify" tier=ci seconds=60
"""examples/notify sends a message for each lasting change of a scripted `keelfs status` (docs/guides/RECIPES.md)."""

import http.server
import json
import os
import pathlib
import re
import subprocess
import threading

from harness import ROOT, rig, tap
from harness.tap import expect_equal, test

SCRIPT = os.path.join(ROOT, "examples/notify/keelfs-notify")
RECIPE = pathlib.Path(ROOT, "docs/guides/RECIPES.md").read_text()
MAIL, WEBHOOK = re.findall(r"^    COMMAND='(.*)'$", RECIPE, re.MULTILINE)
# Each sleep begins the next look, and takes ten hours. The script ends after the last look.
PROGRAMS = {"sleep": 'n=$(($(cat look) + 1)); echo $n >look; test -e $n.json',
            "date": 'echo $(($(cat look) * 36000))',
            "keelfs": 'case "$*" in *json) cat $(cat look).json ;; *) echo "look \\"$(cat look)\\"" ;; esac; exit 1',
            "mail": 'cat >>sent'}


def status(*codes, severity="warning", down=(), failing=()):
    return json.dumps({"problems": [{"severity": severity, "code": code} for code in codes],
                       "machines": [{"name": name, "state": "down"} for name in down],
                       "all_services": [{"name": "nginx", "code": "share_held_back", "machines": [m]} for m in failing]})


OK, FULL, OLD = status(), status("store_full"), status("backup_old")


def watch(base, looks, command=MAIL, code=0):
    """Returns the numbers of the looks, from 1, that have sent a mail."""
    files = {**{name: "#!/bin/sh\n%s\n" % text for name, text in PROGRAMS.items()}, "look": "0", "sent": "",
             **{"%d.json" % n: text for n, text in enumerate(looks, 1)}}
    place = pathlib.Path(base, str(len(os.listdir(base))))
    place.mkdir()
    for name, text in files.items():
        (place / name).write_text(text)
        (place / name).chmod(0o755)
    done = subprocess.run([SCRIPT], cwd=place, env={"PATH": "%s:%s" % (place, os.environ["PATH"]), "COMMAND": command},
                          capture_output=True, text=True)
    expect_equal(done.returncode, code, done.stderr)
    return [int(n) for n in re.findall(r"\d+", (place / "sent").read_text())]


@test(needs=("jq",))
def a_lasting_change_sends_one_message(base):
    for what, looks, wanted in (
            ("notes and a brief problem", [status("share_paused", severity="note")] * 2 + [FULL, OK, OK], []),
            ("a problem and its end", [FULL, FULL, FULL, OK, OK, OK], [2, 5]),
            ("a daily reminder", [FULL] * 6, [2, 5]),
            ("problems that take turns", [FULL, OLD, FULL], [2]),
            ("another machine that is down", [status(down=["n1"])] * 2 + [status(down=["n2"])] * 2, [2, 4]),
            ("another machine that fails", [status(failing=["n1"])] * 2 + [status(failing=["n2"])] * 2, [2, 4]),
            ("no status", ["", ""], [2])):
        expect_equal(watch(base, looks), wanted, what)
    watch(base, [OK], command="", code=2)


@test(needs=("jq", "curl"))
def a_webhook_that_fails_is_called_again(base):
    bodies = []

    class Webhook(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(503 if len(bodies) == 1 else 200)
            self.end_headers()

        def log_message(self, *_):
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Webhook) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        command, count = re.subn(r"https://\S+", "http://127.0.0.1:%d/" % server.server_port, WEBHOOK)
        expect_equal(count, 1, "the recipe's addresses")
        watch(base, [FULL] * 4, command)
        server.shutdown()
    expect_equal(bodies, [{"text": 'look "2"\n'}, {"text": 'look "3"\n'}])


@test(needs=("shellcheck",))
def the_script_passes_shellcheck(_):
    done = subprocess.run(["shellcheck", SCRIPT], capture_output=True, text=True)
    expect_equal(done.returncode, 0, done.stdout)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
