#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real tutorial" tier=ci seconds=2400 online uninstrumented
"""The transcripts of the tutorial, the README and the guide to sharing, under a real systemd and with Debian's nginx
and Redis. The machines need what tests/catalogue/README.md says. GUIDE=1 prints the transcript."""

import contextlib
import os
import pathlib
import sys
import types

from harness import ROOT, machines, rig, tap
from dist_test import entered, make_network
from operations_test import run_page

sys.path.append(os.path.join(ROOT, "tests/catalogue"))
import fleet  # noqa: E402
import machine_disk  # noqa: E402
from system_image import Image  # noqa: E402

tap.TESTS.clear()  # those of the imported files

SERVICES = types.SimpleNamespace(title="tutorial", packages="nginx redis-server", script="prepare() { :; }; edit() { :; }\n")


def follow(*pages, is_installed=False):
    image = Image()
    image.provide([SERVICES])
    with contextlib.ExitStack() as stack:
        tap.AT_END.insert(0, stack.close)
        make_network()
        place = fleet.private_directory(stack)
        program = machine_disk.pack_program(rig.keelfs(), place + "/program")
        pathlib.Path(program, "root").mkdir()
        os.rename(program + "/keelfs", program + "/root/keelfs")
        shells = {}
        for number in 1, 2, 3:
            layer = image.layer(SERVICES, number)
            disk = machine_disk.make("%s/disk%d" % (place, number), SERVICES, layer, image.base, 0, 0)
            m = machines.Machine(place, "%s:%s:%s" % (program, layer, image.base), "n%d" % number,
                                 ("unshare", "--net", *fleet.CONFINE), disk)
            stack.callback(m.close)
            shells[m.name] = stack.enter_context(contextlib.closing(entered(number, m)))
        for shell in shells.values():
            shell.wait("systemctl is-active nginx && systemctl is-active redis-server")
            if is_installed:
                shell.run("/root/keelfs install")
        wrong = [report for page in pages for report in run_page(shells, page, {})]
        tap.expect(not wrong, "\n".join(wrong))


@tap.test(limit=600)
def the_tutorial_works(_):
    follow("getting-started/TUTORIAL.md")


@tap.test(limit=600, soak="the tutorial has most of its commands")
def the_guide_to_sharing_works(_):
    follow(("guides/SERVICES.md", None, "Recipes"), is_installed=True)


@tap.test(limit=600, soak="the tutorial has the same commands")
def the_readme_works(_):
    follow(("../README.md", "Run it on three machines"), ("../README.md", None, "Run it on three machines"))


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
