#!/usr/bin/env -S PYTHONPATH=tests python3
"""Takes the manual's picture of the web page. It needs chromium-driver and pngquant. Run it as root,
from the top of the source tree:

    KEELFS=build/cmd/keelfs tests/real/web_picture.py docs/pictures/web-page.png

The cluster runs in namespaces of its own, with an example host name and example users."""

import contextlib
import os
import socket
import subprocess
import sys

from harness import rig
from harness.browser import Browser
from harness.joined import Installation

USERS = {"alice": 41001, "bob": 41002}
NGINX = "upstream app {\n    server 10.0.0.11:8080;\n    server 10.0.0.12:8080;\n}\n"


def enter_example(base: str) -> None:
    socket.sethostname("n1")
    with open("/etc/passwd") as real, open(base + "/passwd", "w") as copy:
        copy.write(real.read() + "".join("%s:x:%d:100::/:/bin/sh\n" % user for user in USERS.items()))
    subprocess.run(["mount", "--bind", base + "/passwd", "/etc/passwd"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def after_sudo(user: str, *command: str) -> list[str]:
    return ["sh", "-c", 'echo %d >/proc/self/loginuid && exec "$@"' % USERS[user], "sh", *command]


@contextlib.contextmanager
def example_page():
    """Yields a browser that shows what two users have changed in /nginx/."""
    base = rig.directory()
    enter_example(base)
    n1 = Installation(base, "n1")
    n1.init("--tokens", "0")
    with contextlib.ExitStack() as stack:
        stack.callback(n1.stop)
        for folder in "app", "nginx":
            os.mkdir("%s/%s" % (n1.mount, folder))
        for name, text in ("app/settings.json", '{"timeout": "60s"}\n'), ("nginx/upstreams.conf", NGINX):
            n1.write("cluster/" + name, text)
        subprocess.run(after_sudo("bob", "cp", "upstreams.conf", "test.conf"), cwd=n1.mount + "/nginx", check=True)
        subprocess.run(after_sudo("alice", "tee", "upstreams.conf"), input=NGINX.replace("12:8080", "12:8008"), text=True,
                       cwd=n1.mount + "/nginx", stdout=subprocess.DEVNULL, check=True)
        ui = stack.enter_context(subprocess.Popen(after_sudo("alice", rig.keelfs(), "ui"), env=n1.environment, text=True,
                                                  stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
        stack.callback(ui.terminate)
        b = stack.enter_context(contextlib.closing(Browser(base, ("--hide-scrollbars", "--disable-lcd-text"))))
        b.size(1100, 870)
        b.open(ui.stdout.readline().strip())
        b.click("nginx/")
        b.click("Diff of change " + n1.read("cluster/.keelfs/revision").strip())
        b.sees("8008")
        yield b


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if "KEELFS_IN_EXAMPLE" not in os.environ:
        os.execvpe("unshare", ["unshare", "--mount", "--uts", "--net", sys.executable, "-B", *sys.argv],
                   dict(os.environ, KEELFS_IN_EXAMPLE="1"))
    with example_page() as browser:
        browser.js("document.activeElement.blur(); scrollTo(0, 0)")
        browser.shot(sys.argv[1])
    subprocess.run(["pngquant", "--force", "--strip", "--nofs", "--output", sys.argv[1], "48", sys.argv[1]], check=True)
