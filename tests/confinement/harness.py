"""Importing this makes the modules of tests/real importable."""

import os
import sys

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
ROOT = os.path.dirname(TESTS)
sys.path.insert(1, os.path.join(TESTS, "real"))
