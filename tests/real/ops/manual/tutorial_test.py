#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real tutorial" tier=ci seconds=2400 online uninstrumented
"""The transcripts of the tutorial, the README and the guide to sharing, under a real systemd and with Debian's nginx
and Redis. The machines need what tests/catalogue/README.md says. GUIDE=1 prints the transcript."""

import types

from harness import rig, tap
from harness.fleet import Fleet
from harness.shells import ManualWires, shells_on
from harness.system_image import Image
from harness.systems import ServiceSystem
from harness.transcripts import run_page

SERVICES = types.SimpleNamespace(title="tutorial", packages="nginx redis-server", script="prepare() { :; }; edit() { :; }\n")


def follow(*pages, is_installed=False):
    image = Image()
    image.provide([SERVICES])
    with Fleet(ServiceSystem(image, SERVICES, rig.keelfs()), "n1", "n2", "n3", network=ManualWires) as fleet:
        shells = shells_on(fleet)
        for shell in shells.values():
            shell.check("mv /keelfs /root")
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


@tap.test(limit=600, soak="boots machines")
def the_guide_to_paths_works(_):
    follow("guides/PATHS.md", is_installed=True)


@tap.test(limit=600, soak="the tutorial has the same commands")
def the_readme_works(_):
    follow(("../README.md", "Run it on three machines"),
           ("../README.md", "Share a service's configuration", "Run it on three machines"))


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
