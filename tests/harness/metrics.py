"""Prometheus metrics. A `source` is a member's URL, its HOST:PORT, or the root of a mount.

A series is a metric's name with its labels, as the page prints it: `keelfs_mount_requests_total{mount="/m"}`."""

import urllib.request

from harness import calls, tap


def page(source, context=None):
    """Returns the text. `context` is the SSL context for an https URL."""
    if source.startswith("/"):
        return calls.read(source + "/.keelfs/metrics").decode()
    url = source if "://" in source else "http://" + source
    with urllib.request.urlopen(url + "/metrics", timeout=60 * tap.SLOW, context=context) as response:
        return response.read().decode()


def samples(source, context=None):
    """Maps each series to its value."""
    rows = (line.rsplit(" ", 1) for line in page(source, context).splitlines() if line and line[0] != "#")
    return {series: float(number) for series, number in rows}


def value(source, name, context=None):
    """Returns the value of a series. The labels may be left out if the metric has only one series."""
    found = [number for series, number in samples(source, context).items() if name in (series, series.partition("{")[0])]
    tap.expect(len(found) == 1, "%s has %d series of the metric %s" % (source, len(found), name))
    return found[0]


def of_mount(root, source=None):
    """Returns one mount's metrics by name, without the prefix keelfs_mount_. They are read from the mount by default."""
    prefix, labels = "keelfs_mount_", '{mount="%s"}' % root
    return {series[len(prefix):-len(labels)]: number for series, number in samples(source or root).items()
            if series.startswith(prefix) and series.endswith(labels)}


def wait_for_watchers(server, count=1):
    def watchers():
        return value(server.endpoint, "etcd_debugging_mvcc_watcher_total")
    tap.wait_until(lambda: watchers() >= count, 20, "%d watchers" % count, 0.02)
