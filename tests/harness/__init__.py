"""The modules that the tests of real processes share. README.md introduces them."""

import glob
import os
import sys

# Tests reach this package through symbolic links.
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))

# The tests of commands import fixtures from each other's folders.
sys.path += sorted(glob.glob(glob.escape(ROOT) + "/tests/real/ops/*"))
