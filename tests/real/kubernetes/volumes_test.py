#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real volumes" tier=soak seconds=5400 online release=kubernetes
"""Pods with keelfs volumes, on a real Kubernetes node. The output is a transcript.

The second test installs the chart, and the later ones use that installation."""

import json
import re

import kube
from harness import tap
from harness.tap import expect, expect_equal, test

INSTALL = "helm upgrade --install keelfs %s --set members.antiAffinity=preferred --wait --timeout 10m" % kube.CHART
KEELFS = "kubectl exec keelfs-0 -- keelfs"
DRIVER = "-l app.kubernetes.io/component=driver"
KILLS = 20
PODS = 30

NGINX = """cd /tmp; cat >nginx.conf <<END
pid /tmp/nginx.pid; error_log stderr; events {}
http { access_log off; client_body_temp_path /tmp; proxy_temp_path /tmp; fastcgi_temp_path /tmp;
       uwsgi_temp_path /tmp; scgi_temp_path /tmp; server { listen 8080; include /config/site.conf; } }
END
nginx -e stderr -c /tmp/nginx.conf
inotifywait -m -e close_write,moved_to /config | while read -r _; do kill -HUP $(cat nginx.pid); done"""

# Unlike echo, cp reports a failed close.
WRITER = """n=0; until [ -e /tmp/stop ]; do
    n=$((n + 1)); echo $n >/tmp/n; if cp /tmp/n /config/$n; then echo stored $n; else echo failed $n; fi; sleep 0.1
done; echo stopped; sleep 9999"""


def volume(prefix, secret="config", **more):
    return {"csi": {"driver": "csi.keelfs", "volumeAttributes": {"prefix": prefix},
                    "nodePublishSecretRef": {"name": secret}, **more}}


def pod(name, source, script="sleep 9999"):
    """A pod that the Pod Security Standard "restricted" admits."""
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "shop", "name": name}, "spec": {
        "terminationGracePeriodSeconds": 1, "automountServiceAccountToken": False,
        "securityContext": {"runAsNonRoot": True, "runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 2000,
                            "seccompProfile": {"type": "RuntimeDefault"}},
        "volumes": [{"name": "config", **source}],
        "containers": [{"name": "main", "image": "localhost/tools:1", "command": ["sh", "-c", script],
                        "volumeMounts": [{"name": "config", "mountPath": "/config"}],
                        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}]}}


def create(c, *pods, wait=True):
    c.run("kubectl create -f -", stdin="".join(map(json.dumps, pods)), say=len(pods) < 5)
    if wait:
        c.run("kubectl -n shop wait --for condition=Ready --timeout 10m pod " +
              " ".join(p["metadata"]["name"] for p in pods), say=False)


def delete_pods(c):
    c.run("kubectl -n shop delete pods --all --timeout 5m >/dev/null")
    tap.wait_until(lambda: c.run("grep -c fuse.keelfs /proc/mounts", any_status=True, say=False) == "0\n", 60,
                   "the removal of all mounts", pause=1)


def get(c, name, path):
    return c.run("kubectl -n shop get pod %s -o jsonpath='{%s}'" % (name, path), say=False)


def mount_of(c, name):
    return "/var/lib/kubelet/pods/%s/volumes/kubernetes.io~csi/config/mount" % get(c, name, ".metadata.uid")


def log_of(c, name):
    return c.run("kubectl -n shop logs " + name, say=False)


def await_output(c, script, text, limit=180):
    tap.wait_until(lambda: text in c.run(script, any_status=True, say=False), limit, "'%s' from %s" % (text, script), pause=1)


def await_event(c, name, text):
    script = "kubectl -n shop get events --field-selector involvedObject.name=%s,type=Warning" \
             " -o custom-columns=:reason,:message --no-headers" % name
    await_output(c, script, text)
    c.run(script)


def apply_secret(c, name, flags):
    c.run("%s secret %s %s | kubectl apply -f -" % (KEELFS, name, flags))


@test(900)
def an_upgrade_from_the_previous_chart_keeps_a_volume(c):
    c.run(INSTALL.replace(kube.CHART, c.previous_chart()) + " --wait-for-jobs; kubectl create namespace shop")
    apply_secret(c, "shop/config", "--prefix /shop/")
    await_output(c, "kubectl -n shop get serviceaccounts", "default")
    create(c, pod("writer", volume("/shop/upgrade/"), WRITER))
    c.run(INSTALL + "; kubectl rollout status statefulset/keelfs --timeout 5m")
    c.run("kubectl -n shop exec writer -- sh -ec 'cp /tmp/n /config/last; touch /tmp/stop'")
    await_output(c, "kubectl -n shop logs writer", "stopped")
    log, listed = log_of(c, "writer"), c.run(KEELFS + " get --prefix /shop/upgrade/", say=False)
    expect_equal(re.findall(r".*\nfailed .*", log), [], "failed writes")
    expect_equal(set(re.findall(r"^/shop/upgrade/(\d+)\n\1$", listed, re.M)), set(re.findall(r"stored (\d+)", log)))
    tap.note("%d writes were stored" % log.count("stored"))
    delete_pods(c)
    c.run("helm uninstall keelfs; kubectl delete namespace shop; kubectl delete pods,pvc --all")


@test(900)
def one_command_installs_the_members_and_the_driver(c):
    c.run(INSTALL)
    c.run("kubectl get pods")
    await_output(c, KEELFS + " get /none && echo works", "works")
    c.run(KEELFS + " status")
    await_output(c, "kubectl get csinode node -o yaml", "csi.keelfs")
    for name in "shop", "bank":
        c.run("kubectl create namespace %s; kubectl label namespace %s pod-security.kubernetes.io/enforce=restricted"
              % (name, name))
        apply_secret(c, name + "/config", "--prefix /%s/" % name)
    await_output(c, "kubectl -n shop get serviceaccounts", "default")


@test(600)
def nginx_reloads_on_an_echo_elsewhere(c):
    c.run(KEELFS + " put /shop/web/site.conf 'return 200 0;'")
    c.run("kubectl -n shop create configmap site --from-literal 'site.conf=return 200 0;'")
    create(c, pod("web", volume("/shop/web/", readOnly=True), NGINX), pod("editor", volume("/shop/")),
           pod("web-configmap", {"configMap": {"name": "site"}}, NGINX))

    def timed(name, change, value, pause=0.01):
        await_output(c, "kubectl -n shop logs " + name, "Watches established")
        return float(c.run("TIMEFORMAT=%%R; time { %s; until [[ $(curl -s %s:8080) = %s ]]; do sleep %s; done; }"
                           % (change, get(c, name, ".status.podIP"), value, pause)).split()[-1])
    editor = mount_of(c, "editor")
    keelfs = sorted(timed("web", "echo 'return 200 %d;' >%s/web/site.conf" % (n, editor), n) for n in range(1, 6))
    patch = json.dumps({"data": {"site.conf": "return 200 1;"}})
    configmap = timed("web-configmap", "kubectl -n shop patch configmap site -p '%s'" % patch, 1, pause=0.5)
    tap.note("Until nginx serves the change: keelfs %.2f s (median of 5), ConfigMap %.1f s" % (keelfs[2], configmap))
    tap.expect_timely(keelfs[2] < 2, "the reload took %.1f s" % keelfs[2])

    c.run("kubectl -n shop exec editor -- sh -ec 'id; echo \"return 200 pod;\" >/config/web/site.conf; ls -l /config/web'")
    await_output(c, "curl -s %s:8080" % get(c, "web", ".status.podIP"), "pod")
    expect("Read-only" in c.run("kubectl -n shop exec web -- touch /config/new", any_status=True), "web could write")
    delete_pods(c)


@test(600)
def a_pod_has_locks_and_a_truthful_close(c):
    create(c, pod("a", volume("/shop/small/")), pod("b", volume("/shop/small/")))
    c.run("kubectl -n shop exec a -- sh -c 'echo old >/config/f'")
    held = c.run("flock %s/f flock -n %s/f echo both || echo excluded" % (mount_of(c, "a"), mount_of(c, "b")))
    expect_equal(held, "excluded\n")
    c.run(KEELFS + " quota set /shop/small/ 4K")
    output = c.run("kubectl -n shop exec a -- sh -c 'head -c 50000 /dev/zero >/tmp/big; cp /tmp/big /config/f'",
                   any_status=True)
    expect("quota exceeded" in output, "cp did not fail")
    delete_pods(c)


@test(600)
def a_pod_is_refused_the_prefix_of_another_namespace(c):
    wrong = volume("/shop/")
    wrong["csi"]["volumeAttributes"]["cache_dir"] = "/tmp/cache"
    without = volume("/shop/")
    del without["csi"]["nodePublishSecretRef"]
    create(c, pod("bank", volume("/bank/")), pod("wrong", wrong), pod("without", without), wait=False)
    await_event(c, "bank", "must allow the prefix '/bank/'")
    await_event(c, "wrong", "'cache_dir' is not supported")
    await_event(c, "without", "nodePublishSecretRef")
    expect_equal(get(c, "bank", ".status.phase"), "Pending")
    delete_pods(c)


@test(600)
def a_renewed_secret_needs_no_restart(c):
    apply_secret(c, "shop/short", "--prefix /shop/ --lifetime 45s")
    create(c, pod("renewed", volume("/shop/", "short")))
    await_event(c, "renewed", "has expired")
    apply_secret(c, "shop/short", "--prefix /shop/")
    c.run("kubectl rollout restart statefulset keelfs; kubectl rollout status statefulset keelfs --timeout 5m | tail -1")
    await_output(c, "kubectl -n shop exec renewed -- cp /bin/busybox /config/renewed && echo works", "works")
    expect_equal(get(c, "renewed", ".status.containerStatuses[0].restartCount"), "0")
    delete_pods(c)


def restart_driver(c):
    c.run("kubectl delete pod %s; kubectl rollout status daemonset/keelfs-driver --timeout 5m" % DRIVER)


@test(900)
def an_expired_secret_and_a_new_driver_leave_the_volume_mounted(c):
    apply_secret(c, "shop/brief", "--prefix /shop/ --lifetime 60s")
    create(c, pod("orders", volume("/shop/", "brief"), "while ls /config; do sleep 2; done"))
    await_event(c, "orders", "has expired")
    restart_driver(c)
    c.run("sleep 90; grep '%s fuse.keelfs' /proc/mounts" % mount_of(c, "orders"))
    apply_secret(c, "shop/brief", "--prefix /shop/")
    await_output(c, "kubectl -n shop exec orders -- sh -ec 'echo one >/config/order; cat /config/order' && echo works",
                 "works", limit=300)
    expect("one" in c.run(KEELFS + " get /shop/order"), "the write was not stored")
    c.run(KEELFS + " user delete k8s.shop.brief")
    await_event(c, "orders", "was refused")
    delete_pods(c)


@test(900)
def a_ca_rotation_fails_no_read(c):
    create(c, pod("reader", volume("/shop/"), "while ls /config >/dev/null; do sleep 0.2; done"))
    for namespace, name in set(re.findall(r"k8s\.([a-z]+)\.([a-z]+)", c.run(KEELFS + " ca rotate", any_status=True))):
        apply_secret(c, namespace + "/" + name, "--prefix /%s/" % namespace)
    c.run(KEELFS + " ca rotate --timeout 5m; sleep 15")
    expect_equal(get(c, "reader", ".status.containerStatuses[0].restartCount"), "0")
    delete_pods(c)


@test(1500)
def kills_and_an_upgrade_of_the_driver_lose_no_write_and_no_event(c):
    create(c, pod("watcher", volume("/shop/load/"), "exec inotifywait -m -e close_write --format 'saw %f' /config"))
    await_output(c, "kubectl -n shop logs watcher", "Watches established")
    create(c, pod("writer", volume("/shop/load/"), WRITER))

    def numbers(name, word):
        return set(re.findall(r"^%s (\d+)$" % word, log_of(c, name), re.M))

    def await_progress():
        before = numbers("writer", "stored") | numbers("writer", "failed")
        tap.wait_until(lambda: len(numbers("watcher", "saw") - before) > 3, 120, "further writes and events", pause=1)

    await_progress()
    before = c.run("kubectl get pods -o name | grep 'driver\\|keeper'", say=False).split()
    c.run(INSTALL + " --set-string driver.podAnnotations.upgraded=$RANDOM | grep upgraded")
    c.run("kubectl wait --for delete --timeout 5m " + " ".join(before), say=False)
    await_progress()
    c.run("kubectl delete pod %s --grace-period 60" % DRIVER)
    await_progress()
    expect_equal(numbers("writer", "failed"), set(), "writes that failed in the upgrade")

    for kill in range(KILLS):
        c.run("kill -KILL $(pgrep -f '^/usr/bin/keelfs csi ')", say=kill == 0)
        await_progress()
    c.run("kubectl get pods %s; kubectl -n shop get pods" % DRIVER)
    c.run("kubectl -n shop exec writer -- touch /tmp/stop")
    await_output(c, "kubectl -n shop logs writer", "stopped")
    stored, failed = numbers("writer", "stored"), numbers("writer", "failed")
    tap.wait_until(lambda: stored <= numbers("watcher", "saw"), 60, "an event for every write", pause=1)
    listed = c.run(KEELFS + " get --prefix /shop/load/", say=False)
    expect_equal(stored - set(re.findall(r"^/shop/load/(\d+)\n\1$", listed, re.M)), set(), "lost writes")
    expect(len(failed) <= KILLS, "more writes failed than were in flight: %s" % sorted(failed))
    for name in "watcher", "writer":
        expect_equal(get(c, name, ".status.containerStatuses[0].restartCount"), "0", "restarts of " + name)
    tap.note("%d writes were acknowledged, stored and seen by the watcher; %d in flight failed in %d kills"
             % (len(stored), len(failed), KILLS))
    delete_pods(c)


@test(1200)
def a_volume_needs_less_than_10_mb(c):
    c.run("for n in {1..20}; do %s put /shop/many/$n value; done >/dev/null" % KEELFS)
    create(c, *(pod("p%d" % n, volume("/shop/many/"), "cat /config/*; exec inotifywait -m /config") for n in range(PODS)))
    # A mount's workers are in a child process that shares its memory.
    figures = c.run("""driver=$(pgrep -f '^/usr/bin/keelfs csi '); mounts=$(pgrep -P $driver); echo $mounts | wc -w
for p in $driver $mounts; do cat /proc/$p/smaps_rollup; done | awk '/^Private_|^Pss_Shmem/ {n += $2} END {print n}'
for p in $mounts $(pgrep -P "$(echo $mounts | tr ' ' ,)"); do ls /proc/$p/task; done | wc -l""")
    mounts, kib, threads = map(int, figures.split())
    expect_equal(mounts, PODS, "mounts")
    tap.note("For each of %d volumes: %.1f MB of private memory, and %.0f threads"
             % (PODS, kib * 1024e-6 / PODS, threads / PODS))
    expect(kib * 1024 / PODS < 10e6, "too much memory")
    delete_pods(c)


@test(900)
def a_volume_works_while_a_member_with_an_emptied_volume_is_replaced(c):
    create(c, pod("user", volume("/shop/")))
    c.run("kubectl delete pvc data-keelfs-2 --wait=false; kubectl delete pod keelfs-2")
    await_output(c, "kubectl logs keelfs-2", "so it waits")
    c.run("kubectl logs keelfs-2; kubectl -n shop exec user -- sh -c 'echo meanwhile >/config/f'")
    await_output(c, "getent hosts keelfs-2.keelfs.default.svc.cluster.local",
                 c.run("kubectl get pod keelfs-2 -o jsonpath='{.status.podIP}'", say=False) + " ")
    c.run(KEELFS + " machine replace keelfs-2")
    await_output(c, "kubectl exec keelfs-2 -- keelfs get /shop/f", "meanwhile")
    c.run(KEELFS + " member list")
    delete_pods(c)


@test(600)
def a_pod_can_be_deleted_while_no_member_runs(c):
    create(c, pod("busy", volume("/shop/"), "while true; do echo x >/config/busy; sleep 0.1; done"))
    c.run(KEELFS + " put /shop/backends/a one")
    part, available = pod("part", volume("/shop/")), volume("/shop/")
    part["spec"]["containers"][0]["volumeMounts"][0]["subPath"] = "backends"
    available["csi"]["volumeAttributes"]["consistency"] = "available"
    create(c, part, pod("available", available))
    c.run("%s del /shop/backends/a; sleep 10; %s put /shop/backends/b two" % (KEELFS, KEELFS))
    expect_equal(c.run("kubectl -n shop exec part -- cat /config/b"), "two")
    c.run("kubectl scale statefulset keelfs --replicas 0; kubectl wait --for delete --timeout 2m pod/keelfs-{0,1,2}")
    restart_driver(c)
    await_output(c, "kubectl -n shop exec available -- cat /config/backends/b", "two")
    delete_pods(c)
    c.run("helm uninstall keelfs --wait; kubectl delete namespace shop bank; kubectl delete pvc --all")


if __name__ == "__main__":
    tap.main(__doc__, kube.Kubernetes)
