"""The gRPC client of tests/etcd, for the other folders. Importing this raises ImportError without python3-grpcio.

tests/etcd cannot be imported as a package, because Patroni's client library has the name `etcd`."""

import os
import sys

from harness import ROOT

sys.path.insert(0, os.path.join(ROOT, "tests", "etcd"))
try:
    import rpc
    import schema
finally:
    del sys.path[0]

pb = schema.pb
__all__ = ["pb", "rpc", "schema"]
