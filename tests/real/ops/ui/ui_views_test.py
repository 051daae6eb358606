#!/usr/bin/env python3
"""`keelfs ui` computes the views of locks and deployments for a server that lacks them."""

import base64
import contextlib
import json
import pathlib

from harness import release, remote, rig, stock_etcd, tap
from harness.tap import expect, expect_equal, test
from ui_link_test import Command

tap.TESTS.clear()  # those of the imported file

REPORT = "state: idle\nrelease: %s\nconfirmed: %s\nstep: 0\nerror: \n"


def keelfs(endpoint, *words, **more):
    return remote.run("--endpoints", endpoint, *words, check=True, **more).stdout


def enqueue(endpoint, name):
    """Adds an entry to the queue of a lock, and returns its lease."""
    lease = json.loads(keelfs(endpoint, "lease", "grant", "600", "-w", "json"))["ID"]
    keelfs(endpoint, "put", "%s/%x" % (name, lease), "", "--lease=%x" % lease)
    return lease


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
    folder, _ = next(stock_etcd.versions(), (None, None))
    if folder is None:
        raise tap.Skip("etcd is not installed")
    with stock_etcd.Etcd(folder, base + "/etcd") as etcd:
        claims = expect_both_views(etcd.ready().url)
        for words in ("user add root:r", "user grant-role root root", "user add app:a", "role add app",
                      "role grant-permission app read /app/ --prefix", "user grant-role app app", "auth enable"):
            keelfs(etcd.url, *words.split())
        with contextlib.closing(Command("--endpoints", etcd.url, "--user=app:a")) as ui:
            shown = view(ui, token := ui.sign_in())
            # Newer releases of etcd list the leases only for root.
            expect(shown["partial"] and claims_in(shown) in (claims[:2], []), shown)
            expect("permission denied" in ui.post("/v3/page/view", token, '{"service": "web"}')[1], "the deployment")
        with contextlib.closing(Command("--endpoints", etcd.url, "--user=root:r")) as ui:
            token = ui.sign_in()
            keelfs(etcd.url, "--user=root:r", "user", "passwd", "root", "--interactive=false", input="r\n")
            expect_equal(claims_in(view(ui, token)), claims, "the locks after a new login")


@test(limit=90)
def a_member_of_the_previous_release_has_both_views(base):
    with contextlib.closing(remote.Server(base=base)) as server:
        server.binary = release.build()
        server.start()
        expect_both_views(server.endpoint)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
