"""The modules that the tests of real processes share. README.md introduces them."""

import os

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
# A program's first line gives a relative path, which would mislead a child that starts in another directory.
os.environ["PYTHONPATH"] = os.path.join(ROOT, "tests")
