#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real chart" tier=soak seconds=10800 online release=kubernetes
"""The members of the Helm chart, on a real Kubernetes node. The tests build on each other."""

import os

import kube
from harness import ROOT, tap
from harness.tap import expect, expect_equal, test

# The namespace admits only pods without privileges.
NAMESPACE = """kubectl create namespace store
kubectl label namespace store pod-security.kubernetes.io/enforce=restricted"""
HELM = ("helm %s keelfs " + kube.CHART + " -n store --wait --timeout 5m "
        "--set members.antiAffinity=preferred,driver.enabled=false")
K = "kubectl -n store "
ENDPOINTS = ",".join("https://keelfs-%d.keelfs.store.svc.cluster.local:2379" % n for n in range(3))
# Tries each write for a minute, and lists those that were acknowledged.
WRITER = """cd /w/writer
for ((n = 0; ; n++)); do
    [ ! -e stop ] || break
    limit=$((SECONDS + 60))
    until keelfs --endpoints %s --cacert ca.crt --cert client.crt --key client.key put /w/$n v; do
        echo $n >>retried
        [ $SECONDS -lt $limit ] || { echo $n >>failed; continue 2; }
    done
    echo /w/$n >>written
    sleep 0.1
done
touch stopped""" % ENDPOINTS


def at(member, command):
    return K + "exec -i keelfs-%d -- keelfs %s" % (member, command)


def eventually(c, script):
    c.run("until { %s; } >/dev/null 2>&1; do [ $SECONDS -lt 240 ] || { %s; exit; }; sleep 1; done" % (script, script))


def noted(c, text):
    """Returns the command in the release's notes that has the text."""
    return c.run("helm get notes keelfs -n store | grep '^  .*%s'" % text).strip()


def uninstall(c):
    c.run(noted(c, "helm uninstall") + "\n" + noted(c, "kubectl delete pod"))
    expect_equal(c.run(K + "get statefulsets,jobs,pods -o name"), "", "what is left")


def await_voters(c):
    eventually(c, "[ $(%s | grep -c ', started, .*false$') = 3 ]" % at(1, "member list"))
    c.run(K + "wait --for=condition=Ready --timeout=4m pod/keelfs-{0,1,2}")


def lose_volumes(c, *members):
    c.run(K + "delete pvc --wait=false " + " ".join("data-keelfs-%d" % n for n in members))
    c.run(K + "delete pod " + " ".join("keelfs-%d" % n for n in members))
    for n in members:
        eventually(c, K + "logs keelfs-%d | grep 'so it waits'" % n)


def expect_waiting(c, *members):
    """Waits longer than the liveness probe would need to restart a member."""
    c.run("sleep 75")
    for n in members:
        status = c.run(K + "get pod keelfs-%d -o jsonpath='{.status.containerStatuses[0]['\"'ready','restartCount'\"']}'" % n)
        expect_equal(status.split(), ["false", "0"], "readiness and restarts")
        expect_equal(len(c.run(K + "logs keelfs-%d" % n).splitlines()), 1, "lines in the log")


@test(limit=900, soak="starts a Kubernetes node")
def the_output_of_helm_template_runs_in_its_namespace(c):
    template = ("helm template keelfs %s -n three --set members.antiAffinity=preferred,driver.enabled=false,"
                "members.existingSecret=setup,members.replicas=%%d | kubectl apply -f -" % kube.CHART)
    c.run("kubectl create namespace three\n"
          "kubectl -n three create secret generic setup --from-literal secret=$(openssl rand -hex 16)")
    c.run(template % 1)
    c.run("kubectl -n three wait --for=condition=Complete --timeout=5m job/keelfs-create")
    c.run(template % 2)
    eventually(c, "kubectl -n three exec keelfs-0 -- keelfs machine replace keelfs-1")
    c.run("kubectl delete namespace three")


@test(limit=900, soak="starts a Kubernetes node")
def the_notes_correct_a_failed_installation(c):
    c.run(NAMESPACE)
    c.run(HELM % "install" + ",members.antiAffinity=required --timeout 20s", any_status=True)
    uninstall(c)
    c.run(HELM % "install")
    await_voters(c)
    uninstall(c)
    c.run(K + "delete pvc --all")


@test(limit=900, soak="starts a Kubernetes node")
def an_upgrade_from_the_previous_chart_fails_no_retried_write(c):
    c.run((HELM % "install").replace(kube.CHART, c.previous_chart()))
    await_voters(c)
    upgrade_while_writing(c, " --reuse-values")
    uninstall(c)
    c.run(K + "delete pvc --all; rm -rf /w/writer /w/volumes/*/writer")


@test(limit=900, soak="starts a Kubernetes node")
def one_helm_install_gives_three_secure_members(c):
    c.run(HELM % "install")
    await_voters(c)
    c.run(K + "wait --for=condition=Complete --timeout=1m job/keelfs-create")
    c.run("cd /w; " + noted(c, "recovery-key create"))
    c.run(at(0, "status"))
    expect("true" in c.run(at(2, "auth status")), "authentication")
    said = c.run("keelfs --endpoints %s --insecure-skip-tls-verify put /k v" % ENDPOINTS, any_status=True)
    expect("certificate" in said and "OK" not in said, "a client without a certificate: " + said)
    eventually(c, "[ $(%s) = 1 ]" % (K + "get pdb keelfs -o jsonpath='{.status.disruptionsAllowed}'"))


def upgrade_while_writing(c, flags):
    c.run(at(0, "cert issue root /var/lib/keelfs/writer") + "\ncp -r /w/volumes/*/writer /w")
    c.run("cat >/w/writer/run; setsid bash /w/writer/run >/w/writer/log 2>&1 </dev/null &", stdin=WRITER)
    eventually(c, "test -s /w/writer/written")
    pods = K + "get pod keelfs-{0,1,2} -o jsonpath='{.items[*].metadata.uid}'"
    old = c.run(pods).split()
    c.run(HELM % "upgrade" + flags)
    c.run(K + "rollout status statefulset/keelfs --timeout=5m")
    c.run("touch /w/writer/stop")
    eventually(c, "test -e /w/writer/stopped")
    expect(not set(old) & set(c.run(pods).split()), "a pod was not replaced")
    c.run("cd /w/writer; touch retried failed; wc -l written retried failed; test ! -s failed")
    expect_equal(sorted(c.run(at(2, "get /w/ --prefix --keys-only"), say=False).split()),
                 sorted(c.run("cat /w/writer/written", say=False).split()), "the keys")
    expect_equal(c.run(K + "get jobs -o name"), "", "jobs after the upgrade")


@test(limit=900, soak="starts a Kubernetes node")
def a_rolling_upgrade_fails_no_retried_write(c):
    upgrade_while_writing(c, ",members.env.ETCD_QUOTA_BACKEND_BYTES=4294967296")


@test(limit=900, soak="starts a Kubernetes node")
def a_member_on_an_emptied_volume_waits_until_it_is_replaced(c):
    lose_volumes(c, 0)
    expect_waiting(c, 0)
    c.run(at(1, "put /k kept"))
    c.run(at(1, "machine replace keelfs-0"))
    await_voters(c)
    expect_equal(c.run(at(0, "get /k --print-value-only")), "kept\n")
    c.run(at(0, "status"))


@test(limit=900, soak="starts a Kubernetes node")
def a_member_is_added_and_removed(c):
    c.run((HELM % "upgrade").replace("--wait ", "") + ",members.replicas=4")
    eventually(c, K + "logs keelfs-3 | grep 'so it waits'")
    c.run(at(0, "machine replace keelfs-3"))
    c.run(K + "rollout status statefulset/keelfs --timeout=5m")
    expect_equal(c.run(at(3, "get /k --print-value-only")), "kept\n")
    eventually(c, at(0, "machine remove keelfs-3"))
    c.run(HELM % "upgrade")
    c.run(K + "rollout status statefulset/keelfs --timeout=5m")
    c.run(K + "delete pvc data-keelfs-3")
    await_voters(c)


@test(limit=900, soak="starts a Kubernetes node")
def a_rollback_of_the_count_restarts_no_member(c):
    pods = K + "get pod keelfs-{0,1,2} -o jsonpath='{.items[*].metadata.uid}'"
    old = c.run(pods)
    c.run((HELM % "upgrade").replace("--wait ", "") + ",members.replicas=5")
    for n in 3, 4:
        eventually(c, at(0, "machine replace keelfs-%d" % n))
    c.run("helm rollback keelfs -n store --wait")
    for n in 4, 3:
        eventually(c, at(0, "machine remove keelfs-%d" % n))
    c.run(K + "delete pvc data-keelfs-{3,4}")
    expect_equal(c.run(pods), old, "the pods")


@test(limit=900, soak="starts a Kubernetes node")
def the_manuals_pod_fetches_a_backup(c):
    with open(os.path.join(ROOT, "examples/kubernetes/files.yaml")) as f:
        pod = f.read()
    c.run(K + "apply -f -", stdin=pod.replace("busybox", "localhost/tools:1"))
    eventually(c, K + "cp keelfs-files:/data/backups /w/backups && keelfs snapshot status $(ls /w/backups/*.snapshot | tail -1)")
    c.run(K + "delete pod keelfs-files")


@test(limit=900, soak="starts a Kubernetes node")
def a_sidecar_with_busybox_copies_a_backup(c):
    c.run(K + "create secret generic copy --from-literal TO=/tmp/vault")
    c.run(HELM % "upgrade" + " -f -", stdin="""members:
      backupCopy: {image: "localhost/tools:1", secret: copy, command: 'gzip <"$BACKUP" >"$TO/copy.gz"'}""")
    c.run(K + "rollout status statefulset/keelfs --timeout=5m")
    sidecar = " keelfs-2 -c backup-copy "
    eventually(c, K + "logs" + sidecar + "| grep /tmp/vault/copy.gz")  # the directory is missing
    c.run(K + "exec" + sidecar + "-- mkdir /tmp/vault")
    eventually(c, K + "logs" + sidecar + "| grep ^copied")
    c.run(K + "exec" + sidecar + "-- zcat /tmp/vault/copy.gz >/w/copy; keelfs snapshot status /w/copy")


@test(limit=900, soak="starts a Kubernetes node")
def a_new_installation_on_the_old_volumes_keeps_the_cluster(c):
    uninstall(c)
    c.run(HELM % "install" + " --wait-for-jobs")
    expect("Nothing to do" in c.run(K + "logs job/keelfs-create"), "the Job's log")
    c.run("cd /w; " + noted(c, "recovery-key create"), any_status=True)
    c.run(at(0, "recovery-key check -") + " </w/recovery.key")
    expect_equal(c.run(at(0, "get /k --print-value-only")), "kept\n")


@test(limit=900, soak="starts a Kubernetes node")
def three_emptied_volumes_wait_until_a_backup_is_restored(c):
    lose_volumes(c, 1, 2)
    eventually(c, "{ %s || true; } | grep KUBERNETES.md" % at(0, "status"))
    c.run(at(0, "snapshot save --compact -") + " >/w/backup.snapshot")
    lose_volumes(c, 0, 1, 2)
    expect_waiting(c, 0, 1, 2)
    c.run("cat /w/recovery.key /w/backup.snapshot | " + at(0, "cluster restore"))
    await_voters(c)
    client = "cd /w/writer; keelfs --endpoints %s --cacert ca.crt --cert client.crt --key client.key " % ENDPOINTS
    expect_equal(c.run(client + "get /k --print-value-only"), "kept\n", "the value, with the old certificate")
    c.run(at(0, "status"))


if __name__ == "__main__":
    tap.main(__doc__, kube.Kubernetes)
