"""A real Kubernetes cluster of one node (see the script `node`), with the image of the program under test."""

import os
import re
import subprocess
import sys
import tempfile

from harness import ROOT, release, tap

HERE = os.path.dirname(os.path.abspath(__file__))
NODE = os.path.join(HERE, "node")
CHART = "/src/packaging/helm/keelfs"  # on the node


class Kubernetes:
    """The surroundings for tap.main(): one cluster for all tests of a file, which get it as their argument.

    With KEELFS_NODE=WORK, the tests use a cluster that `node up WORK` has started, and leave it running."""

    plain = False

    def __init__(self, _options=None):
        self.is_borrowed = "KEELFS_NODE" in os.environ
        self.work = os.environ.get("KEELFS_NODE") or os.path.join(tempfile.mkdtemp(dir="/var/tmp"), "node")
        self.image = None  # its full name

    def ensure(self):
        if self.image:
            return
        program = os.path.abspath(os.environ["KEELFS"])
        if not self.is_borrowed:
            done = subprocess.run([NODE, "install"], stdout=subprocess.PIPE, text=True)
            if done.returncode == 77:
                raise tap.Skip(done.stdout.strip())
            subprocess.run([NODE, "down", self.work], check=True)
            subprocess.run([NODE, "up", self.work, program], stdout=sys.stderr, check=True)
        subprocess.run([os.path.join(ROOT, "packaging/image.py"), program, "--output",
                        self.work + "/image.tar"], stdout=sys.stderr, check=True)
        self.run("ctr -n k8s.io images import /w/image.tar", say=False)
        self.image = re.search(r"\S+/keelfs:\S+", self.run("ctr -n k8s.io images list -q", say=False))[0]

    def previous_chart(self):
        """Imports the previous release's image, and returns the path of its chart on the node."""
        if not os.path.exists(self.work + "/previous"):
            program = release.build()
            archive = self.work + "/previous.tar"
            subprocess.run([*release.GIT, "archive", "--prefix=previous/", "-o", archive,
                            release.COMMITS[release.PREVIOUS], "packaging", "Containerfile", "meson.build"], check=True)
            subprocess.run(["tar", "-xf", archive], cwd=self.work, check=True)
            subprocess.check_output([self.work + "/previous/packaging/image.py", program, "--output", archive])
            self.run("ctr -n k8s.io images import /w/previous.tar", say=False)
        return CHART.replace("/src/", "/w/previous/")

    def run(self, script, stdin="", any_status=False, say=True):
        """Runs a shell script on the node, and returns its output. With `say`, both go into the transcript."""
        done = subprocess.run([NODE, "run", self.work, "bash", "-o", "pipefail", "-ec", script], input=stdin,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        if say:
            tap.note("$ %s\n%s" % (script, done.stdout))
        tap.expect(any_status or done.returncode == 0,
                   "'%s' ended with %d: %s" % (script, done.returncode, done.stdout))
        return done.stdout

    def arguments(self):
        return (self,)

    def unhang(self):
        pass

    def after(self):
        return None

    def close(self):
        if not self.is_borrowed:
            subprocess.run([NODE, "down", self.work], check=True)
            os.rmdir(os.path.dirname(self.work))
