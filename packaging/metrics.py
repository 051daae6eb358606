#!/usr/bin/env python3
"""Generates the manual's reference of metrics and alerts, from a member's /metrics and from alerts.yaml.

As root: packaging/metrics.py build/cmd/keelfs >docs/reference/METRICS.md
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

from reference import markdown

INTRODUCTION = """\
<!-- Do not edit: ./dev docs generates it with packaging/metrics.py -->
# Metrics and alerts

Look up every metric of a member, and every alert rule. The page on monitoring shows how to set them up.

## Metrics

A member has the metrics of backups, certificates, mounts and the access log only if it uses these features. \
`keelfs_status_problems` and `keelfs_service_machines` need a cluster that `keelfs init` created, \
and the durations of requests need `--metrics=extensive`.

- In `etcd_server_request_duration_seconds`, the type `Txn` includes read-only transactions. Remote mounts have the \
types `MountRange` and `MountTxn`.
- One commit of the store's file covers many seconds of writes, and rarely delays clients.
- Round trips between members are sampled four times a second. A heartbeat is late if it is more than one interval late.
- The label `limit` of `keelfs_client_limited_total` is one of {limits}. `response_memory` counts waits.
- The label `problem` of `keelfs_deploy_problems` is `behind`, `drifted` or `unhealthy`.
"""

# Prints the metrics of a member that uses every feature. It runs in namespaces of its own, so its ports are free.
SCRAPE = r"""
set -ae
ip link set lo up
KEELFS_ROOT=$2
"$1" init --no-start --name n1 --address 127.0.0.1 >/dev/null
. "$2/etc/keelfs/member.env"
mkdir -p "$KEELFS_BACKUP_DIR"
touch "$KEELFS_BACKUP_DIR/copied"
"$1" server --metrics extensive --access-log "$2/access" --listen-metrics-urls http://127.0.0.1:9379 >"$2/log" 2>&1 &
trap 'kill $!; wait' EXIT
until curl -s -o "$2/metrics" 127.0.0.1:9379/metrics && grep -q ^keelfs_mount_ "$2/metrics" &&
    grep -q ^keelfs_backup_has_ca "$2/metrics" && grep -q ^keelfs_backup_copy "$2/metrics" &&
    grep -q 'HELP keelfs_status_problems' "$2/metrics"; do
    kill -0 $! || { cat "$2/log" >&2; exit 1; }
    sleep 0.1
done
cat "$2/metrics"
"""


def scrape(program: str) -> str:
    with tempfile.TemporaryDirectory() as root:
        return subprocess.check_output(["unshare", "--net", "--mount", "sh", "-c", SCRAPE, "sh", program, root], text=True)


def metrics(text: str) -> str:
    """Returns the table of the metrics."""
    rows = sorted(re.findall(r"^# HELP (\w+) (.*)\n# TYPE \1 (\w+)", text, re.M))
    return "\n| metric | type | meaning |\n|---|---|---|\n" + "".join(
        f"| `{name}` | {kind} | {markdown(meaning)} |\n" for name, meaning, kind in rows)


def annotation(rule: str, name: str) -> str:
    """Returns an annotation of the rule, with its placeholders in capitals."""
    [text] = re.findall(rf'^ +{name}: "(.*)"$', rule, re.M)
    return markdown(re.sub(r"{{ \$(?:labels\.)?(\w+) }}", lambda found: found[1].upper(), text))


def alerts(text: str) -> str:
    """Returns the section of the alerts."""
    rows = []
    first_use: dict[str, str] = {}
    for rule in text.split("- alert: ")[1:]:
        name, remedy = rule.split()[0], annotation(rule, "description")
        if first_use.setdefault(remedy, name) != name:
            remedy = f"See `{first_use[remedy]}`."
        rows.append(f"| `{name}` | {annotation(rule, 'summary')} | {remedy} |\n")
    return "\n## Alerts\n\n| alert | says | what to do |\n|---|---|---|\n" + "".join(rows)


def page(program: str) -> str:
    text = scrape(program)
    limits = ", ".join(f"`{name}`" for name in re.findall(r'^keelfs_client_limited_total{limit="(\w+)"', text, re.M))
    return INTRODUCTION.format(limits=limits) + metrics(text) + alerts(Path(__file__).with_name("alerts.yaml").read_text())


if __name__ == "__main__":
    sys.stdout.write(page(sys.argv[1]))
