#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd metrics" tier=ci seconds=300 disk
"""/metrics provides what etcd's alert rules and dashboard need.

KEELFS=build/cmd/keelfs tests/etcd/metrics_test.py [NAME...]

packaging/alerts.yaml has the recommended alerts. With RULES=FILE the rules of that file are evaluated too. etcd publishes some
as contrib/mixin: `jsonnet -e '(import "mixin.libsonnet").prometheusAlerts'`."""

import json
import os
import re
import subprocess
from collections.abc import Callable

import servers
from harness import etcdctl, metrics, rig, tap, waits
from harness.tap import expect, expect_equal

GAUGE, COUNTER, TIMES = "gauge", "counter", "histogram"

# The metrics that the rules and the dashboard use: kind, labels, and the plausible range of the value, its rate or
# its 99th percentile, for three members under some load.
NEEDED: dict[str, tuple[str, set[str], float, float]] = {
    "etcd_disk_backend_commit_duration_seconds": (TIMES, set(), 0, 8),
    "etcd_disk_wal_fsync_duration_seconds": (TIMES, set(), 0, 8),
    "etcd_mvcc_db_total_size_in_bytes": (GAUGE, set(), 1, 1 << 31),
    "etcd_mvcc_db_total_size_in_use_in_bytes": (GAUGE, set(), 1, 1 << 31),
    "etcd_network_client_grpc_received_bytes_total": (COUNTER, set(), 0, 1e9),
    "etcd_network_client_grpc_sent_bytes_total": (COUNTER, set(), 0, 1e9),
    "etcd_network_peer_received_bytes_total": (COUNTER, {"From"}, 0, 1e9),
    "etcd_network_peer_round_trip_time_seconds": (TIMES, {"To"}, 0, 3),
    "etcd_network_peer_sent_bytes_total": (COUNTER, {"To"}, 0, 1e9),
    "etcd_network_peer_sent_failures_total": (COUNTER, {"To"}, 0, 1000),
    "etcd_server_has_leader": (GAUGE, set(), 1, 1),
    "etcd_server_leader_changes_seen_total": (COUNTER, set(), 0, 0.1),
    "etcd_server_proposals_applied_total": (GAUGE, set(), 1, 1e9),
    "etcd_server_proposals_committed_total": (GAUGE, set(), 1, 1e9),
    "etcd_server_proposals_failed_total": (COUNTER, set(), 0, 0),
    "etcd_server_proposals_pending": (GAUGE, set(), 0, 1000),
    "etcd_server_quota_backend_bytes": (GAUGE, set(), 1 << 31, 1 << 31),
    "grpc_server_handled_total": (COUNTER, {"grpc_code", "grpc_method", "grpc_service", "grpc_type"}, 0, 1e6),
    "grpc_server_handling_seconds": (TIMES, {"grpc_method", "grpc_service", "grpc_type"}, 0, 10),
    "grpc_server_started_total": (COUNTER, {"grpc_method", "grpc_service", "grpc_type"}, 0, 1e6),
    "process_resident_memory_bytes": (GAUGE, set(), 1, 1e10),
}
# A busy machine can push these and the histograms out of range, so only the soak checks them.
LOAD_FIGURES = ("etcd_server_leader_changes_seen_total", "etcd_server_proposals_failed_total")
LOAD_ALERTS = ("LeadersChange|NoLeader|RequestsFail|RequestsSlow|MembersFarApart|ProposalsFail|LogSyncsSlow|"
               "StoreCommitsSlow")

ALERTS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../packaging/alerts.yaml")
STEP_S = 30  # the scrape interval given to Prometheus
LINE = re.compile(r"^([a-z_]+)(\{.*\})? (\S+)$")

Scrape = dict[str, float]  # name{labels} -> value
Change = Callable[[dict[str, str]], dict[str, str]]  # of a series


def scrape(address: str) -> tuple[str, Scrape]:
    text = metrics.page(address)
    found = (LINE.match(line) for line in text.splitlines() if line[0] != "#")
    return text, {m[1] + (m[2] or ""): float(m[3]) for m in found if m}


def kinds(text: str) -> dict[str, str]:
    return dict(line.split()[2:4] for line in text.splitlines() if line.startswith("# TYPE "))


def labels_of(samples: Scrape, name: str) -> list[set[str]]:
    """The names of the labels of each sample."""
    ours = (re.match(r"^%s(_bucket|_sum|_count)?(\{.*\})?$" % name, sample) for sample in samples)
    return [set(re.findall(r'(\w+)="', m[2] or "")) - {"le"} for m in ours if m]


def put(address: str, count: int) -> None:
    for i in range(count):
        etcdctl.run(address, "put", "k%d" % i, "x" * 1000)


def series(address: str, scrapes: list[Scrape]) -> list[dict[str, str]]:
    """Converts one member's scrapes into promtool's input, with Prometheus's own labels. It omits the series of calls
    that were never made, because promtool handles only a few."""
    own = 'job="etcd",instance="%s"' % address
    lines = [{"series": "up{%s}" % own, "values": " ".join("1" for _ in scrapes)}]
    for sample, last in scrapes[-1].items():
        name, _, rest = sample.partition("{")
        if name.startswith("grpc_") and last == 0:
            continue
        lines.append({"series": "%s{%s%s" % (name, own, "," + rest if rest else "}"),
                      "values": " ".join("%.17g" % s[sample] if sample in s else "_" for s in scrapes)})
    return lines


def promtool(inputs: list[dict[str, str]], more: dict[str, object], rules: str | None = None) -> None:
    """Evaluates `more` over those series."""
    rig.need_program("promtool")
    base = rig.directory()
    path = os.path.join(base, "test.yaml")  # JSON is YAML
    with open(path, "w") as f:
        json.dump({"rule_files": [rules] if rules else [], "evaluation_interval": "%ds" % STEP_S,
                   "tests": [{"interval": "%ds" % STEP_S, "input_series": inputs, **more}]}, f)
    done = subprocess.run(["promtool", "test", "rules", path], capture_output=True, text=True)
    expect_equal(done.returncode, 0, (done.stdout + done.stderr)[:3000])


def watched(addresses: list[str], count: int = 12) -> list[dict[str, str]]:
    """Scrapes all members while writing to one of them."""
    scrapes: dict[str, list[Scrape]] = {address: [] for address in addresses}
    for i in range(count):
        put(addresses[0], 3)
        if i == count // 2:  # the store is committed
            etcdctl.run(",".join(addresses), "defrag")
        for address, done in scrapes.items():
            done.append(scrape(address)[1])
    return [line for address, done in scrapes.items() for line in series(address, done)]


def times_of(count: int) -> str:
    return "%ds" % (STEP_S * (count - 1))


def expression(name: str) -> str:
    kind = NEEDED[name][0]
    return (name if kind == GAUGE else "rate(%s[5m])" % name if kind == COUNTER
            else "histogram_quantile(0.99, rate(%s_bucket[5m]))" % name)


@tap.test(limit=120)
def every_figure_that_rules_need_is_there_and_sane(addresses: list[str]) -> None:
    inputs = watched(addresses)
    text, samples = scrape(addresses[0])
    tests = []
    for name, (kind, labels, least, most) in NEEDED.items():
        expect(name in kinds(text), "%s is missing" % name)
        expect_equal({frozenset(found) for found in labels_of(samples, name)}, {frozenset(labels)}, name)
        if not tap.SOAK and (kind == TIMES or name in LOAD_FIGURES):
            most = 1e9
        # A histogram without samples has the percentile NaN.
        value = expression(name)
        tests.append({"expr": "count((%s) >= %r and (%s) <= %r) > bool 0" % (value, least, value, most),
                      "eval_time": times_of(12), "exp_samples": [{"labels": "{}", "value": 1}]})
        tests.append({"expr": "(%s) < %r or (%s) > %r" % (value, least, value, most),
                      "eval_time": times_of(12), "exp_samples": []})
    promtool(inputs, {"promql_expr_test": tests})


@tap.test(limit=120)
def kinds_and_labels_are_those_of_etcd(addresses: list[str]) -> None:
    """A metric that has an etcd name has etcd's kind and labels."""
    ours, samples = scrape(addresses[0])
    with_flags = servers.Etcd(["--metrics=extensive"])
    try:
        with_flags.start()
        with_flags.wait()
        put(with_flags.address, 1)
        theirs, others = scrape(with_flags.address)
    finally:
        with_flags.close()
    common = set(kinds(ours)) & set(kinds(theirs))
    expect(len(common) > 40, sorted(common))
    differ = {name: (kinds(ours)[name], kinds(theirs)[name]) for name in common if kinds(ours)[name] != kinds(theirs)[name]}
    expect_equal(differ, {})
    for name in sorted(common):
        wanted = {frozenset(found) for found in labels_of(others, name)}
        if wanted:
            expect_equal({frozenset(found) for found in labels_of(samples, name)} or wanted, wanted, name)


@tap.test(limit=60)
def leases_defragmentations_and_requests_are_counted(addresses: list[str]) -> None:
    def ctl(*words: str) -> str:
        return subprocess.run([rig.keelfs(), "--endpoints", addresses[0], *words], capture_output=True, text=True).stdout

    def totals() -> list[float]:
        scrapes = [scrape(address)[1] for address in addresses]
        return [sum(s.get("etcd_" + name, 0) for s in scrapes) for name in wanted]
    # As in etcd, every member counts a grant or revocation, and only the leader a renewal or expiry.
    wanted = {"debugging_lease_granted_total": 6, "debugging_lease_revoked_total": 6, "debugging_lease_renewed_total": 1,
              "debugging_server_lease_expired_total": 1, 'debugging_lease_ttl_total_bucket{le="512"}': 3,
              "disk_backend_defrag_duration_seconds_count": 1,
              'server_request_duration_seconds_count{success="true",type="LeaseGrant"}': 2,
              'server_request_duration_seconds_count{success="false",type="LeaseRevoke"}': 1}
    expected = [before + more for before, more in zip(totals(), wanted.values())]
    lease = ctl("lease", "grant", "600").split()[1]
    for words in ("grant", "2"), ("keep-alive", "--once", lease), ("revoke", lease), ("revoke", lease):
        ctl("lease", *words)
    ctl("defrag")
    tap.wait_until(lambda: totals() == expected, 30, "the counts", pause=0.5)


@tap.test(limit=60)
def prometheus_reads_every_line(addresses: list[str]) -> None:
    rig.need_program("promtool")
    text = scrape(addresses[0])[0]
    done = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, text=True)
    # Names are etcd's, whatever promtool thinks of them.
    wrong = [line for line in done.stderr.splitlines() if line.startswith("keelfs_") or "error" in line]
    expect(done.returncode in (0, 3) and not wrong, done.stderr[:2000])


@tap.test(limit=120)
def turns_of_the_loop_are_told_by_what_they_did(addresses: list[str]) -> None:
    before, after = scrape(addresses[0])[1], {}
    put(addresses[0], 5)
    after = scrape(addresses[0])[1]
    name = "keelfs_loop_turn_duration_seconds_count"
    parts = {part: after[part] - before[part] for part in after if part.startswith(name)}
    expect(sum(parts.values()) >= 5 and '%s{part="consensus"}' % name in parts, parts)


def points(line: dict[str, str]) -> list[float | None]:
    return [None if v == "_" else float(v) for v in line["values"].split()]


def with_values(line: dict[str, str], values: list[float]) -> dict[str, str]:
    return {"series": line["series"], "values": " ".join("%.17g" % v for v in values)}


def always(value: float) -> Change:
    return lambda line: with_values(line, [value for _ in points(line)])


def growing(step: float, start: float = 0) -> Change:
    return lambda line: with_values(line, [start + step * i for i in range(len(points(line)))])


def slow(line: dict[str, str]) -> dict[str, str]:
    """Changes a histogram so that its samples fall into the last buckets."""
    bound = float(re.search(r'le="([^"]+)"', line["series"])[1])  # type: ignore[index]
    return growing(0 if bound < 8 else 10)(line)


def failing(line: dict[str, str]) -> dict[str, str]:
    return {**growing(10)(line), "series": re.sub(r'grpc_code="[^"]+"', 'grpc_code="Unavailable"', line["series"])}


GOOD_BACKUPS = {"history_budget": 1, "backup_age_seconds": 3600, "backup_interval_seconds": 3600, "backup_failing": 0,
                "backup_has_ca": 1, "ca_retired": 0, "backup_copy_age_seconds": 5000}
# The value of a metric that triggers each rule; None removes the metric.
BACKUP_ALERTS = {"BackupsOff": ("backup_age_seconds", None), "BackupOld": ("backup_age_seconds", 3 * 3600),
                 "BackupsFail": ("backup_failing", 1), "BackupWithoutCA": ("backup_has_ca", 0),
                 "CARetired": ("ca_retired", 1), "BackupCopyOld": ("backup_copy_age_seconds", 4 * 3600)}


@tap.test(limit=200)
def each_problem_with_backups_has_its_alert(addresses: list[str]) -> None:
    for alert, change in (("", {}), *((name, dict([bad])) for name, bad in BACKUP_ALERTS.items())):
        inputs = [{"series": 'keelfs_%s{job="etcd",instance="a"}' % name, "values": "%d+0x130" % value}
                  for name, value in {**GOOD_BACKUPS, **change}.items() if value is not None]
        promtool(inputs, {"promql_expr_test": [{
            "expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": times_of(130),
            "exp_samples": [{"labels": '{alertname="%s"}' % alert, "value": 1}] if alert else []}]},
            ALERTS)


@tap.test(limit=200)
def one_failed_save_raises_an_alert(addresses: list[str]) -> None:
    rig.need_program("promtool")
    inputs = [{"series": 'keelfs_mount_failed_saves_total{instance="%s"}' % instance, "values": values}
              for instance, values in (("now", "0+0x5 1+0x6"), ("earlier", "1+0x12"))]
    promtool(inputs, {"promql_expr_test": [{
        "expr": 'count by (instance) (ALERTS{alertname="SaveFailed"})', "eval_time": times_of(12),
        "exp_samples": [{"labels": '{instance="now"}', "value": 1}]}]}, ALERTS)


@tap.test(limit=200)
def a_failed_service_raises_one_alert(addresses: list[str]) -> None:
    inputs = [{"series": 'keelfs_service_machines{job="etcd",instance="%s",kind="share",name="%s",state="%s"}' % (i, name, state),
               "values": "1+0x130"} for i in "ab" for name, state in (("x", "failing"), ("x", "running"), ("y", "unreported"))]
    promtool(inputs, {"promql_expr_test": [{
        "expr": 'count by (name) (ALERTS{alertname="ServiceFailed",alertstate="firing"})', "eval_time": times_of(130),
        "exp_samples": [{"labels": '{name="x"}', "value": 1}]}]}, ALERTS)


@tap.test(limit=200)
def a_problem_of_status_raises_one_alert_unless_it_is_a_note(addresses: list[str]) -> None:
    rig.need_program("promtool")
    inputs = [{"series": 'keelfs_status_problems{job="etcd",instance="%s",code="c",severity="%s"}' % (instance, severity),
               "values": "1+0x130"} for instance in "ab" for severity in ("note", "warning")]
    promtool(inputs, {"promql_expr_test": [{
        "expr": 'count by (code, severity) (ALERTS{alertname="StatusProblem",alertstate="firing"})', "eval_time": times_of(130),
        "exp_samples": [{"labels": '{code="c",severity="warning"}', "value": 1}]}]}, ALERTS)


@tap.test(limit=200)
def a_lone_leader_has_a_quorum(addresses: list[str]) -> None:
    for leads_alone in 0, 1:
        inputs = [{"series": '%s{job="etcd",instance="%s"}' % (name, instance), "values": "%d+0x12" % value}
                  for name, instance, value in (("up", "a", 1), ("up", "b", 0), ("keelfs_leads_alone", "a", leads_alone))]
        promtool(inputs, {"promql_expr_test": [{
            "expr": 'count(ALERTS{alertname="QuorumLost",alertstate="firing"})', "eval_time": times_of(12),
            "exp_samples": [] if leads_alone else [{"labels": "{}", "value": 1}]}]}, ALERTS)


# How to trigger each rule of alerts.yaml: the prefix of the series to change, and the change.
BAD: dict[str, tuple[str, Change]] = {
    "MemberDown": ("up", always(0)),
    "MemberNotReached": ("etcd_network_peer_sent_failures_total", growing(10)),
    "QuorumLost": ("up", always(0)),
    "NoLeader": ("etcd_server_has_leader", always(0)),
    "LeadersChange": ("etcd_server_leader_changes_seen_total", growing(1)),
    "RequestsFail": ("grpc_server_handled_total", failing),
    "RequestsSlow": ("grpc_server_handling_seconds_bucket", slow),
    "MembersFarApart": ("etcd_network_peer_round_trip_time_seconds_bucket", slow),
    "ProposalsFail": ("etcd_server_proposals_failed_total", growing(1000)),
    "LogSyncsSlow": ("etcd_disk_wal_fsync_duration_seconds_bucket", slow),
    "StoreCommitsSlow": ("etcd_disk_backend_commit_duration_seconds_bucket", slow),
    "DeploymentIncomplete": ("keelfs_deploy_problems", always(1)),
    "StoreDamaged": ("keelfs_store_damaged", always(1)),
    "StoreRepaired": ("keelfs_store_repairs_total", growing(1)),
    "QuotaNear": ("etcd_mvcc_db_total_size_in_use_in_bytes", always((2 << 30) - 1)),
    "QuotaSoon": ("etcd_mvcc_db_total_size_in_use_in_bytes", growing(10 << 20, 1700 << 20)),
    "StoreHalfEmpty": ("etcd_mvcc_db_total_size_in_", lambda line: always(
        200 << 20 if "in_use" in line["series"] else 1 << 30)(line)),
}
# The members of this test have no certificates. These rules fire for the instances listed.
CERTIFICATE_ALERTS = {"CertificateExpiresSoon": ("near", "expired", "old CA"), "CertificateExpired": ("expired",)}


@tap.test(limit=200)
def alert_rules_are_silent_until_something_is_wrong(addresses: list[str]) -> None:
    """Checks the rules of alerts.yaml. The rules of the file in RULES must be silent too."""
    rig.need_program("promtool")
    path = ALERTS
    with open(path) as f:
        text = f.read()
    expect_equal(set(re.findall(r"- alert: (\w+)", text)),
                 {*BAD, *BACKUP_ALERTS, *CERTIFICATE_ALERTS, "SaveFailed", "StatusProblem", "ServiceFailed"}, "rules")
    inputs = watched(addresses)
    asked = set(re.findall(r"\b(?:up|(?:etcd|grpc)_[a-z_]+)(?=\{)", text))
    missing = asked - {line["series"].partition("{")[0] for line in inputs}
    expect(len(asked) > 10 and not missing, "missing: %s" % sorted(missing))
    alerts = 'ALERTS{alertname!~"BackupsOff%s"}' % ("" if tap.SOAK else "|" + LOAD_ALERTS)  # these members save none
    silent: dict[str, object] = {"promql_expr_test": [{"expr": alerts, "eval_time": times_of(12), "exp_samples": []}]}
    for rules in filter(None, (path, os.environ.get("RULES"))):
        promtool(inputs, silent, os.path.abspath(rules))
    for name, (metric, change) in list(BAD.items())[::1 if tap.SOAK else 5]:
        changed = {line["series"]: line for line in inputs if line["series"].startswith(metric)}
        rest = [line for line in inputs if line["series"] not in changed]
        if change is failing:  # beside those that succeed
            rest = inputs
        bad = {line["series"]: line for line in map(change, changed.values())}
        speaks = {"expr": 'count(ALERTS{alertname="%s"}) > bool 0' % name, "eval_time": times_of(12),
                  "exp_samples": [{"labels": "{}", "value": 1}]}
        promtool([line for line in rest if line["series"] not in bad] + list(bad.values()),
                 {"promql_expr_test": [speaks]}, path)


@tap.test(limit=200)
def growth_is_no_alert_while_the_history_budget_limits_it(addresses: list[str]) -> None:
    rig.need_program("promtool")
    path = ALERTS
    inputs = []
    for instance, budget, start in (("limited", 1, 0), ("off", 0, 0), ("live", 1, 1700 << 20)):
        for name, change in (("keelfs_history_budget", always(budget)), ("etcd_server_quota_backend_bytes", always(2 << 30)),
                             ("etcd_mvcc_db_total_size_in_use_in_bytes", growing(10 << 20, start)),
                             ("etcd_mvcc_db_total_size_in_bytes", growing(10 << 20, start))):
            inputs.append(change({"series": '%s{job="etcd",instance="%s"}' % (name, instance), "values": "0 " * 12}))
    promtool(inputs, {"promql_expr_test": [{
        "expr": 'count by (instance) (ALERTS{alertname="QuotaSoon"})', "eval_time": times_of(12),
        "exp_samples": [{"labels": '{instance="%s"}' % instance, "value": 1} for instance in ("off", "live")]}]}, path)


@tap.test(limit=200)
def certificates_alert_before_and_after_they_expire(addresses: list[str]) -> None:
    inputs = [always(value)({"series": '%s{job="etcd",instance="%s",kind="%s"}' % (name, instance, kind),
                             "values": "0 " * 12})
              for instance, kind, is_near, expiry in (("good", "leaf", 0, 1e8), ("near", "leaf", 1, 1e5),
                                                      ("expired", "leaf", 1, 60), ("old CA", "ca", 1, 60))
              for name, value in (("keelfs_certificate_expiring", is_near),
                                  ("keelfs_certificate_expiry_timestamp_seconds", expiry))]
    promtool(inputs, {"promql_expr_test": [{
        "expr": 'count by (instance) (ALERTS{alertname="%s",alertstate="firing"})' % name, "eval_time": times_of(12),
        "exp_samples": [{"labels": '{instance="%s"}' % instance, "value": 1} for instance in instances]}
        for name, instances in CERTIFICATE_ALERTS.items()]}, ALERTS)


@tap.test(limit=120)
def a_member_that_is_down_is_seen_by_the_others(addresses: list[str]) -> None:
    """This test must run last, because it stops a member."""
    def failures() -> float:
        return sum(v for address in addresses[:2] for name, v in scrape(address)[1].items()  # one of them leads
                   if name.startswith("etcd_network_peer_sent_failures_total"))

    group = servers.Group(servers.Keelfs, 3)
    group.ensure()
    try:
        addresses = group.arguments()[0]
        before = failures()
        group.servers[2].close()
        tap.wait_until(lambda: failures() > before, 10, "the loss of a message")
        waits.eventually(lambda: expect_equal(sorted(
            v for name, v in scrape(addresses[0])[1].items() if name.startswith("etcd_network_active_peers")), [0, 1]))
    finally:
        group.close()


def cluster(options: object) -> servers.Group:
    rig.keelfs()
    return servers.Group(lambda **how: servers.Keelfs(["--metrics=extensive"], **how), 3)


if __name__ == "__main__":
    tap.main(__doc__, cluster)
