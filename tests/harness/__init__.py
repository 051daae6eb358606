"""The modules that the tests of real processes share. README.md lists them."""

import os

# Tests reach this package through symbolic links.
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
