#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui_views" tier=ci seconds=300
"""`keelfs ui` computes the views of locks and deployments for a server that lacks them."""

import base64
import concurrent.futures
import contextlib
import http.client
import json
import pathlib

from harness import release, remote, rig, stock_etcd, tap
from harness.member import standalone
from harness.tap import expect, expect_equal, test
from harness.ui_command import Command

REPORT = "state: idle\nrelease: %s\nconfirmed: %s\nstep: 0\nerror: \n"


def keelfs(endpoint, *words, **more):
    return remote.run("--endpoints", endpoint, *words, check=True, **more).stdout


def enqueue(endpoint, name):
    """Adds an entry to the queue of a lock, and returns its lease."""
    lease = json.loads(keelfs(endpoint, "lease", "grant", "600", "-w", "json"))["ID"]
    keelfs(endpoint, "put", "%s/%x" % (name, lease), "", "--lease=%x" % lease)
    return lease


def grant(etcd, ids):
    with contextlib.closing(http.client.HTTPConnection(etcd.url.removeprefix("http://"))) as connection:
        for lease in ids:
            connection.request("POST", "/v3/lease/grant", json.dumps({"TTL": 600, "ID": lease}))
            expect(b"TTL" in connection.getresponse().read(), "lease %d" % lease)


@contextlib.contextmanager
def running_etcd(base):
    folder, _ = next(stock_etcd.versions(), (None, None))
    if folder is None:
        raise tap.Skip("etcd is not installed")
    with stock_etcd.Etcd(folder, base + "/etcd") as etcd:
        yield etcd.ready()


def view(ui, token, **request):
    status, body = ui.post("/v3/page/view", token, json.dumps(request))
    expect_equal(status, 200, body)
    return json.loads(body)


def claims_in(shown):
    return [(base64.b64decode(claim["name"]).decode(), int(claim["lease"]), "holds" in claim)
            for claim in shown.get("claims", [])]


def expect_both_views(endpoint):
    first, second, other = (enqueue(endpoint, name) for name in ("/app/job", "/app/job", "/other"))
    source = pathlib.Path(rig.directory())
    (source / "file").write_text("one")
    keelfs(endpoint, "deploy", "web", str(source), "--skip-offline", "-m", "the first")
    stable = keelfs(endpoint, "get", "/deploy/web/stable", "--print-value-only").strip()
    keelfs(endpoint, "put", "/deploy/web/machines/n1", REPORT % (stable, stable))
    keelfs(endpoint, "put", "/deploy/web/machines/n2", REPORT % ("original", "original"))
    with contextlib.closing(Command("--endpoints", endpoint)) as ui:
        token = ui.sign_in()
        claims = [("/app/job", first, True), ("/app/job", second, False), ("/other", other, True)]
        expect_equal(claims_in(view(ui, token)), claims, "the locks")
        limited = view(ui, token, limit=1)
        expect_equal((claims_in(limited), limited["count"], "partial" in limited), (claims[:1], 3, False), "the first lock")
        web = json.loads(view(ui, token, service="web")["json"])
        expect_equal((web["stable"]["id"], [one["message"] for one in web["releases"]]), (stable, ["the first"]), "the release")
        expect_equal([(m["name"], m["condition"]) for m in web["machines"]], [("n1", "as last reported"), ("n2", "behind")])
        for body in ('{"service": "../x"}', ""):
            expect_equal(ui.post("/v3/page/view", token, body)[0], 400, body)
    return claims


@test(limit=90)
def stock_etcd_has_both_views_with_the_rights_of_the_user(base):
    with running_etcd(base) as etcd:
        grant(etcd, range(1, 150))  # more than two batches
        claims = expect_both_views(etcd.url)
        # The holder's lease gets entries that the user may not read.
        holder = claims[0][1]
        for name in "abcdefgh":
            keelfs(etcd.url, "put", "/aaa/%s/%x" % (name, holder), "", "--lease=%x" % holder)
        claims_of_root = [("/aaa/" + name, holder, True) for name in "abcdefgh"] + claims
        for words in ("user add root:r", "user grant-role root root", "user add app:a", "role add app",
                      "role grant-permission app read /app/ --prefix", "user grant-role app app", "auth enable"):
            keelfs(etcd.url, *words.split())
        with contextlib.closing(Command("--endpoints", etcd.url, "--user=app:a")) as ui:
            shown = view(ui, token := ui.sign_in())
            expect(shown["partial"], shown)
            if next(stock_etcd.versions())[1] == "3.4.23":  # later releases hide such a lease
                expect_equal(claims_in(shown), claims[:2], "the user's locks")
            expect("permission denied" in ui.post("/v3/page/view", token, '{"service": "web"}')[1], "the deployment")
        with contextlib.closing(Command("--endpoints", etcd.url, "--user=root:r")) as ui:
            token = ui.sign_in()
            keelfs(etcd.url, "--user=root:r", "user", "passwd", "root", "--interactive=false", input="r\n")
            expect_equal(claims_in(view(ui, token)), claims_of_root, "the locks after a new login")


@test(limit=90)
def entries_in_several_batches_keep_their_order(base):
    with running_etcd(base) as etcd, contextlib.closing(Command("--endpoints", etcd.url)) as ui:
        leases = range(150, 0, -1)
        grant(etcd, leases)
        for lease in leases:
            keelfs(etcd.url, "put", "/job/%x" % lease, "", "--lease=%x" % lease)
        expect_equal(claims_in(view(ui, ui.sign_in())), [("/job", lease, lease == leases[0]) for lease in leases])


@test(limit=200, soak="grants 10,001 leases")
def too_many_leases_are_refused_with_a_remedy(base):
    with running_etcd(base) as etcd, contextlib.closing(Command("--endpoints", etcd.url)) as ui:
        token = ui.sign_in()
        with concurrent.futures.ThreadPoolExecutor(20) as pool:
            list(pool.map(lambda first: grant(etcd, range(first, 10000, 20)), range(1, 21)))
        lease = enqueue(etcd.url, "/job")
        expect_equal(claims_in(view(ui, token)), [("/job", lease, True)], "the lock among 10,000 leases")
        grant(etcd, [10000])
        expect("over 10,000 leases; run 'keelfs locks'" in ui.post("/v3/page/view", token)[1], "no refusal")


@test(limit=90)
def a_member_of_the_previous_release_has_both_views(base):
    with contextlib.closing(standalone(base=base)) as server:
        server.binary = release.build()
        server.start()
        expect_both_views(server.endpoint)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
