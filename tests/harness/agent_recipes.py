"""The agents of docs/guides/RECIPES.md, on machines under systemd."""

import pathlib
import re

from harness import ROOT


def add_agents(ms, name, row):
    page = pathlib.Path(ROOT, "docs/guides/RECIPES.md").read_text()
    flags = re.search(r"^\| %s \| `([^`]*)`" % row, page, re.M)[1].replace(r"\|", "|")
    if not ms[0].run("cat /etc/debian_version").startswith("12."):
        flags = flags.replace("postfix@-", "postfix")
    for m in ms:
        m.say("keelfs agent add %s --install files %s" % (name, flags), "enabled and running")
