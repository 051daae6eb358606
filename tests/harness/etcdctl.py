"""Stock etcdctl. `endpoints` is the value of its flag --endpoints, and `seconds` limits the connection and the command.

Other keyword arguments go to subprocess."""

import os
import subprocess

from harness import rig, tap

SECONDS = 60 * tap.SLOW
VARIABLES_OF_FLAGS = ("ETCDCTL_ENDPOINTS", "ETCDCTL_DIAL_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT")


def _options(endpoints, words, seconds):
    rig.need_program("etcdctl")
    limits = ["--dial-timeout=%ds" % seconds, "--command-timeout=%ds" % seconds]
    # etcdctl refuses a flag whose variable is set too.
    env = {name: value for name, value in os.environ.items() if name not in VARIABLES_OF_FLAGS}
    return {"args": ["etcdctl", "--endpoints", endpoints, *limits, *words], "env": {**env, "ETCDCTL_API": "3"}, "text": True}


def attempt(endpoints, *words, seconds=SECONDS, **more):
    """Returns the completed process, whatever its status."""
    return subprocess.run(**{**_options(endpoints, words, seconds), "capture_output": True, **more})


def run(endpoints, *words, **more):
    """Returns the output of a command that must succeed."""
    done = attempt(endpoints, *words, **more)
    if done.returncode != 0:
        raise tap.Failure("etcdctl %s ended with %d: %s%s" % (" ".join(map(str, words)), done.returncode, done.stdout,
                                                              done.stderr))
    return done.stdout


def start(endpoints, *words, seconds=SECONDS, **more):
    """Returns the running process, which ends with the test at the latest."""
    return subprocess.Popen(**{**_options(endpoints, words, seconds), "preexec_fn": rig.die_with_parent, **more})
